package tables

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// An upload can lose chunks while it runs: to a restore, a recovery, or a TableTidy that takes it for abandoned. Each of these changes
// the version of its first chunk in some company, so the upload checks those versions before and after it stores its manifest.

// abandonedUploadAge is the age after which TableTidy deletes chunks that no manifest refers to.
const abandonedUploadAge = time.Hour

var errChunksLost = message.Errorf(message.Conflict, "the value was not stored, because a restore, a recovery or TableTidy may have removed parts of it during the upload; send it again")

// probes has the check of an upload's first chunk in each company.
type probes map[message.CompanyID]message.Item

// put stores a chunk.
func (p probes) put(ctx context.Context, st *kv.Store, s *kv.Schema, key, data []byte, kind uint64) error {
	version, err := st.Put(ctx, s, key, data, kind, kv.AnyVersion)
	if c := s.CompanyOf(key); err == nil && p[c].Key == nil {
		p[c] = message.Item{Kind: message.CheckKey, Key: key, Value: version}
	}
	return err
}

// check fails with errChunksLost unless the chunks still have their versions.
func (p probes) check(ctx context.Context, st *kv.Store, s *kv.Schema) error {
	checks := map[message.CompanyID][]byte{}
	for c, x := range p {
		checks[c] = st.AppendRouted(nil, c, &x)
	}
	if unchanged, _ := st.ValidateReads(ctx, slices.Sorted(maps.Keys(p)), checks); unchanged {
		return nil
	}
	for _, x := range p { // a chunk may only have moved
		if k, err := st.Get(ctx, s, x.Key); err != nil {
			return err
		} else if k.Version != x.Value {
			return errChunksLost
		}
	}
	return nil
}

// confirm is check after the manifest was put. If chunks are lost, it removes that manifest. If the key no longer has it, the
// upload has succeeded: a removal that follows it deletes its chunks too.
func (p probes) confirm(ctx context.Context, st *kv.Store, s *kv.Schema, stored []byte, m *manifest) error {
	lost := p.check(ctx, st, s)
	if lost == nil {
		return nil
	} else if lost != errChunksLost {
		lost = multistep.Interrupted(lost, "the check was not completed")
		return message.Errorf(message.CodeOf(lost), "the value was stored, but could not be verified (%.200v); the outcome is unknown", lost)
	}
	k, err := st.Get(ctx, s, stored)
	if err != nil || string(k.Data) != string(m.encode()) {
		return err
	}
	if _, err := st.Put(ctx, s, stored, nil, 0, k.Version); err != nil {
		return err
	}
	return lost
}

// TableTidy garbage-collects the chunks of failed uploads that started more than an hour ago. It returns the number of chunks
// that it deleted. Such an upload fails with Conflict if it is still running.
func (tc *TableClient) TableTidy(ctx context.Context, name string) (removed int, err error) {
	ctx, st := multistep.Begin(ctx), tc.store
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		old := uint64(time.Now().Add(-abandonedUploadAge).UnixMilli())
		rows, err := scanRange(ctx, st, s, s.SpaceRange(kv.SpaceChunks), func(r message.Row) bool { return binary.BigEndian.Uint64(r.Key[len(s.Prefix)+1:]) <= old })
		if err == nil {
			rows, err = unreferenced(ctx, st, s, rows)
		}
		for _, r := range rows { // from now on, these uploads cannot be confirmed
			if err == nil && binary.BigEndian.Uint32(r.Key[len(r.Key)-4:]) == 0 {
				err = touch(ctx, st, s, r.Key)
			}
		}
		if err == nil { // one may have been confirmed since the first look
			rows, err = unreferenced(ctx, st, s, rows)
		}
		for i := 0; i < len(rows) && err == nil; i++ {
			if _, err = st.Put(ctx, s, rows[i].Key, nil, 0, kv.AnyVersion); err == nil {
				removed++
			}
		}
		return err
	})
	if removed > 0 {
		err = multistep.Interrupted(err, "some of the chunks were deleted")
	}
	return removed, err
}

// touch gives a key a new version, if it exists.
func touch(ctx context.Context, st *kv.Store, s *kv.Schema, key []byte) error {
	k, err := st.Get(ctx, s, key)
	if err == nil && k.Version != 0 {
		_, err = st.Put(ctx, s, key, k.Data, k.Kind, kv.AnyVersion)
	}
	return err
}

// unreferenced returns those of the chunks that no manifest refers to now.
func unreferenced(ctx context.Context, st *kv.Store, s *kv.Schema, chunks []message.Row) ([]message.Row, error) {
	if len(chunks) == 0 {
		return nil, nil
	}
	keys, err := scanRange(ctx, st, s, s.SpaceRange(kv.SpaceKeys), func(r message.Row) bool { return IsChunked(r.Kind) })
	if err != nil {
		return nil, err
	}
	used := map[[uploadIDSize]byte]bool{}
	for _, r := range keys {
		k, err := st.Get(ctx, s, r.Key)
		if err != nil {
			return nil, err
		}
		if m, err := parseManifest(k.Data); err == nil {
			used[m.uploadID] = true
		}
	}
	return slices.DeleteFunc(chunks, func(r message.Row) bool { return used[[uploadIDSize]byte(r.Key[len(s.Prefix)+1:])] }), nil
}

// scanRange returns the keys in a range of a table that keep selects. Each page is from one instant, so it misses no key that
// exists during the whole call.
func scanRange(ctx context.Context, st *kv.Store, s *kv.Schema, r kv.Range, keep func(message.Row) bool) (all []message.Row, err error) {
	for r.From != nil {
		page, err := st.ListRange(ctx, s, r, kv.ListOptions{Limit: st.PageKeys(kv.MaxPage)})
		if err != nil {
			return nil, err
		}
		for _, row := range page.Rows {
			if keep(row) {
				row.Key = slices.Clone(row.Key) // otherwise it keeps the whole reply in memory
				all = append(all, row)
			}
		}
		r.From = page.Next
	}
	return all, nil
}
