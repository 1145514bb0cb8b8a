package tables

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file has the garbage collection of chunks, and the check with which an upload protects itself against it. The nodes collect
// with a Sweeper, and a user with TableTidy. They differ only in which uploads they consider abandoned.
//
// An upload stores a large value as chunks, and then a manifest that refers to them. It can lose chunks while it runs: to a
// restore, a recovery, or a TableTidy that considers it abandoned. Each of these changes the version of the first chunk that the
// upload has stored in some company. Those chunks are the upload's probes. The two sides take these steps:
//
//	upload      stores the chunks (put), checks the probes (check), stores the manifest, checks the probes again (confirm)
//	TableTidy   finds old chunks without a manifest, changes the version of each upload's first chunk, looks for manifests
//	            again, deletes the chunks that still have none
//
// So either the upload notices the new version and fails, or TableTidy finds the manifest and keeps the chunks.

// abandonedUploadAge is the age after which TableTidy deletes chunks that no manifest refers to.
const abandonedUploadAge = time.Hour

var errChunksLost = message.Errorf(message.Conflict,
	"the value was not stored, because a restore, a recovery or TableTidy may have removed parts of it during the upload; "+
		"send it again")

// probes holds, for each company, the first chunk that an upload has stored there. It is kept as a CheckKey item, whose Value is
// the version that the chunk must still have.
type probes map[message.CompanyID]message.Item

// put stores a chunk, and records it if it is the first in its company.
func (p probes) put(ctx context.Context, st *kv.Store, s *kv.Schema, key, data []byte, kind uint64) error {
	version, err := st.Put(ctx, s, key, data, kind, kv.AnyVersion)
	c := s.CompanyOf(key)
	if err == nil && p[c].Key == nil {
		p[c] = message.Item{Kind: message.CheckKey, Key: key, Value: version}
	}
	return err
}

// check fails with errChunksLost unless the chunks still have their versions.
func (p probes) check(ctx context.Context, st *kv.Store, s *kv.Schema) error {
	// First validate all probes as a transaction validates its reads. Whatever makes that fail, the reads below decide.
	checks := map[message.CompanyID][]byte{}
	for c, x := range p {
		checks[c] = st.AppendRouted(nil, c, &x)
	}
	companies := slices.Sorted(maps.Keys(p))
	unchanged, _ := st.ValidateReads(ctx, companies, checks)
	if unchanged {
		return nil
	}

	// The validation also fails if a chunk has only moved to another company, so read each one.
	for _, probe := range p {
		k, err := st.Get(ctx, s, probe.Key)
		if err != nil {
			return err
		}
		if k.Version != probe.Value {
			return errChunksLost
		}
	}
	return nil
}

// confirm repeats the check after the manifest m was stored under the key stored. If chunks are lost, it removes that manifest
// and fails. But if the key no longer has m, the upload counts as a success: somebody may have removed the value since, which
// deletes its chunks too.
func (p probes) confirm(ctx context.Context, st *kv.Store, s *kv.Schema, stored []byte, m *manifest) error {
	lost := p.check(ctx, st, s)
	if lost == nil {
		return nil
	}
	if lost != errChunksLost { // the check itself has failed, so nothing is known about the chunks
		lost = multistep.Interrupted(lost, "the check was not completed")
		return message.Errorf(message.CodeOf(lost),
			"the value was stored, but could not be verified (%.200v); the outcome is unknown", lost)
	}

	k, err := st.Get(ctx, s, stored)
	if err != nil || string(k.Data) != string(m.encode()) {
		return err
	}
	if _, err := st.Put(ctx, s, stored, nil, 0, k.Version); err != nil { // a nil value deletes the key
		return err
	}
	return lost
}

// TableTidy garbage-collects the chunks of failed uploads that started more than an hour ago. It returns the number of chunks
// that it deleted. Such an upload fails with Conflict if it is still running. The nodes also collect such chunks by themselves.
func (tc *TableClient) TableTidy(ctx context.Context, name string) (removed int, err error) {
	ctx = multistep.Begin(ctx)
	st := tc.store
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		chunks, err := abandonedChunks(ctx, st, s)
		if err != nil {
			return err
		}

		n, err := collect(ctx, st, s, chunks)
		removed += n // WithTable may run this function twice
		return err
	})
	if removed > 0 {
		err = multistep.Interrupted(err, "some of the chunks were deleted")
	}
	return removed, err
}

// Sweeper collects the chunks of failed uploads and removals without being asked. The zero value is ready to use.
//
// Unlike TableTidy, it does not judge an upload by the time in its ID, so neither a slow upload nor a wrong clock makes one fail.
// An upload counts as failed if it has no manifest, and has stored no chunk since the previous sweep.
type Sweeper struct {
	seen map[string]chunkCounts // by table ID, as of the previous sweep
}

// chunkCounts has the number of chunks of each upload that has no manifest.
type chunkCounts map[[uploadIDSize]byte]int

// SweepInterval is the least time between two sweeps, and so the time for which an upload may stall.
const SweepInterval = abandonedUploadAge

// Sweep visits the content-addressed tables of d, and returns the number of chunks that it has deleted.
func (w *Sweeper) Sweep(ctx context.Context, tc *TableClient, d *message.Directory) (removed int, err error) {
	before := w.seen
	w.seen = map[string]chunkCounts{}
	for _, t := range d.Tables {
		if t.Key != "content" {
			continue
		}
		ctx := multistep.Begin(ctx)
		err = errors.Join(err, tc.store.WithTable(ctx, t.Name, func(s *kv.Schema) error {
			chunks, err := scanRange(ctx, tc.store, s, s.SpaceRange(kv.SpaceChunks), func(message.Row) bool { return true })
			if err == nil {
				chunks, err = unreferenced(ctx, tc.store, s, chunks)
			}
			if err != nil {
				return err
			}

			counts := chunkCounts{}
			for _, chunk := range chunks {
				counts[uploadOf(s, chunk)]++
			}
			w.seen[s.ID] = counts
			isActive := func(chunk message.Row) bool {
				upload := uploadOf(s, chunk)
				return counts[upload] > before[s.ID][upload]
			}
			n, err := collect(ctx, tc.store, s, slices.DeleteFunc(chunks, isActive))
			removed += n
			return err
		}))
	}
	return removed, err
}

func uploadOf(s *kv.Schema, chunk message.Row) [uploadIDSize]byte {
	return [uploadIDSize]byte(chunk.Key[len(s.Prefix)+1:])
}

// collect deletes chunks that had no manifest, unless their upload completes first.
func collect(ctx context.Context, st *kv.Store, s *kv.Schema, chunks []message.Row) (removed int, err error) {
	// Change the version of each upload's first chunk, which is always one of its probes. An upload that is still
	// running then fails its check.
	for _, chunk := range chunks {
		index := binary.BigEndian.Uint32(chunk.Key[len(chunk.Key)-4:]) // chunkKey ends with the index
		if index != 0 {
			continue
		}
		if err := touch(ctx, st, s, chunk.Key); err != nil {
			return removed, err
		}
	}

	// An upload may have stored its manifest and passed its last check before the versions changed. Its chunks must stay, so
	// look for manifests again.
	chunks, err = unreferenced(ctx, st, s, chunks)
	if err != nil {
		return removed, err
	}

	for _, chunk := range chunks {
		if _, err := st.Put(ctx, s, chunk.Key, nil, 0, kv.AnyVersion); err != nil { // a nil value deletes the key
			return removed, err
		}
		removed++
	}
	return removed, nil
}

// abandonedChunks returns the chunks of uploads that are older than abandonedUploadAge and have no manifest.
func abandonedChunks(ctx context.Context, st *kv.Store, s *kv.Schema) ([]message.Row, error) {
	cutoff := uint64(time.Now().Add(-abandonedUploadAge).UnixMilli())
	isOld := func(chunk message.Row) bool {
		started := binary.BigEndian.Uint64(chunk.Key[len(s.Prefix)+1:]) // the first half of the upload ID
		return started <= cutoff
	}
	chunks, err := scanRange(ctx, st, s, s.SpaceRange(kv.SpaceChunks), isOld)
	if err != nil {
		return nil, err
	}
	return unreferenced(ctx, st, s, chunks)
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

	hasManifest := func(r message.Row) bool { return IsChunked(r.Kind) }
	keys, err := scanRange(ctx, st, s, s.SpaceRange(kv.SpaceKeys), hasManifest)
	if err != nil {
		return nil, err
	}
	used := map[[uploadIDSize]byte]bool{}
	for _, r := range keys {
		k, err := st.Get(ctx, s, r.Key)
		if err != nil {
			return nil, err
		}
		if m, err := parseManifest(k.Data); err == nil { // a key that was removed since the scan has no manifest
			used[m.uploadID] = true
		}
	}

	isUsed := func(chunk message.Row) bool { return used[uploadOf(s, chunk)] }
	return slices.DeleteFunc(chunks, isUsed), nil
}

// scanRange returns the keys in a range of a table that keep selects. Each page is from one instant, so it misses no key that
// exists during the whole call.
func scanRange(
	ctx context.Context,
	st *kv.Store,
	s *kv.Schema,
	r kv.Range,
	keep func(message.Row) bool,
) (all []message.Row, err error) {
	for r.From != nil { // page.Next is nil after the last page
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
