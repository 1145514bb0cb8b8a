package tables

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"reflect"

	"github.com/fxamacker/cbor/v2"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// Values are stored as deterministic CBOR (RFC 8949, section 4.2.1), so equal values have equal bytes. A value of type bytes is
// stored as it is, so its digest is that of the file it came from.
//
// On its way in or out, a value is generic: it consists of []any, map[string]any and scalars, which Type.fit checks.
var (
	encoder = must(cbor.CoreDetEncOptions().EncMode())
	decoder = must(cbor.DecOptions{
		DupMapKey:        cbor.DupMapKeyEnforcedAPF,
		MaxNestedLevels:  maxNest + 1,
		IndefLength:      cbor.IndefLengthForbidden,
		TagsMd:           cbor.TagsForbidden,
		DefaultMapType:   reflect.TypeFor[map[string]any](),
		IntDec:           cbor.IntDecConvertNone,
		MaxArrayElements: message.MaxData,
		MaxMapPairs:      message.MaxData,
		UTF8:             cbor.UTF8RejectInvalid,
	}.DecMode())
)

func must[T any](x T, err error) T {
	if err != nil {
		panic("table: " + err.Error())
	}
	return x
}

// FromJSON encodes a JSON value, in which bytes are base64 and a ref is 64 hexadecimal digits.
func (t *Type) FromJSON(text []byte) ([]byte, error) {
	// The fast path for a simple string is in plain.go.
	if b := t.plainFromJSON(text); b != nil {
		return b, nil
	}
	if err := CheckSize(text); err != nil { // before parsing, which takes much more memory than the text
		return nil, err
	}
	v, err := parseJSON(text)
	if err != nil {
		return nil, err
	}
	return t.encode(v)
}

// Encode encodes a Go value according to its JSON or CBOR struct tags.
func (t *Type) Encode(v any) ([]byte, error) {
	if b, ok := v.([]byte); ok && t.kind == "bytes" {
		return b, nil
	}
	x, err := fromGo(v, goEncoder) // v as a generic value
	if err != nil {
		return nil, err
	}
	if b, err := t.encode(x); err == nil {
		return b, nil
	}

	// The value may fit once its nil slices and maps are replaced by empty ones. That is expensive, so it is only the second
	// attempt. Convert v again, because encode has modified x.
	x, err = fromGo(v, goEncoder)
	empty, emptyErr := fromGo(v, emptyEncoder) // the same, with empty slices and maps instead of nil ones
	if err := cmp.Or(err, emptyErr); err != nil {
		return nil, err
	}
	return t.encode(t.fillNils(x, empty))
}

// encode checks a generic value against the type, and returns its stored form. It may modify v.
func (t *Type) encode(v any) ([]byte, error) {
	if t.IsDocument() {
		return nil, invalid("documents cannot be written as table values; use `doc` to change them")
	}
	x, wrong := t.fit(v, maxNest)
	if wrong != nil {
		return nil, wrong.refusal()
	}
	if b, ok := x.([]byte); ok && t.kind == "bytes" {
		return b, nil
	}
	b, err := encoder.Marshal(x)
	if err != nil {
		return nil, invalid("the value cannot be stored: %v", err)
	}
	return b, nil
}

// Decode decodes a stored value into the Go value v.
func (t *Type) Decode(b []byte, v any) error {
	if p, ok := v.(*[]byte); ok && t.kind == "bytes" {
		*p = b
		return nil
	}
	if t.IsDocument() {
		text, err := t.ToJSON(b)
		if err == nil {
			err = json.Unmarshal(text, v)
		}
		return err
	}

	// Bytes are stored unencoded. Wrap them in CBOR, so that the decoder can fill in other Go types than []byte.
	if t.kind == "bytes" {
		b = must(encoder.Marshal(b))
	}
	err := decoder.Unmarshal(b, v)
	if err != nil {
		// The type float stores a Go integer as a float, which the decoder refuses to put back into an integer. Try again with
		// the whole numbers as integers.
		var generic any
		if decoder.Unmarshal(b, &generic) == nil {
			converted := must(encoder.Marshal(withIntegers(generic)))
			err = decoder.Unmarshal(converted, v)
		}
	}
	if err != nil {
		return message.Errorf(message.InvalidArgument, "cannot decode the stored value into %T: %v", v, err)
	}
	return nil
}

// ToJSON writes a stored value as JSON.
func (t *Type) ToJSON(b []byte) (json.RawMessage, error) {
	if text := t.plainToJSON(b); text != nil { // the fast path for a simple string
		return text, nil
	}
	switch t.kind {
	case "bytes":
		return mustJSON(b), nil
	case message.TypeDocument:
		d, err := document.ParseStored(b)
		if err != nil {
			return nil, err
		}
		return d.AppendJSON(nil, false), nil // false: without the positions of the entries
	}

	var x any
	err := decoder.Unmarshal(b, &x)
	if err == nil {
		var text json.RawMessage
		text, err = write(t.show(x))
		if err == nil {
			return text, nil
		}
	}
	return nil, message.Errorf(message.Corrupt, "a stored value is corrupt: %v", err)
}

// show converts the refs in a decoded value to hexadecimal, for JSON.
func (t *Type) show(v any) any {
	switch v := v.(type) {
	case []byte:
		if t.kind == "ref" {
			return hex.EncodeToString(v)
		}
	case []any:
		for i := range v {
			v[i] = t.part("").show(v[i]) // part("") is the type of the elements
		}
	case map[string]any:
		for name := range v {
			v[name] = t.part(name).show(v[name])
		}
	}
	return v
}

var anything = &Type{kind: "any"}

// part returns the type of something inside a value of type t. For a list or a map, that is the element type, and name is
// ignored. For an object, it is the type of the named field. Otherwise, as for everything inside the type any, it is any.
func (t *Type) part(name string) *Type {
	switch {
	case t.elem != nil:
		return t.elem
	case t.fields[name] != nil:
		return t.fields[name]
	}
	return anything
}
