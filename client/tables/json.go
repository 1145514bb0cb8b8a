package tables

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// TableRow is one row of a table, with its key as text and its value as JSON.
type TableRow struct {
	Key     string          `json:"key"`
	Value   json.RawMessage `json:"value,omitempty"`   // a listing has it only on request
	Version uint64          `json:"version"`           // grows with each change; 0 if the caller's transaction will set the key
	Type    uint64          `json:"type"`              // the number of the value's type in the table
	Size    uint64          `json:"size"`              // stored size of the value in bytes
	LeftMS  uint64          `json:"ms_left,omitempty"` // milliseconds until the key expires; 0 if it does not

	Bytes    []byte    `json:"-"` // the raw value if its type is bytes; Value then has it in base64
	manifest *manifest // nil unless the value is chunked
}

// TableGet reads a key. It fails with Missing if the key or the table does not exist.
//
// Like the other methods that read or change keys, it takes part in a transaction if ctx is a client.Tx, and reads a snapshot if
// ctx comes from client.WithPast.
func (tc *TableClient) TableGet(ctx context.Context, name, key string) (row TableRow, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		stored, err := parseKey(s, key)
		if err != nil {
			return err
		}
		k, err := tc.store.Get(ctx, s, stored)
		if err == nil {
			row, err = jsonRow(s, key, k)
		}
		return err
	})
	return row, err
}

// parseKey converts a key from text to its stored form.
func parseKey(s *kv.Schema, key string) ([]byte, error) {
	b, err := s.KeyCodec.Parse(key)
	if err != nil {
		return nil, err
	}
	return s.StoredKey(kv.SpaceKeys, b)
}

// jsonRow returns the row of a key that was read, with its value.
func jsonRow(s *kv.Schema, key string, k kv.Value) (TableRow, error) {
	row, err := bareRow(s, key, k)
	if err != nil {
		return row, err
	}
	if row.manifest != nil {
		return row, message.Errorf(message.InvalidArgument,
			"the value is %s, which is too large to display; read it into a file", message.SizeText(row.Size))
	}

	t, err := s.TypeOf(k.Kind)
	if err != nil {
		return row, err
	}
	if t.IsBytes() {
		k.Data = nonNil(k.Data) // nil would be shown as null
		row.Bytes = k.Data
	}
	row.Value, err = t.ToJSON(k.Data)
	return row, err
}

// bareRow returns the row of a key that was read, without its value. It fails if the key does not exist.
func bareRow(s *kv.Schema, key string, k kv.Value) (row TableRow, err error) {
	if k.Version == 0 && !k.Pending {
		return row, missingKeyError(s.Name, key)
	}

	row = TableRow{
		Key:     key,
		Version: k.Version,
		Type:    k.Kind,
		Size:    uint64(len(k.Data)),
		LeftMS:  uint64(k.TTL.Milliseconds()),
	}
	if k.Kind&chunkedFlag != 0 { // the value is stored in chunks, and k.Data is their manifest
		m, err := parseManifest(k.Data)
		if err != nil {
			return row, err
		}
		row.Type = k.Kind &^ chunkedFlag
		row.Size = m.size
		row.manifest = &m
	}
	return row, nil
}

// getRow reads a key, and returns its stored value and a row that has everything but the value. For a chunked value, k.Data is
// the manifest, and k.Kind is the type number without chunkedFlag.
func getRow(ctx context.Context, st *kv.Store, s *kv.Schema, key string) (k kv.Value, row TableRow, err error) {
	stored, err := parseKey(s, key)
	if err != nil {
		return k, row, err
	}
	k, err = st.Get(ctx, s, stored)
	if err != nil {
		return k, row, err
	}
	row, err = bareRow(s, key, k)
	k.Kind &^= chunkedFlag
	return k, row, err
}

// TablePut sets a key to a JSON value if the key meets the condition ifVersion: client.AnyVersion, client.ExistingVersion,
// client.NoVersion, or a version that was read. Otherwise it fails with Conflict, and the row has the key's actual version. In a
// content-addressed table, key must be empty or the hash of the value.
func (tc *TableClient) TablePut(
	ctx context.Context,
	name, key string,
	value []byte,
	ifVersion uint64,
) (TableRow, error) {
	return tc.putJSON(ctx, name, key, value, ifVersion, 0)
}

// putJSON is TablePut with a TTL, or 0 for none.
func (tc *TableClient) putJSON(
	ctx context.Context,
	name, key string,
	value []byte,
	ifVersion uint64,
	ttl time.Duration,
) (row TableRow, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		if err := s.RefuseNamespace(); err != nil {
			return err
		}
		t, kind := s.NewestType()
		v, err := t.FromJSON(value)
		if err != nil {
			return err
		}
		row, err = putValue(ctx, tc.store, s, key, v, kind, ifVersion, ttl)
		return err
	})
	return row, err
}

func valueTooLargeError(size int) error {
	return message.Errorf(message.InvalidArgument, "the value is %d bytes, but the limit is %d", size, message.MaxValue)
}

// change is a put whose key and value are encoded.
type change struct {
	stored    []byte // the key, in its stored form
	value     []byte
	kind      uint64 // the number of the value's type
	ifVersion uint64
	ttl       time.Duration // 0 for none
	content   bool          // the key is the hash of the value, so it is no conflict if it exists
}

// apply performs the put, and returns the key's version.
func (c *change) apply(ctx context.Context, st *kv.Store, s *kv.Schema) (uint64, error) {
	if c.content {
		return putContent(ctx, st, s, c.stored, c.value, c.kind)
	}
	key := kv.Key{Store: st, Schema: s, Stored: c.stored}
	return key.Set(ctx, c.value, c.kind, c.ifVersion, c.ttl)
}

// putValue stores a value that is already encoded.
func putValue(
	ctx context.Context,
	st *kv.Store,
	s *kv.Schema,
	key string,
	v []byte,
	kind, ifVersion uint64,
	ttl time.Duration,
) (TableRow, error) {
	c, row, err := prepareValue(s, key, v, kind, ifVersion, ttl)
	if err == nil {
		row.Version, err = c.apply(ctx, st, s)
	}
	return row, err
}

// prepareValue validates a put, and returns its row without the version.
func prepareValue(
	s *kv.Schema,
	key string,
	v []byte,
	kind, ifVersion uint64,
	ttl time.Duration,
) (c change, row TableRow, err error) {
	if len(v) > message.MaxValue {
		return c, row, valueTooLargeError(len(v))
	}
	if key == "" && !s.KeyCodec.Content {
		return c, row, message.Errorf(message.InvalidArgument, "missing key: table %s has keys of type %s", s.Name, s.Key)
	}

	if s.KeyCodec.Content {
		sum := tables.Digest(sha256.Sum256(v)).String()
		if key != "" && key != sum {
			return c, row, digestMismatchError(sum, key)
		}
		key = sum
	}
	stored, err := parseKey(s, key)
	if err != nil {
		return c, row, err
	}

	c = change{stored: stored, value: nonNil(v), kind: kind, ifVersion: ifVersion, ttl: ttl}
	// Equal values are stored once, so an existing key is normally a success. A put with a condition or a TTL takes the ordinary
	// path instead, where Key.Set reports a conflict, or refuses the TTL.
	if s.KeyCodec.Content && ifVersion == kv.AnyVersion && ttl == 0 {
		c.content = true
		c.ifVersion = kv.NoVersion
	}

	// Round up to whole milliseconds. KeepTTL is negative, and is reported as 0.
	roundedUpTTL := max(ttl, 0) + time.Millisecond - 1
	row = TableRow{Key: key, Type: kind, Size: uint64(len(v)), LeftMS: uint64(roundedUpTTL.Milliseconds())}
	return c, row, nil
}

// putContent sets a key that is derived from its value, unless the key exists, and returns its version. A conflict is a
// success, because it means that an equal value is already stored. The version is then that of the existing key.
//
// Put reads that version after the conflict. Under an idempotency key, it can therefore report version 0, if the key was
// removed in between. So that all attempts act alike, putContent records the version in the directory. Each attempt returns the
// recorded version or, if that is 0, goes round the loop and puts the key again.
func putContent(ctx context.Context, st *kv.Store, s *kv.Schema, stored, value []byte, kind uint64) (uint64, error) {
	// A label can hold only one recorded decision, so each round uses a longer one.
	for label := "existing version"; ; label += "+" {
		version, err := st.Put(ctx, s, stored, value, kind, kv.NoVersion)
		switch {
		case message.CodeOf(err) != message.Conflict:
			return version, err
		case st.InTx(ctx): // the key exists, and the commit checks that it still does
			return version, nil
		case version == 0 && st.Key() == nil: // the conflict has not shown an existing value, and nothing can be recorded
			return 0, err
		}

		// Pin returns the version that the first attempt has recorded. Without an idempotency key, it returns this one.
		version, err = idempotency.Pin(ctx, st.Client, label, idempotency.Lookup[uint64]{Value: version})
		if err != nil || version != 0 {
			return version, err
		}
	}
}

// TableRemove deletes a key if it meets the condition ifVersion. It fails with Missing if the key does not exist.
//
// The chunks of a large value are deleted after its key. If that fails, the error says that the value was removed, and
// the nodes delete the rest later.
func (tc *TableClient) TableRemove(ctx context.Context, name, key string, ifVersion uint64) error {
	if ifVersion == kv.ExistingVersion { // a removal always requires that the key exists
		ifVersion = kv.AnyVersion
	}
	return tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		if err := s.RefuseNamespace(); err != nil {
			return err
		}
		if s.KeyCodec.Content { // fail after a restore, because a restored key needs its chunks
			ctx = multistep.Begin(ctx)
		}
		// Under an idempotency key, an earlier attempt may have removed the key, so a read would mislead. The company must evaluate
		// the condition, because it remembers its first reply.
		if tc.store.MayRepeat(ctx) {
			return removeRowIdempotent(ctx, tc.store, s, key, ifVersion)
		}

		// Read the key, and delete exactly the version that was read, so that the manifest of the deleted value is known. If
		// the key changes in between, and the caller has set no condition, start again.
		for {
			k, row, err := getRow(ctx, tc.store, s, key)
			if err != nil {
				return err
			}
			b, _ := s.KeyCodec.Parse(key) // getRow has validated the key
			stored, _ := s.StoredKey(kv.SpaceKeys, b)
			if !k.Meets(ifVersion) {
				return kv.VersionConflict(k, ifVersion)
			}
			if k.Pending { // the caller's transaction has set the key, so it has no version to compare
				_, err = tc.store.Put(ctx, s, stored, nil, 0, kv.AnyVersion)
				return err
			}
			if row.manifest != nil && tc.store.InTx(ctx) {
				return message.Errorf(message.InvalidArgument,
					"cannot remove a value of %s inside a transaction; remove it after the commit", message.SizeText(row.Size))
			}

			_, err = tc.store.Put(ctx, s, stored, nil, 0, k.Version)
			if err == nil && row.manifest != nil {
				return afterRemoval(deleteChunks(ctx, tc.store, s, row.manifest))
			}
			retry := message.CodeOf(err) == message.Conflict && ifVersion == kv.AnyVersion
			if !retry {
				return err
			}
		}
	})
}

// TablePlace returns the company that stores a key, whether or not the key exists.
func (tc *TableClient) TablePlace(ctx context.Context, name, key string) (c message.CompanyID, err error) {
	err = tc.store.WithTable(ctx, name, func(s *kv.Schema) error {
		stored, err := parseKey(s, key)
		if err != nil {
			return err
		}

		c = s.CompanyOf(stored)
		// If the table's slots have moved before, the cached schema may be outdated, so ask the cluster. LocateKey does not work
		// in a transaction or a snapshot.
		if s.Moves > 0 && !tc.store.InTx(ctx) && scope.Snapshot(ctx) == nil {
			_, c, err = tc.store.LocateKey(ctx, c, stored)
		}
		return err
	})
	return c, err
}

// removeRowIdempotent is TableRemove for a request with an idempotency key. RemoveIdempotent sends the removal even if the key
// is absent, because an earlier attempt may have removed it. k is what it last read of the key. If that is a manifest, it says
// which chunks to delete.
func removeRowIdempotent(ctx context.Context, st *kv.Store, s *kv.Schema, key string, ifVersion uint64) error {
	stored, err := parseKey(s, key)
	if err != nil {
		return err
	}
	k, err := st.RemoveIdempotent(ctx, s, stored, ifVersion, missingKeyError(s.Name, key))
	if err != nil {
		return err
	}
	hadChunks := k.Version != 0 && IsChunked(k.Kind)
	if !hadChunks {
		return nil
	}

	// The reply may be that of an earlier attempt, and the value may have been stored again since. So delete only chunks that the
	// key does not refer to now.
	m, err := parseManifest(k.Data)
	if err == nil {
		err = deleteUnreferencedChunks(ctx, st, s, stored, &m)
	}
	return afterRemoval(err)
}

// afterRemoval converts the error of deleting a value's chunks, after its key was deleted, to the error of the whole removal.
// The original error describes only one chunk: it would claim that nothing was changed, or make the caller remove the key again.
func afterRemoval(err error) error {
	const state = "the value was removed, but some of its chunks may use space until the nodes or `kv gc` delete them"
	switch code := message.CodeOf(err); {
	case err == nil, code == message.Missing: // a dropped table's chunks are deleted with it
		return nil
	case code == message.TooOld: // a restore may have brought the key back
		return err
	case idempotency.IsFinal(err), code == message.Corrupt: // these codes promise that nothing was changed
		return message.Errorf(message.Unavailable, "%s; deleting them failed with the code %s", state, code)
	}
	return multistep.Interrupted(err, state)
}
