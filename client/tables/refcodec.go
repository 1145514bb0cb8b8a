package tables

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"reflect"
	"sync"

	"dmalloc/message"
)

// A Ref (ref.go) refers to an immutable object. It has the object's key, which is a SHA-256 hash, and the Content (the table)
// from which it loads the object. Only the key is encoded, as text or as CBOR. After a value has been decoded, bindRefs therefore
// finds the references in it by reflection, and gives each its Content again. That is called binding.

// IsZero reports whether r is a null reference.
func (r Ref[V]) IsZero() bool { return r.key.IsZero() }

// String returns the key as 64 hexadecimal digits, or "" for a null reference.
func (r Ref[V]) String() string {
	if r.IsZero() {
		return ""
	}
	return r.key.String()
}

// MarshalText encodes the reference as String does. JSON uses it.
func (r Ref[V]) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText decodes the output of MarshalText.
func (r *Ref[V]) UnmarshalText(b []byte) error {
	const digits = 2 * sha256.Size
	var key [sha256.Size]byte
	n, err := hex.Decode(key[:], b[:min(len(b), digits)]) // longer input would overrun key; it is rejected below
	null := len(b) == 0
	complete := n == len(key) && len(b) == digits
	if err != nil || !(null || complete) {
		return message.Errorf(message.InvalidArgument,
			"invalid content key %s: expected %d hexadecimal digits", message.Quote(string(b)), digits)
	}
	r.key = key
	return nil
}

var (
	cborNull      = []byte{0xf6}
	cborKeyPrefix = []byte{0x58, sha256.Size} // the head of a byte string of that length
)

// MarshalCBOR encodes the reference as it is stored inside a value.
func (r Ref[V]) MarshalCBOR() ([]byte, error) {
	if r.IsZero() {
		return cborNull, nil
	}
	return append(bytes.Clone(cborKeyPrefix), r.key[:]...), nil
}

// UnmarshalCBOR decodes the output of MarshalCBOR.
func (r *Ref[V]) UnmarshalCBOR(b []byte) error {
	if bytes.Equal(b, cborNull) {
		r.key = [sha256.Size]byte{}
		return nil
	}
	if !bytes.HasPrefix(b, cborKeyPrefix) || len(b) != len(cborKeyPrefix)+sha256.Size {
		return message.Errorf(message.InvalidArgument, "the stored reference is malformed")
	}
	copy(r.key[:], b[len(cborKeyPrefix):])
	return nil
}

// refBinder is implemented by *Ref of every type.
type refBinder interface{ bindTo(tc *TableClient) }

// bindTo gives a decoded reference, which has only a key, the Content through which Get loads its object. The reference stays
// unbound if the client has no Content for the type V.
func (r *Ref[V]) bindTo(tc *TableClient) {
	if c, ok := tc.contents.Load(reflect.TypeFor[V]()); ok {
		r.content = c.(*Content[V])
	}
}

var refBinderType = reflect.TypeFor[refBinder]()

// hasRefsCache records, by reflect.Type, whether values of the type can contain references.
var hasRefsCache sync.Map

// hasRefs reports whether values of the type t can contain references.
func hasRefs(t reflect.Type) bool {
	if known, ok := hasRefsCache.Load(t); ok {
		return known.(bool)
	}
	has := searchForRefs(t, map[reflect.Type]bool{})
	hasRefsCache.Store(t, has)
	return has
}

// searchForRefs is hasRefs without the cache. seen ends the search in recursive types.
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
		for field := range t.Fields() {
			if field.IsExported() && searchForRefs(field.Type, seen) {
				return true
			}
		}
	}
	return false
}

// bindRefs binds each reference in a decoded value to the Content for its type.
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
		for _, key := range v.MapKeys() { // a map's elements are not addressable, so bind a copy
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
