package tables

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"reflect"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// TableEntry is a key of a [Table] with its value.
type TableEntry[K, V any] struct {
	Key     K
	Value   V
	Version uint64        // to pass to PutIf; 0 if the caller's transaction will set the key
	TTL     time.Duration // the time that the key had left; 0 if it does not expire
}

// Scan iterates in order over the keys that begin with a prefix, and their values. The prefix is the values of the leading key
// columns; none selects all keys. If the last one is a string or a []byte, it matches every column value that begins with it. To
// match it exactly instead, follow it with nil:
//
//	steps.Scan(ctx, "build")       // the jobs build and builder
//	steps.Scan(ctx, "build", nil)  // only the job build
//
// Keys that are a single integer have no prefixes. Each page of up to MaxTableList keys is from one instant; in a transaction or a
// snapshot, all are.
func (t *Table[K, V]) Scan(ctx context.Context, prefix ...any) iter.Seq2[TableEntry[K, V], error] {
	return t.ScanRange(ctx, TableRange[K]{Prefix: prefix})
}

// TableRange selects the keys of [Table.ScanRange]. Its zero value selects all.
type TableRange[K any] struct {
	Prefix []any // as for Table.Scan
	From   *K    // skips the keys that are less than this one
	End    *K    // skips this key and all greater ones
	Limit  int   // the largest number of keys; 0 means no limit
}

// ScanRange is Scan for the keys that r selects. Its cost depends on their number, not on the size of the table.
func (t *Table[K, V]) ScanRange(ctx context.Context, r TableRange[K]) iter.Seq2[TableEntry[K, V], error] {
	return func(yield func(TableEntry[K, V], error) bool) {
		left := cmp.Or(r.Limit, math.MaxInt)
		readPage := func(ctx context.Context, s *kv.Schema, keys kv.Range) ([]TableEntry[K, V], []byte, error) {
			options := kv.ListOptions{Limit: min(left, MaxTableList), Values: true}
			page, err := listRange(ctx, t.tc.store, s, keys, options)
			if err != nil {
				return nil, nil, err
			}

			entries := make([]TableEntry[K, V], len(page.Rows))
			for i, x := range page.Rows {
				if err := t.decodeEntry(s, x, &entries[i]); err != nil {
					return nil, nil, err
				}
			}

			left -= len(entries)
			if left == 0 {
				page.Next = nil // the limit is reached, so end the iteration
			}
			return entries, page.Next, nil
		}
		iterate(ctx, t.tc.store, t.name, r.keyRange, readPage)(yield)
	}
}

// keyRange is the selector of a TableRange.
func (r TableRange[K]) keyRange(s *kv.Schema) (kv.Range, error) {
	if r.Limit < 0 {
		return kv.Range{}, message.Errorf(message.InvalidArgument,
			"invalid limit %d: expected a number of keys, or 0 for no limit", r.Limit)
	}

	keys, err := prefixSelector[K](r.Prefix)(s)
	var bound []byte
	if err == nil && r.From != nil {
		bound, err = storedKey(s, *r.From)
		keys = keys.StartingAt(bound)
	}
	if err == nil && r.End != nil {
		bound, err = storedKey(s, *r.End)
		keys = keys.EndingAt(bound)
	}
	return keys, err
}

// Count returns the number of keys that begin with a prefix, which is given as for Scan. See [TableClient.TableCount].
func (t *Table[K, V]) Count(ctx context.Context, prefix ...any) (uint64, error) {
	return t.tc.count(ctx, t.name, prefixSelector[K](prefix))
}

// RemovePrefix deletes the keys that begin with a prefix, which is given as for Scan, and returns their number. It refuses an
// empty prefix. [TableClient.TableRemovePrefix] describes when it is atomic.
func (t *Table[K, V]) RemovePrefix(ctx context.Context, prefix ...any) (uint64, error) {
	return t.tc.removeRange(ctx, t.name, prefixSelector[K](prefix))
}

// decodeKey is the inverse of storedKey.
func decodeKey[K any](s *kv.Schema, stored []byte) (key K, err error) {
	columns, err := s.KeyCodec.Decode(stored[len(s.Prefix)+1:]) // skips the table's ID and the byte of the key space
	if err != nil {
		return key, err
	}
	key, fits := keyOf[K](columns)
	if !fits {
		return key, message.Errorf(message.InvalidArgument,
			"key %s overflows %T; use int64 for its numeric columns", s.DescribeKey(stored), key)
	}
	return key, nil
}

func (t *Table[K, V]) decodeEntry(s *kv.Schema, x message.Row, e *TableEntry[K, V]) error {
	key, err := decodeKey[K](s, x.Key)
	if err != nil {
		return err
	}
	valueType, err := s.TypeOf(x.Kind)
	if err != nil {
		return err
	}

	e.Key = key
	e.Version = x.Version
	e.TTL = x.TTL
	if err := valueType.Decode(x.Value, &e.Value); err != nil {
		return fmt.Errorf("%s: %w", s.DescribeKey(x.Key), err)
	}
	t.tc.bindRefs(reflect.ValueOf(&e.Value).Elem())
	return nil
}

// prefixSelector selects the keys that begin with the values of some columns. It also checks that K matches the table's keys.
func prefixSelector[K any](prefix []any) selector {
	return func(s *kv.Schema) (kv.Range, error) {
		// K must be a concrete type, since keys are decoded into it. Encoding its zero value checks it against the key columns.
		if reflect.TypeFor[K]().Kind() == reflect.Interface {
			return kv.Range{}, keyTypeError(reflect.TypeFor[K]())
		}
		if _, err := storedKey(s, *new(K)); err != nil {
			return kv.Range{}, err
		}

		columns := make([]any, len(prefix))
		for i, x := range prefix {
			column, ok := columnOf(reflect.ValueOf(x))
			if !ok && x != nil { // nil is allowed: it makes the column before it match exactly (see Scan)
				return kv.Range{}, message.Errorf(message.InvalidArgument,
					"column %d of the prefix has the type %T: expected a string, an integer that fits in int64, or []byte", i+1, x)
			}
			columns[i] = column
		}

		span, err := s.KeyCodec.PrefixOf(columns...)
		if err != nil {
			return kv.Range{}, err
		}
		return s.SpanRange(span)
	}
}
