package tables

import (
	"bytes"
	"cmp"
	"context"
	"iter"
	"reflect"

	"dmalloc/client/internal/kv"
	"dmalloc/message"
)

// Table is a table whose keys and values are of Go's types. K is a string, a whole number, []byte, or a struct with a field of those for
// each column; V is anything that fits the table's type, by its json tags. Many goroutines may use it at once.
//
// In a transaction the methods take its Tx in place of a context: see Heap.Atomically.
type Table[K, V any] struct {
	tc   *TableClient
	name string
}

// TableOf is a table that was made with MakeTable, or with kv in the shell.
func TableOf[K, V any](tc *TableClient, name string) *Table[K, V] { return &Table[K, V]{tc, name} }

// Get reads a value. Missing means that the key is not there.
func (t *Table[K, V]) Get(ctx context.Context, key K) (V, error) {
	v, _, err := t.GetVersion(ctx, key)
	return v, err
}

// GetVersion is Get, with the version for PutIf.
func (t *Table[K, V]) GetVersion(ctx context.Context, key K) (v V, version uint64, err error) {
	err = t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		stored, err := storedKey(s, key)
		if err != nil {
			return err
		}
		k, err := t.tc.store.Get(ctx, s, stored)
		if err != nil {
			return err
		}
		if k.Version == 0 && !k.Pending {
			text, _ := s.KeyCodec.Text(stored[len(s.Prefix)+1:])
			return missingKeyError(s.Name, text)
		}
		x, err := s.TypeOf(k.Kind)
		if err != nil {
			return err
		}
		version = k.Version
		if err := x.Decode(k.Data, &v); err != nil {
			return err
		}
		t.tc.bindRefs(reflect.ValueOf(&v).Elem())
		return nil
	})
	return v, version, err
}

// Put sets a key to a value, whatever it has.
func (t *Table[K, V]) Put(ctx context.Context, key K, v V) error {
	_, err := t.PutIf(ctx, key, v, kv.AnyVersion)
	return err
}

// PutIf does that if the key has the version when, or is not there with NoVersion, and returns the new one; Conflict means that it has
// another. In a transaction there is no new one until the commit.
func (t *Table[K, V]) PutIf(ctx context.Context, key K, v V, when uint64) (version uint64, err error) {
	err = t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		stored, err := storedKey(s, key)
		if err = cmp.Or(err, s.RefuseNamespace()); err != nil {
			return err
		}
		x, kind := s.NewestType()
		b, err := x.Encode(v)
		if err != nil {
			return err
		}
		if len(b) > message.MaxValue {
			return valueTooLargeError(len(b))
		}
		version, err = t.tc.store.Put(ctx, s, stored, nonNil(b), kind, when)
		return err
	})
	return version, err
}

// Remove removes a key, if it is there.
func (t *Table[K, V]) Remove(ctx context.Context, key K) error {
	return t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		stored, err := storedKey(s, key)
		if err = cmp.Or(err, s.RefuseNamespace()); err == nil {
			_, err = t.tc.store.Put(ctx, s, stored, nil, 0, kv.AnyVersion)
		}
		return err
	})
}

// Keys lists the keys in their order, from one on. Each page of MaxTableList keys is from one instant; in a transaction, the whole list is.
func (t *Table[K, V]) Keys(ctx context.Context, from K) iter.Seq2[K, error] {
	return func(yield func(K, error) bool) {
		listed := false
		var iterErr error // after the first key nothing is begun anew
		err := t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
			begin, err := storedKey(s, from)
			if err != nil {
				return err
			}
			for {
				rows, next, err := t.tc.store.ListPage(ctx, s, begin, MaxTableList)
				if err != nil && listed {
					iterErr = err
					return nil
				}
				if err != nil {
					return err
				}
				for _, r := range rows {
					columns, err := s.KeyCodec.Decode(r.Key[len(s.Prefix)+1:])
					if err != nil {
						return err
					}
					key, fits := keyOf[K](columns)
					if !fits {
						iterErr = message.Errorf(message.InvalidArgument, "the key %s does not fit into %T; use int64 for its numbers", s.DescribeKey(r.Key), key)
						return nil
					}
					if listed = true; !yield(key, nil) {
						return nil
					}
				}
				if next == nil {
					return nil
				}
				begin = append(bytes.Clone(rows[len(rows)-1].Key), 0)
			}
		})
		if err = cmp.Or(iterErr, err); err != nil {
			var none K
			yield(none, err)
		}
	}
}

// nonNil is never nil, which removes a key.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

func storedKey[K any](s *kv.Schema, key K) ([]byte, error) {
	columns, err := columnsOf(key)
	if err != nil {
		return nil, err
	}
	b, err := s.KeyCodec.Encode(columns...)
	if err != nil {
		return nil, err
	}
	return s.StoredKey(kv.SpaceKeys, b)
}

// columnsOf are the columns of a key, as package table takes them.
func columnsOf(key any) ([]any, error) {
	switch k := key.(type) { // the usual ones without reflection
	case string:
		return []any{k}, nil
	case int:
		return []any{int64(k)}, nil
	case []byte:
		return []any{k}, nil
	}
	v := reflect.ValueOf(key)
	if v.Kind() != reflect.Struct {
		x, ok := columnOf(v)
		if !ok {
			return nil, keyTypeError(v.Type())
		}
		return []any{x}, nil
	}
	all := make([]any, v.NumField())
	for i := range all {
		var ok bool
		if all[i], ok = columnOf(v.Field(i)); !ok || !v.Type().Field(i).IsExported() {
			return nil, keyTypeError(v.Type())
		}
	}
	return all, nil
}

func keyTypeError(t reflect.Type) error {
	return message.Errorf(message.InvalidArgument, "%s cannot be a key; use a string, a whole number of up to 64 bits with a sign, []byte, or a struct of those with exported fields", t)
}

func columnOf(v reflect.Value) (any, bool) {
	switch {
	case v.Kind() == reflect.String:
		return v.String(), true
	case v.CanInt():
		return v.Int(), true
	case v.CanUint() && v.Kind() != reflect.Uint64 && v.Kind() != reflect.Uint && v.Kind() != reflect.Uintptr:
		return int64(v.Uint()), true
	case v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8:
		return v.Bytes(), true
	}
	return nil, false
}

// keyOf makes a key of its columns. They are of K's kinds, for a key of K has said where the list begins. fits is false if a
// number is too large for its Go type.
func keyOf[K any](columns []any) (key K, fits bool) {
	v := reflect.ValueOf(&key).Elem()
	if v.Kind() != reflect.Struct {
		fits = setColumn(v, columns[0])
		return key, fits
	}
	for i, x := range columns {
		if !setColumn(v.Field(i), x) {
			return key, false
		}
	}
	return key, true
}

func setColumn(v reflect.Value, x any) (fits bool) {
	switch x := x.(type) {
	case string:
		v.SetString(x)
	case []byte:
		v.SetBytes(x)
	case int64:
		if v.CanInt() {
			v.SetInt(x)
			return v.Int() == x
		}
		v.SetUint(uint64(x))
		return x >= 0 && v.Uint() == uint64(x)
	}
	return true
}
