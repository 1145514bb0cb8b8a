package tables

import (
	"context"
	"io"
	"time"

	"dmalloc/client/internal/kv"
	"dmalloc/message"
)

// TablePutTTL is TablePut for a key that expires after ttl, which must be positive and at most message.MaxTTL. The time counts
// from when the key's leader logs the change; in a transaction, from the start of the commit. A later put without a TTL clears the
// deadline. Content-addressed tables do not support TTLs.
func (tc *TableClient) TablePutTTL(ctx context.Context, name, key string, value []byte, ifVersion uint64, ttl time.Duration) (TableRow, error) {
	if _, err := message.TTLMillis(ttl); err != nil {
		return TableRow{}, err
	}
	return tc.putJSON(ctx, name, key, value, ifVersion, ttl)
}

// TableLoadTTL is TableLoad for a key that expires after ttl. See TablePutTTL.
func (tc *TableClient) TableLoadTTL(ctx context.Context, name, key string, from io.Reader, ifVersion uint64, ttl time.Duration) (TableRow, error) {
	if _, err := message.TTLMillis(ttl); err != nil {
		return TableRow{}, err
	}
	return tc.load(ctx, name, key, from, ifVersion, ttl)
}

// PutTTL sets a key that expires after ttl. A later Put clears the deadline.
func (t *Table[K, V]) PutTTL(ctx context.Context, key K, v V, ttl time.Duration) error {
	_, err := t.PutIfTTL(ctx, key, v, kv.AnyVersion, ttl)
	return err
}

// PutIfTTL is PutIf for a key that expires after ttl. An expired key does not exist, so it meets client.NoVersion.
func (t *Table[K, V]) PutIfTTL(ctx context.Context, key K, v V, ifVersion uint64, ttl time.Duration) (version uint64, err error) {
	if _, err := message.TTLMillis(ttl); err != nil {
		return 0, err
	}
	return t.put(ctx, key, v, ifVersion, ttl)
}

// TTL returns the time that a key has left, or 0 if it does not expire. It fails with Missing if the key does not exist.
func (t *Table[K, V]) TTL(ctx context.Context, key K) (left time.Duration, err error) {
	err = t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		k, err := t.read(ctx, s, key)
		left = k.TTL
		return err
	})
	return left, err
}

// checkExpirable refuses a TTL in a content-addressed table. All writers of a value share its key, and readers cache it, so one
// writer must not make it disappear. A ttl of 0 means none.
func checkExpirable(s *kv.Schema, ttl time.Duration) error {
	if ttl != 0 && s.KeyCodec.Content {
		return message.Errorf(message.InvalidArgument, "table %s is content-addressed, so its keys cannot expire: other writers may share a value; omit the TTL, or use a table with other keys", s.Name)
	}
	return nil
}

// setKey stores an encoded value. A ttl of 0 means none.
func setKey(ctx context.Context, st *kv.Store, s *kv.Schema, stored, value []byte, kind, ifVersion uint64, ttl time.Duration) (version uint64, err error) {
	if ttl == 0 {
		return st.Put(ctx, s, stored, value, kind, ifVersion)
	}
	if err := checkExpirable(s, ttl); err != nil {
		return 0, err
	}
	return st.PutExpiring(ctx, s, stored, value, kind, ifVersion, ttl)
}
