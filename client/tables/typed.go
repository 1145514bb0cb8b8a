package tables

import (
	"cmp"
	"context"
	"iter"
	"reflect"
	"time"

	"dmalloc/internal/client/kv"
	"dmalloc/message"
)

// Table is a typed handle for a table. K is a string, an integer, []byte, or a struct with one such field per key column. V is
// any type that matches the table's value type by its json tags. A Table is safe for concurrent use.
//
// To take part in a transaction, pass its client.Tx as the context.
type Table[K, V any] struct {
	tc   *TableClient
	name string
}

// TableOf returns a handle for an existing table. Programs call client.TableOf.
func TableOf[K, V any](tc *TableClient, name string) *Table[K, V] {
	return &Table[K, V]{tc: tc, name: name}
}

// Get reads the value of a key. It fails with Missing if the key does not exist.
func (t *Table[K, V]) Get(ctx context.Context, key K) (V, error) {
	v, _, err := t.GetVersion(ctx, key)
	return v, err
}

// GetVersion is Get, but also returns the version to pass to PutIf.
func (t *Table[K, V]) GetVersion(ctx context.Context, key K) (v V, version uint64, err error) {
	err = t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		k, err := t.read(ctx, s, key)
		if err != nil {
			return err
		}
		version = k.Version
		return t.decode(s, k, &v)
	})
	return v, version, err
}

// decode decodes a stored value into v, and binds the references in it.
func (t *Table[K, V]) decode(s *kv.Schema, k kv.Value, v *V) error {
	valueType, err := s.TypeOf(k.Kind)
	if err != nil {
		return err
	}
	if err := valueType.Decode(k.Data, v); err != nil {
		return err
	}
	t.tc.bindRefs(reflect.ValueOf(v).Elem()) // gives each Ref the table from which it loads its object
	return nil
}

// missingStoredKeyError is missingKeyError for a key in its stored form.
func missingStoredKeyError(s *kv.Schema, stored []byte) error {
	text, _ := s.KeyCodec.Text(stored[len(s.Prefix)+1:]) // without the table's ID and the byte for the key space
	return missingKeyError(s.Name, text)
}

// read returns the stored value of a key, or fails with Missing.
func (t *Table[K, V]) read(ctx context.Context, s *kv.Schema, key K) (kv.Value, error) {
	stored, err := storedKey(s, key)
	if err != nil {
		return kv.Value{}, err
	}
	k, err := t.tc.store.Get(ctx, s, stored)
	if err == nil && k.Version == 0 && !k.Pending {
		err = missingStoredKeyError(s, stored)
	}
	return k, err
}

// Put sets a key unconditionally.
func (t *Table[K, V]) Put(ctx context.Context, key K, v V) error {
	_, err := t.PutIf(ctx, key, v, kv.AnyVersion)
	return err
}

// PutIf sets a key if it has the version ifVersion, or if it does not exist and ifVersion is client.NoVersion. It returns the new
// version, or fails with Conflict. In a transaction it returns 0, because versions are assigned at commit.
func (t *Table[K, V]) PutIf(ctx context.Context, key K, v V, ifVersion uint64) (version uint64, err error) {
	return t.put(ctx, key, v, ifVersion, 0)
}

// put is PutIf with a TTL, or 0 for none.
func (t *Table[K, V]) put(
	ctx context.Context,
	key K,
	v V,
	ifVersion uint64,
	ttl time.Duration,
) (version uint64, err error) {
	err = t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		c, err := t.prepare(s, key, v, ifVersion, ttl)
		if err == nil {
			version, err = c.apply(ctx, t.tc.store, s)
		}
		return err
	})
	return version, err
}

// prepare validates and encodes a put.
func (t *Table[K, V]) prepare(s *kv.Schema, key K, v V, ifVersion uint64, ttl time.Duration) (change, error) {
	stored, err := storedKey(s, key)
	err = cmp.Or(err, s.RefuseNamespace())
	if err != nil {
		return change{}, err
	}

	valueType, kind := s.NewestType()
	b, err := valueType.Encode(v)
	if err != nil {
		return change{}, err
	}
	if len(b) > message.MaxValue {
		return change{}, valueTooLargeError(len(b))
	}
	return change{stored: stored, value: nonNil(b), kind: kind, ifVersion: ifVersion, ttl: ttl}, nil
}

// Remove deletes a key if it exists.
func (t *Table[K, V]) Remove(ctx context.Context, key K) error {
	return t.withKey(ctx, key, func(k kv.Key) error {
		_, err := t.tc.store.Put(ctx, k.Schema, k.Stored, nil, 0, kv.AnyVersion) // a nil value deletes the key
		return err
	})
}

// withKey is kv.WithKey for a key of the type K.
func (t *Table[K, V]) withKey(ctx context.Context, key K, f func(kv.Key) error) error {
	return t.tc.store.WithTable(ctx, t.name, func(s *kv.Schema) error {
		stored, err := storedKey(s, key)
		err = cmp.Or(err, s.RefuseNamespace())
		if err != nil {
			return err
		}
		return f(kv.Key{Store: t.tc.store, Schema: s, Stored: stored})
	})
}

// Keys iterates over the keys in order, starting at from. Each page of MaxTableList keys is from one instant; in a transaction,
// the whole list is.
func (t *Table[K, V]) Keys(ctx context.Context, from K) iter.Seq2[K, error] {
	rest := func(s *kv.Schema) (kv.Range, error) {
		begin, err := storedKey(s, from)
		return s.SpaceRange(kv.SpaceKeys).StartingAt(begin), err
	}
	readPage := func(ctx context.Context, s *kv.Schema, r kv.Range) (keys []K, next []byte, err error) {
		page, err := t.tc.store.ListRange(ctx, s, r, kv.ListOptions{Limit: MaxTableList})
		if err != nil {
			return nil, nil, err
		}
		for _, x := range page.Rows {
			key, err := decodeKey[K](s, x.Key)
			if err != nil && len(keys) == 0 {
				return nil, nil, err
			}
			if err != nil { // return the keys so far; the next page begins with this key, and reports the error
				return keys, x.Key, nil
			}
			keys = append(keys, key)
		}
		return keys, page.Next, nil
	}
	return iterate(ctx, t.tc.store, t.name, rest, readPage)
}

// nonNil turns nil into an empty slice, because a nil value would delete the key.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// storedKey converts a key from its Go type to its stored form.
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

// columnsOf converts a key to the column values that the schema's KeyCodec encodes.
func columnsOf(key any) ([]any, error) {
	switch k := key.(type) { // the common types need no reflection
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

	columns := make([]any, v.NumField())
	for i := range columns {
		column, ok := columnOf(v.Field(i))
		if !ok || !v.Type().Field(i).IsExported() {
			return nil, keyTypeError(v.Type())
		}
		columns[i] = column
	}
	return columns, nil
}

func keyTypeError(t reflect.Type) error {
	return message.Errorf(message.InvalidArgument,
		"invalid key type %s: expected a string, an integer that fits in int64, []byte, "+
			"or a struct whose exported fields have these types", t)
}

// columnOf converts v to a string, an int64 or a []byte. It returns false for other types, including the unsigned integer types
// that can exceed an int64.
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

// keyOf builds a key from its columns. Their kinds match K, because a K was encoded to start the listing. fits is false if a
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

// setColumn stores the column value x in v, and reports whether it fits.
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
