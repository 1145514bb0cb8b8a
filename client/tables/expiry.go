package tables

import (
	"context"
	"errors"
	"io"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// TablePutTTL is TablePut for a key that expires after ttl, which must be positive and at most message.MaxTTL. The time counts
// from when the key's leader logs the change; in a transaction, from the start of the commit. A later put without a TTL clears the
// deadline. Content-addressed tables do not support TTLs.
//
// With client.KeepTTL, the key keeps the deadline that it has, if any, which the returned row does not report. The put then fails
// with Missing if the key does not exist, so that it cannot bring an expired key back.
func (tc *TableClient) TablePutTTL(
	ctx context.Context,
	name, key string,
	value []byte,
	ifVersion uint64,
	ttl time.Duration,
) (TableRow, error) {
	if err := checkPutTTL(ttl); err != nil {
		return TableRow{}, err
	}
	return tc.putJSON(ctx, name, key, value, ifVersion, ttl)
}

// TableLoadTTL is TableLoad for a key that expires after ttl. See TablePutTTL.
func (tc *TableClient) TableLoadTTL(
	ctx context.Context,
	name, key string,
	from io.Reader,
	ifVersion uint64,
	ttl time.Duration,
) (TableRow, error) {
	if err := checkPutTTL(ttl); err != nil {
		return TableRow{}, err
	}
	return tc.load(ctx, name, key, from, ifVersion, ttl)
}

// PutTTL sets a key that expires after ttl. A later Put clears the deadline, and a PutTTL with client.KeepTTL keeps it.
func (t *Table[K, V]) PutTTL(ctx context.Context, key K, v V, ttl time.Duration) error {
	_, err := t.PutIfTTL(ctx, key, v, kv.AnyVersion, ttl)
	return err
}

// PutIfTTL is PutIf for a key that expires after ttl. An expired key does not exist, so it meets client.NoVersion.
func (t *Table[K, V]) PutIfTTL(
	ctx context.Context,
	key K,
	v V,
	ifVersion uint64,
	ttl time.Duration,
) (version uint64, err error) {
	if err := checkPutTTL(ttl); err != nil {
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

// checkPutTTL validates the TTL of a put, which may also be KeepTTL.
func checkPutTTL(ttl time.Duration) (err error) {
	if ttl != message.KeepTTL {
		_, err = message.TTLMillis(ttl)
	}
	return err
}

// TableExpire makes a key expire after ttl from now, if it meets the condition ifVersion. Its value and its version stay, so watchers
// get no event. It fails with Missing if the key does not exist or has expired, or with Conflict if there is a condition.
func (tc *TableClient) TableExpire(ctx context.Context, name, key string, ifVersion uint64, ttl time.Duration) error {
	if _, err := message.TTLMillis(ttl); err != nil {
		return err
	}
	return kv.WithKey(ctx, tc.store, name, key, func(k kv.Key) error { return expire(ctx, k, ifVersion, ttl) })
}

// TablePersist is like TableExpire, but removes the key's TTL, if it has one.
func (tc *TableClient) TablePersist(ctx context.Context, name, key string, ifVersion uint64) error {
	return kv.WithKey(ctx, tc.store, name, key, func(k kv.Key) error { return expire(ctx, k, ifVersion, 0) })
}

// Expire makes an existing key expire after ttl from now. See [TableClient.TableExpire].
func (t *Table[K, V]) Expire(ctx context.Context, key K, ttl time.Duration) error {
	if _, err := message.TTLMillis(ttl); err != nil {
		return err
	}
	return t.withKey(ctx, key, func(k kv.Key) error { return expire(ctx, k, kv.AnyVersion, ttl) })
}

// Persist removes the TTL of an existing key, if it has one.
func (t *Table[K, V]) Persist(ctx context.Context, key K) error {
	return t.withKey(ctx, key, func(k kv.Key) error { return expire(ctx, k, kv.AnyVersion, 0) })
}

// expire replaces the deadline of a key. A ttl of 0 means none.
func expire(ctx context.Context, k kv.Key, ifVersion uint64, ttl time.Duration) error {
	switch ifVersion {
	case kv.NoVersion:
		// The caller may have taken the condition from a read. An earlier attempt, which read a version, may then have succeeded.
		if k.Store.MayRepeat(ctx) {
			if err := k.Expire(ctx, kv.ImpossibleVersion, ttl); message.CodeOf(err) != message.Conflict {
				return err
			}
		}
		return message.Errorf(message.Conflict,
			"cannot change the TTL of a key on the condition that it does not exist; give its version, or no condition")
	case kv.AnyVersion:
		// Even without a condition, the key must exist. Report its absence as Missing, not as a failed condition.
		err := k.Expire(ctx, kv.ExistingVersion, ttl)
		if errors.Is(err, kv.ErrAbsent) {
			return missingStoredKeyError(k.Schema, k.Stored)
		}
		return err
	}
	return k.Expire(ctx, ifVersion, ttl)
}
