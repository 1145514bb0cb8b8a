package tables

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/batch"
	"dmalloc/client/internal/kv"
	"dmalloc/message"
)

// Put is one element of TablePutBatch.
type Put struct {
	Key   string
	Value []byte        // JSON
	When  *uint64       // the condition, as in TablePut; nil if there is none
	TTL   time.Duration // as in TablePutTTL, or 0 if the key does not expire
}

// TablePutBatch is TablePut or TablePutTTL for many keys of one table. Puts of the same key are applied in the order given. The
// batch is not atomic: package batches describes its errors.
func (tc *TableClient) TablePutBatch(ctx context.Context, name string, puts []Put) ([]TableRow, error) {
	rows := make([]TableRow, len(puts))
	err := putBatch(ctx, tc.store, name, len(puts), func(s *kv.Schema, i int) (c change, err error) {
		t, kind := s.NewestType()
		v, err := t.FromJSON(puts[i].Value)
		if err != nil {
			return c, err
		}
		ifVersion := uint64(kv.AnyVersion)
		if puts[i].When != nil {
			ifVersion = *puts[i].When
		}
		c, rows[i], err = prepareValue(s, puts[i].Key, v, kind, ifVersion, puts[i].TTL)
		return c, err
	}, func(i int, version uint64) { rows[i].Version = version })
	return rows, err
}

// PutBatch sets keys[i] to values[i], unconditionally. See [TableClient.TablePutBatch].
func (t *Table[K, V]) PutBatch(ctx context.Context, keys []K, values []V) error {
	if len(keys) != len(values) {
		return message.Errorf(message.InvalidArgument, "the batch has %d keys but %d values; nothing was changed; pass one value for each key", len(keys), len(values))
	}
	return putBatch(ctx, t.tc.store, t.name, len(keys), func(s *kv.Schema, i int) (change, error) {
		return t.prepare(s, keys[i], values[i], kv.AnyVersion, 0)
	}, func(int, uint64) {})
}

// beginBatch returns the Store and the schema for a batch.
func beginBatch(ctx context.Context, st *kv.Store, name string, n int, check func(*kv.Schema) error) (_ *kv.Store, schema *kv.Schema, err error) {
	if st, err = batch.Begin(ctx, st, n); err != nil {
		return nil, nil, err
	}
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		schema = s
		return check(s)
	})
	return st, schema, err
}

// putBatch performs n puts. It calls setVersion with the new version of a key, or with the one that failed a condition.
func putBatch(ctx context.Context, st *kv.Store, name string, n int, prepare func(*kv.Schema, int) (change, error), setVersion func(int, uint64)) error {
	st, s, err := beginBatch(ctx, st, name, n, (*kv.Schema).RefuseNamespace)
	if err != nil {
		return err
	}
	changes := make([]change, n)
	p := batch.Plan[*kv.Store]{Kind: message.CHANGE, Errors: make([]error, n),
		Element: func(i int, x *message.Element) (to batch.Target, err error) {
			c := &changes[i]
			if c.stored == nil { // the single put explains why, or succeeds with a newer schema
				return to, nil
			}
			if c.ttl == message.KeepTTL { // only a single put can do that
				return to, nil
			}
			if c.ttl != 0 {
				if x.TTL, err = message.TTLMillis(c.ttl); err != nil || kv.CheckExpirable(s, c.ttl) != nil {
					return to, err
				}
			}
			to.Company = s.CompanyOf(c.stored)
			x.Key, x.Data, x.Type, x.Route = c.stored, c.value, c.kind, st.RouteOf(to.Company, c.stored)
			x.Conditional, x.Version = c.ifVersion != kv.AnyVersion, c.ifVersion
			return to, nil
		},
		Applied: func(run []int, version uint64) {
			for n, i := range run {
				setVersion(i, version+uint64(n))
			}
		},
		Single: func(ctx context.Context, st *kv.Store, i int) error {
			return st.WithTable(ctx, name, func(s *kv.Schema) error {
				c, err := prepare(s, i)
				if err != nil {
					return err
				}
				version, err := c.apply(ctx, st, s)
				setVersion(i, version)
				return err
			})
		},
	}
	failed := p.Run(ctx, st, func() [][]int {
		invalid := false
		for i := range changes {
			changes[i], err = prepare(s, i)
			invalid = invalid || err != nil
		}
		// An element that only a newer schema accepts must still keep its place among the puts of its key.
		if newer := newerSchema(ctx, st, s, invalid); newer != s {
			s = newer
			for i := range changes {
				changes[i], _ = prepare(s, i) // a failed element has no key
			}
		}
		return batch.ByKey(n, func(i int) string { return string(changes[i].stored) })
	})
	if slices.ContainsFunc(p.Errors, func(err error) bool { return !isMissing(err) }) { // some puts may have been applied
		return failed
	}
	return explainDropped(ctx, st, name, failed)
}

func isMissing(err error) bool { return message.CodeOf(err) == message.Missing }

// explainDropped returns the error of a batch, or that of the whole table if it does not exist. A batch that starts with a cached
// schema finds out only through its elements, whose errors would look like those of missing keys.
func explainDropped(ctx context.Context, st *kv.Store, name string, failed error) error {
	if failed != nil {
		if err := st.WithTable(ctx, name, func(*kv.Schema) error { return nil }); isMissing(err) {
			return err
		}
	}
	return failed
}

// newerSchema returns the current schema of a table if suspect is set and s is outdated. Otherwise, and under an idempotency key,
// which pins the schema, it returns s.
func newerSchema(ctx context.Context, st *kv.Store, s *kv.Schema, suspect bool) *kv.Schema {
	if !suspect || st.Key() != nil {
		return s
	}
	if d, err := st.Decided(ctx); err == nil {
		if now, err := st.FindTable(d, s.Name); err == nil {
			return now
		}
	}
	return s
}

// TableGetBatch is TableGet for many keys of one table. The reads need not see the same instant. A key that does not exist fails
// with Missing: package batches describes the errors.
func (tc *TableClient) TableGetBatch(ctx context.Context, name string, keys []string) ([]TableRow, error) {
	return tc.TableGetBatchUpTo(ctx, name, keys, 0)
}

// TableGetBatchUpTo is TableGetBatch with a limit on the total size of the values in JSON; 0 means none. If they exceed it, the
// whole batch fails with an error that matches [ErrBatchTooLarge].
func (tc *TableClient) TableGetBatchUpTo(ctx context.Context, name string, keys []string, limit int) ([]TableRow, error) {
	rows := make([]TableRow, len(keys))
	var size atomic.Int64
	exceeded := func() bool { return limit > 0 && size.Load() > int64(limit) }
	err := getBatch(ctx, tc.store, name, len(keys), exceeded,
		func(s *kv.Schema, i int) ([]byte, error) { return parseKey(s, keys[i]) },
		func(s *kv.Schema, i int, k kv.Value) (err error) {
			rows[i], err = jsonRow(s, keys[i], k)
			size.Add(int64(len(rows[i].Value)))
			return err
		})
	if exceeded() {
		return nil, fmt.Errorf("%w: its values total more than %s; request fewer keys at a time", ErrBatchTooLarge, message.SizeText(uint64(limit)))
	}
	return rows, err
}

// ErrBatchTooLarge matches, with errors.Is, the error of TableGetBatchUpTo for values that exceed the limit.
var ErrBatchTooLarge = message.Errorf(message.InvalidArgument, "the batch is too large")

// GetBatch reads many keys. See [TableClient.TableGetBatch].
func (t *Table[K, V]) GetBatch(ctx context.Context, keys []K) ([]V, error) {
	values := make([]V, len(keys))
	err := getBatch(ctx, t.tc.store, t.name, len(keys), func() bool { return false },
		func(s *kv.Schema, i int) ([]byte, error) { return storedKey(s, keys[i]) },
		func(s *kv.Schema, i int, k kv.Value) error {
			if k.Version == 0 && !k.Pending {
				stored, _ := storedKey(s, keys[i]) // it was encoded before
				return missingStoredKeyError(s, stored)
			}
			return t.decode(s, k, &values[i])
		})
	return values, err
}

// getBatch performs n gets, and passes each value to decode, even that of a missing key. It sends nothing more once enough is true.
func getBatch(ctx context.Context, st *kv.Store, name string, n int, enough func() bool,
	key func(*kv.Schema, int) ([]byte, error), decode func(*kv.Schema, int, kv.Value) error) error {
	st, s, err := beginBatch(ctx, st, name, n, func(*kv.Schema) error { return nil })
	if err != nil {
		return err
	}
	errs := make([]error, n)
	p := batch.Plan[*kv.Store]{Kind: message.GET, Errors: errs,
		Element: func(i int, x *message.Element) (to batch.Target, _ error) {
			// The newest version of a document may be in a cache, which only single requests read.
			if stored, err := key(s, i); err == nil && s.Pager == nil {
				to.Company = s.CompanyOf(stored)
				x.Key, x.Route = stored, st.RouteOf(to.Company, stored)
			}
			return to, nil
		},
		Do: func(ctx context.Context, st *kv.Store, company message.CompanyID, m *message.Message) (*message.Message, error) {
			if enough() {
				return nil, ErrBatchTooLarge
			}
			return st.Do(ctx, company, m)
		},
		Gathered: func(i int, g *message.Gathered) bool {
			err := decode(s, i, kv.Value{Data: g.Data, Kind: g.Type, Version: g.Version, TTL: time.Duration(g.LeftMS) * time.Millisecond})
			if g.Version == 0 {
				errs[i] = err
			}
			return err == nil || g.Version == 0 // the value may have a type that the cached schema lacks
		},
		Single: func(ctx context.Context, st *kv.Store, i int) error {
			if enough() {
				return ErrBatchTooLarge
			}
			return st.WithTable(ctx, name, func(s *kv.Schema) error {
				stored, err := key(s, i)
				if err != nil {
					return err
				}
				k, err := st.Get(ctx, s, stored)
				if err != nil {
					return err
				}
				return decode(s, i, k)
			})
		},
	}
	return explainDropped(ctx, st, name, p.Run(ctx, st, nil))
}
