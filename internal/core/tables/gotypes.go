package tables

import (
	"cmp"
	"encoding"
	"encoding/json"
	"math/big"
	"reflect"
	"time"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"

	"dmalloc/message"
)

// A Go value is converted to generic lists, maps and scalars by encoding it as CBOR and decoding that again. Unlike stored values,
// that CBOR has tags, so that times and big integers reach Type.fit unchanged.
var (
	goEncoder    = must(cbor.EncOptions{Time: cbor.TimeRFC3339Nano, TimeTag: cbor.EncTagRequired}.EncMode())
	emptyEncoder = must(cbor.EncOptions{NilContainers: cbor.NilContainerAsEmpty}.EncMode()) // writes nil slices and maps as empty
	goDecoder    = func() cbor.DecMode {
		o := decoder.DecOptions()
		o.TagsMd = cbor.TagsAllowed
		return must(o.DecMode())
	}()
)

// fromGo converts a Go value to a generic one. mode is goEncoder or emptyEncoder.
func fromGo(v any, mode cbor.EncMode) (x any, err error) {
	if err := checkGo(reflect.ValueOf(v), maxGoDepth); err != nil {
		return nil, err
	}
	b, err := mode.Marshal(v)
	if err == nil {
		err = goDecoder.Unmarshal(b, &x)
	}
	if err != nil {
		return nil, invalid("the value cannot be stored: %v", err)
	}
	return x, nil
}

// fillNils replaces the nil slices and maps in x with empty ones, except where the type gives null a meaning.
//
// x and empty are two conversions of the same Go value. x comes from goEncoder, so a nil slice, a nil map and a nil pointer all
// look alike in it. empty comes from emptyEncoder, which leaves only the pointers nil. fillNils walks both together, and takes
// the replacement for each nil in x from the same place in empty.
//
// t.part(name) is the type of an object's member, and t.part("") that of a list's elements.
func (t *Type) fillNils(x, empty any) any {
	switch x := x.(type) {
	case nil:
		if !t.optional && t.kind != "any" && t.kind != "null" {
			return empty
		}
	case []any:
		list, _ := empty.([]any)
		for i := range min(len(x), len(list)) {
			x[i] = t.part("").fillNils(x[i], list[i])
		}
	case map[string]any:
		members, _ := empty.(map[string]any)
		for name := range x {
			x[name] = t.part(name).fillNils(x[name], members[name])
		}
	}
	return x
}

// maxGoDepth allows for pointers, interfaces and embedded structs at every level of a value. It only has to stop cycles,
// on which the CBOR encoder would overflow the stack; Type.fit enforces maxNest.
const maxGoDepth = 8 * maxNest

// checkGo refuses a Go value that the CBOR encoder would silently damage: one with invalid UTF-8, or with a struct that would be
// stored as {}. It also refuses a cycle. depth is how many more levels are allowed.
func checkGo(v reflect.Value, depth int) error {
	if depth == 0 {
		return invalid("the value refers to itself, or is nested more than %d deep; "+
			"flatten it, or link its parts with Ref", maxNest)
	}
	if !v.IsValid() { // a nil pointer or interface
		return nil
	}
	isDefinedType := v.Type().PkgPath() != "" // only these can have methods of their own
	if isDefinedType && encodesItself(v.Type()) {
		return nil
	}

	switch v.Kind() {
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return invalid("the string %s is not valid UTF-8; use []byte for binary data", message.Quote(v.String()))
		}
	case reflect.Pointer, reflect.Interface:
		return checkGo(v.Elem(), depth-1)
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() == reflect.Uint8 { // bytes may be anything
			return nil
		}
		for i := range v.Len() {
			if err := checkGo(v.Index(i), depth-1); err != nil {
				return err
			}
		}
	case reflect.Map:
		for i := v.MapRange(); i.Next(); {
			if err := cmp.Or(checkGo(i.Key(), depth-1), checkGo(i.Value(), depth-1)); err != nil {
				return err
			}
		}
	case reflect.Struct:
		return checkStruct(v, depth)
	}
	return nil
}

// checkStruct is checkGo for a struct.
func checkStruct(v reflect.Value, depth int) error {
	t := v.Type()
	hasStoredField := false
	for i := range t.NumField() {
		if !isStoredField(t.Field(i)) {
			continue
		}
		hasStoredField = true
		if err := checkGo(v.Field(i), depth-1); err != nil {
			return err
		}
	}

	// A type such as big.Rat has only unexported fields, and marshaling methods that the CBOR encoder does not use.
	if !hasStoredField && (implements[json.Marshaler](t) || implements[encoding.TextMarshaler](t)) {
		return invalid("%s has no exported fields and would be stored as {}; "+
			"convert it to a string, or give it MarshalBinary and UnmarshalBinary methods", t)
	}
	return nil
}

// isStoredField reports whether the CBOR encoder writes a struct field.
func isStoredField(f reflect.StructField) bool {
	if !f.IsExported() && !f.Anonymous {
		return false
	}
	tag := cmp.Or(f.Tag.Get("cbor"), f.Tag.Get("json"))
	return tag != "-"
}

// encodesItself reports whether the CBOR encoder writes a type without looking at its fields.
func encodesItself(t reflect.Type) bool {
	return t == reflect.TypeFor[big.Int]() || implements[cbor.Marshaler](t) || implements[encoding.BinaryMarshaler](t)
}

// implements reports whether t or a pointer to t implements the interface I.
func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// fitTime stores a time as Unix seconds where the type is a number, and as RFC 3339 where it is text. The type any stores Unix
// seconds too, unless that would lose a fraction of a second.
func (t *Type) fitTime(v time.Time) (any, *mismatch) {
	wholeSeconds := v.Nanosecond() == 0
	switch {
	case t.kind == "text", t.kind == "any" && !wholeSeconds:
		return v.Format(time.RFC3339Nano), nil
	case t.kind != "int" && t.kind != "float" && t.kind != "any":
		return nil, t.wrongType(v, "")
	case !wholeSeconds:
		return nil, mismatchf("the type %s stores a time as whole seconds, and %s has a fraction; "+
			"call Truncate(time.Second), or use the type text", t.kind, abbreviate(v))
	}
	return t.fit(v.Unix(), 0) // a number needs no depth
}

// withIntegers replaces the floats of a decoded value that are whole numbers by integers. Type.Decode uses it to fill in Go
// integers from values of the type float.
func withIntegers(v any) any {
	switch v := v.(type) {
	case float64:
		if n, ok := shortest(v).integer(); ok {
			return n
		}
	case []any:
		for i, x := range v {
			v[i] = withIntegers(x)
		}
	case map[string]any:
		for name, x := range v {
			v[name] = withIntegers(x)
		}
	}
	return v
}
