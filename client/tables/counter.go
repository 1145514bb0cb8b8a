package tables

import (
	"context"
	"time"

	"dmalloc/internal/client/kv"
)

// TableCounter is the state of a key after an increment.
type TableCounter struct {
	Key     string `json:"key"`
	Value   int64  `json:"value"`
	Version uint64 `json:"version"`           // 0 in a transaction
	LeftMS  uint64 `json:"ms_left,omitempty"` // milliseconds until the key expires; 0 if it does not
}

// TableIncrement atomically adds delta, which may be negative, to the integer at a key. A missing key counts as 0, and then expires
// after ttl unless that is 0. An existing key keeps its deadline.
//
// The table's values must have the type int or any, or else text or bytes, which hold the integer as decimal digits. The call fails
// with InvalidArgument if the value is not an integer of 64 bits, and with OutOfBounds if the sum is not.
//
// Concurrent increments do not conflict, except in transactions, where an increment reads the key. After an error that leaves the
// outcome unknown, only a retry under the same idempotency key is sure not to count twice: see client.Heap.Idempotent.
func (tc *TableClient) TableIncrement(
	ctx context.Context,
	name, key string,
	delta int64,
	ttl time.Duration,
) (c TableCounter, err error) {
	err = kv.WithKey(ctx, tc.store, name, key, func(k kv.Key) error {
		r, err := k.Increment(ctx, delta, ttl)
		if err == nil {
			c = TableCounter{Key: key, Value: r.Sum, Version: r.Version, LeftMS: r.LeftMS}
		}
		return err
	})
	return c, err
}

// Increment atomically adds delta to the integer at a key, and returns the sum. ttl applies only to a new key; 0 means none. See
// [TableClient.TableIncrement].
func (t *Table[K, V]) Increment(ctx context.Context, key K, delta int64, ttl time.Duration) (sum int64, err error) {
	err = t.withKey(ctx, key, func(k kv.Key) error {
		r, err := k.Increment(ctx, delta, ttl)
		sum = r.Sum
		return err
	})
	return sum, err
}
