package tables

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/batch"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/command/replybudget"
	"dmalloc/message"
)

// Package batch runs the batches of this file, as a batch.Plan describes. It calls Element to learn the company and the encoding of
// each element, and sends the elements of a company together. Applied (for puts) or Gathered (for gets) receives their results.
// Single is the fallback: it performs one element as an ordinary request.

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
	prepare := func(s *kv.Schema, i int) (c change, err error) {
		valueType, kind := s.NewestType()
		value, err := valueType.FromJSON(puts[i].Value)
		if err != nil {
			return c, err
		}
		ifVersion := uint64(kv.AnyVersion)
		if puts[i].When != nil {
			ifVersion = *puts[i].When
		}
		c, rows[i], err = prepareValue(s, puts[i].Key, value, kind, ifVersion, puts[i].TTL)
		return c, err
	}
	setVersion := func(i int, version uint64) { rows[i].Version = version }

	err := putBatch(ctx, tc.store, name, len(puts), prepare, setVersion)
	return rows, err
}

// PutBatch sets keys[i] to values[i], unconditionally. See [TableClient.TablePutBatch].
func (t *Table[K, V]) PutBatch(ctx context.Context, keys []K, values []V) error {
	if len(keys) != len(values) {
		return message.Errorf(message.InvalidArgument,
			"the batch has %d keys but %d values; nothing was changed; pass one value for each key", len(keys), len(values))
	}

	prepare := func(s *kv.Schema, i int) (change, error) {
		return t.prepare(s, keys[i], values[i], kv.AnyVersion, 0)
	}
	ignoreVersion := func(int, uint64) {}
	return putBatch(ctx, t.tc.store, t.name, len(keys), prepare, ignoreVersion)
}

// beginBatch returns the Store and the schema for a batch of n elements. check can refuse the table.
func beginBatch(
	ctx context.Context, st *kv.Store, name string, n int, check func(*kv.Schema) error,
) (_ *kv.Store, schema *kv.Schema, err error) {
	st, err = batch.Begin(ctx, st, n) // the batch must send its requests through the Store that this returns
	if err != nil {
		return nil, nil, err
	}
	err = st.WithTable(ctx, name, func(s *kv.Schema) error {
		schema = s
		return check(s)
	})
	return st, schema, err
}

// putBatch performs n puts. prepare encodes the put with a given index. setVersion receives the index of a put and the key's new
// version or, if the put's condition has failed, the key's actual version.
func putBatch(
	ctx context.Context,
	st *kv.Store,
	name string,
	n int,
	prepare func(*kv.Schema, int) (change, error),
	setVersion func(int, uint64),
) error {
	st, s, err := beginBatch(ctx, st, name, n, (*kv.Schema).RefuseNamespace)
	if err != nil {
		return err
	}

	changes := make([]change, n)
	plan := batch.Plan[*kv.Store]{
		Kind:   message.CHANGE,
		Errors: make([]error, n),
		// An element for which this returns the zero Target is sent on its own, by Single.
		Element: func(i int, x *message.Element) (to batch.Target, err error) {
			c := &changes[i]
			if c.stored == nil { // prepare failed: the single put reports why, or succeeds with a newer schema
				return to, nil
			}
			if c.ttl == message.KeepTTL { // only a single put can keep a deadline
				return to, nil
			}
			if c.ttl != 0 {
				x.TTL, err = message.TTLMillis(c.ttl)
				if err != nil {
					return to, err
				}
				if kv.CheckExpirable(s, c.ttl) != nil { // the single put reports this error
					return to, nil
				}
			}

			to.Company = s.CompanyOf(c.stored)
			x.Key = c.stored
			x.Data = c.value
			x.Type = c.kind
			x.Route = st.RouteOf(to.Company, c.stored) // tells the company where the key was at first, if it has moved
			x.Conditional = c.ifVersion != kv.AnyVersion
			x.Version = c.ifVersion
			return to, nil
		},
		// run lists puts that were applied together. Their versions are consecutive.
		Applied: func(run []int, firstVersion uint64) {
			for offset, i := range run {
				setVersion(i, firstVersion+uint64(offset))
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

	// prepareAndGroup encodes all puts, and groups their indexes by key, so that the puts of one key keep their order.
	prepareAndGroup := func() [][]int {
		anyInvalid := false
		for i := range changes {
			changes[i], err = prepare(s, i)
			anyInvalid = anyInvalid || err != nil
		}
		// A put may have failed only because the cached schema is outdated. It needs its stored key to keep its place among the
		// puts of that key, so encode all puts again if there is a newer schema.
		if newer := newerSchema(ctx, st, s, anyInvalid); newer != s {
			s = newer
			for i := range changes {
				changes[i], _ = prepare(s, i) // a failed element has no key
			}
		}
		return batch.ByKey(n, func(i int) string { return string(changes[i].stored) })
	}
	failed := plan.Run(ctx, st, prepareAndGroup)

	// If every put failed with Missing, the whole table may be missing. After any other result, including success, some puts may
	// have been applied, so the caller needs the error of each.
	mayHaveApplied := slices.ContainsFunc(plan.Errors, func(err error) bool { return !isMissing(err) })
	if mayHaveApplied {
		return failed
	}
	return explainDropped(ctx, st, name, failed)
}

func isMissing(err error) bool { return message.CodeOf(err) == message.Missing }

// explainDropped returns the error of a batch, failed, unless the table no longer exists. It then returns the error that says so.
// A batch that starts with a cached schema notices a dropped table only through its elements, which fail like missing keys.
func explainDropped(ctx context.Context, st *kv.Store, name string, failed error) error {
	if failed == nil {
		return nil
	}
	lookupErr := st.WithTable(ctx, name, func(*kv.Schema) error { return nil })
	if isMissing(lookupErr) {
		return lookupErr
	}
	return failed
}

// newerSchema reads the table's current schema from the cluster if suspect is set, which means that s may be outdated. It returns
// s otherwise, and if the lookup fails. It also returns s under an idempotency key, because all attempts must use one schema.
func newerSchema(ctx context.Context, st *kv.Store, s *kv.Schema, suspect bool) *kv.Schema {
	if !suspect || st.Key() != nil {
		return s
	}
	d, err := st.Decided(ctx)
	if err != nil {
		return s
	}
	current, err := st.FindTable(d, s.Name)
	if err != nil {
		return s
	}
	return current
}

// TableGetBatch is TableGet for many keys of one table. The reads need not see the same instant. A key that does not exist fails
// with Missing: package batches describes the errors.
func (tc *TableClient) TableGetBatch(ctx context.Context, name string, keys []string) ([]TableRow, error) {
	return tc.TableGetBatchUpTo(ctx, name, keys, 0)
}

// TableGetBatchUpTo is TableGetBatch with a limit on the total size of the values in JSON; 0 means none. If they exceed it, the
// whole batch fails with an error that matches [ErrBatchTooLarge].
func (tc *TableClient) TableGetBatchUpTo(
	ctx context.Context,
	name string,
	keys []string,
	limit int,
) ([]TableRow, error) {
	rows := make([]TableRow, len(keys))
	var size atomic.Int64
	exceeded := func() bool { return limit > 0 && size.Load() > int64(limit) }
	encodeKey := func(s *kv.Schema, i int) ([]byte, error) { return parseKey(s, keys[i]) }
	decode := func(s *kv.Schema, i int, k kv.Value) (err error) {
		rows[i], err = jsonRow(s, keys[i], k)
		size.Add(int64(len(rows[i].Value)))
		return err
	}

	err := getBatch(ctx, tc.store, name, len(keys), exceeded, encodeKey, decode)
	if exceeded() {
		return nil, fmt.Errorf("%w: its values total more than %s; request fewer keys at a time",
			ErrBatchTooLarge, message.SizeText(uint64(limit)))
	}
	return rows, err
}

// ErrBatchTooLarge matches, with errors.Is, the error of TableGetBatchUpTo for values that exceed the limit.
var ErrBatchTooLarge = message.Errorf(message.InvalidArgument, "the batch is too large")

// GetBatch reads many keys. See [TableClient.TableGetBatch].
func (t *Table[K, V]) GetBatch(ctx context.Context, keys []K) ([]V, error) {
	values := make([]V, len(keys))
	noLimit := func() bool { return false }
	encodeKey := func(s *kv.Schema, i int) ([]byte, error) { return storedKey(s, keys[i]) }
	decode := func(s *kv.Schema, i int, k kv.Value) error {
		if k.Version == 0 && !k.Pending {
			stored, _ := storedKey(s, keys[i]) // encodeKey has succeeded for this key
			return missingStoredKeyError(s, stored)
		}
		return t.decode(s, k, &values[i])
	}

	err := getBatch(ctx, t.tc.store, t.name, len(keys), noLimit, encodeKey, decode)
	return values, err
}

// getBatch performs n gets, and passes each value to decode, even that of a missing key. It stops sending requests once
// limitExceeded returns true.
func getBatch(
	ctx context.Context,
	st *kv.Store,
	name string,
	n int,
	limitExceeded func() bool,
	encodeKey func(*kv.Schema, int) ([]byte, error),
	decode func(*kv.Schema, int, kv.Value) error,
) error {
	st, s, err := beginBatch(ctx, st, name, n, func(*kv.Schema) error { return nil })
	if err != nil {
		return err
	}

	errs := make([]error, n)
	plan := batch.Plan[*kv.Store]{
		Kind:   message.GET,
		Errors: errs,
		// An element for which this returns the zero Target is sent on its own, by Single.
		Element: func(i int, x *message.Element) (to batch.Target, _ error) {
			stored, err := encodeKey(s, i)
			// Only a namespace has a Pager. The newest version of a document may be in a cache, which only single requests read.
			// A key that cannot be encoded also goes to Single, which reports the error.
			if err == nil && s.Pager == nil {
				to.Company = s.CompanyOf(stored)
				x.Key = stored
				x.Route = st.RouteOf(to.Company, stored)
			}
			return to, nil
		},
		// Do sends one request for the elements of a company.
		Do: func(
			ctx context.Context, st *kv.Store, company message.CompanyID, m *message.Message,
		) (*message.Message, error) {
			if limitExceeded() {
				return nil, ErrBatchTooLarge
			}
			return replybudget.Do(ctx, st, company, m)
		},
		// Gathered reports whether the element is finished. If not, Single reads it again.
		Gathered: func(i int, g *message.Gathered) bool {
			value := kv.Value{
				Data:    g.Data,
				Kind:    g.Type,
				Version: g.Version,
				TTL:     time.Duration(g.LeftMS) * time.Millisecond,
			}
			err := decode(s, i, value)
			if g.Version == 0 { // the key does not exist
				errs[i] = err
				return true
			}
			// If decoding failed, the value may have a type that the cached schema lacks, so Single tries again.
			return err == nil
		},
		Single: func(ctx context.Context, st *kv.Store, i int) error {
			if limitExceeded() {
				return ErrBatchTooLarge
			}
			return st.WithTable(ctx, name, func(s *kv.Schema) error {
				stored, err := encodeKey(s, i)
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

	failed := plan.Run(ctx, st, nil) // gets need not keep an order, so they are not grouped
	return explainDropped(ctx, st, name, failed)
}
