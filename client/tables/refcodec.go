package tables

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"sync"

	"dmalloc/message"
)

// IsZero says that the reference leads nowhere.
func (r Ref[V]) IsZero() bool { return r.key.IsZero() }

// String is the key: 64 hexadecimal digits, or nothing.
func (r Ref[V]) String() string {
	if r.IsZero() {
		return ""
	}
	return r.key.String()
}

// MarshalText is for JSON.
func (r Ref[V]) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText reads what MarshalText wrote.
func (r *Ref[V]) UnmarshalText(b []byte) error {
	var key [sha256.Size]byte
	if n, err := hex.Decode(key[:], b[:min(len(b), 2*len(key))]); err != nil || len(b) != 0 && (n != len(key) || len(b) != 2*n) {
		return message.Errorf(message.InvalidArgument, "%s is no key by content; it has %d hexadecimal digits", message.Quote(string(b)), 2*len(key))
	}
	r.key = key
	return nil
}

var (
	cborNull      = []byte{0xf6}
	cborKeyPrefix = []byte{0x58, sha256.Size} // before as many bytes
)

// MarshalCBOR is how a reference is stored in a value.
func (r Ref[V]) MarshalCBOR() ([]byte, error) {
	if r.IsZero() {
		return cborNull, nil
	}
	return append(bytes.Clone(cborKeyPrefix), r.key[:]...), nil
}

// UnmarshalCBOR reads what MarshalCBOR wrote.
func (r *Ref[V]) UnmarshalCBOR(b []byte) error {
	if bytes.Equal(b, cborNull) {
		r.key = [sha256.Size]byte{}
		return nil
	}
	if !bytes.HasPrefix(b, cborKeyPrefix) || len(b) != len(cborKeyPrefix)+sha256.Size {
		return message.Errorf(message.InvalidArgument, "a stored reference has another form")
	}
	copy(r.key[:], b[len(cborKeyPrefix):])
	return nil
}

// refBinder is a *Ref of any type.
type refBinder interface{ bindTo(tc *TableClient) }

func (r *Ref[V]) bindTo(tc *TableClient) {
	if c, ok := tc.contents.Load(reflect.TypeFor[V]()); ok {
		r.content = c.(*Content[V])
	}
}

var refBinderType = reflect.TypeFor[refBinder]()

// hasRefsCache knows of types whether there are references in their values.
var hasRefsCache sync.Map

func hasRefs(t reflect.Type) bool {
	if known, ok := hasRefsCache.Load(t); ok {
		return known.(bool)
	}
	has := searchForRefs(t, map[reflect.Type]bool{})
	hasRefsCache.Store(t, has)
	return has
}

func searchForRefs(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	if reflect.PointerTo(t).Implements(refBinderType) {
		return true
	}
	switch t.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return searchForRefs(t.Elem(), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			if t.Field(i).IsExported() && searchForRefs(t.Field(i).Type, seen) {
				return true
			}
		}
	}
	return false
}

// bindRefs has the references in a value that was read lead to the tables of their types.
func (tc *TableClient) bindRefs(v reflect.Value) {
	if !hasRefs(v.Type()) {
		return
	}
	if r, ok := v.Addr().Interface().(refBinder); ok {
		r.bindTo(tc)
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			tc.bindRefs(v.Elem())
		}
	case reflect.Slice, reflect.Array:
		for i := range v.Len() {
			tc.bindRefs(v.Index(i))
		}
	case reflect.Map:
		for _, key := range v.MapKeys() {
			x := reflect.New(v.Type().Elem()).Elem()
			x.Set(v.MapIndex(key))
			tc.bindRefs(x)
			v.SetMapIndex(key, x)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).IsExported() {
				tc.bindRefs(v.Field(i))
			}
		}
	}
}
