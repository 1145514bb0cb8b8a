package table

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"reflect"
	"strconv"

	"github.com/fxamacker/cbor/v2"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// Values are deterministic CBOR (RFC 8949, section 4.2.1), so equal values have equal bytes. A value of type bytes is stored as it
// is, so its digest is that of the file it came from.
var (
	encoder = must(cbor.CoreDetEncOptions().EncMode())
	decoder = must(cbor.DecOptions{
		DupMapKey: cbor.DupMapKeyEnforcedAPF, MaxNestedLevels: maxNest + 1, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
		DefaultMapType: reflect.TypeFor[map[string]any](), IntDec: cbor.IntDecConvertNone, MaxArrayElements: message.MaxData, MaxMapPairs: message.MaxData, UTF8: cbor.UTF8RejectInvalid,
	}.DecMode())
)

func must[T any](x T, err error) T {
	if err != nil {
		panic("table: " + err.Error())
	}
	return x
}

// FromJSON encodes a value that is JSON. Bytes are base64 in it, and a ref is 64 hexadecimal digits.
func (t *Type) FromJSON(text []byte) ([]byte, error) {
	v, err := parseJSON(text)
	if err != nil {
		return nil, err
	}
	return t.encode(v)
}

// Encode encodes a value of Go, as its tags for JSON or CBOR say.
func (t *Type) Encode(v any) ([]byte, error) {
	if b, ok := v.([]byte); ok && t.kind == "bytes" {
		return b, nil
	}
	b, err := encoder.Marshal(v)
	if err != nil {
		return nil, invalid("the value cannot be stored: %v", err)
	}
	var x any
	if err := decoder.Unmarshal(b, &x); err != nil {
		return nil, invalid("the value cannot be stored: %v", err)
	}
	return t.encode(x)
}

func (t *Type) encode(v any) ([]byte, error) {
	if t.IsDocument() {
		return nil, invalid("a document is no value like others; doc changes documents")
	}
	x, err := t.fit(v, "")
	if err != nil {
		return nil, err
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

// Decode reads a stored value into one of Go.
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
	if t.kind == "bytes" {
		b = must(encoder.Marshal(b))
	}
	if err := decoder.Unmarshal(b, v); err != nil {
		return message.Errorf(message.InvalidArgument, "the stored value does not fit into %T: %v", v, err)
	}
	return nil
}

// ToJSON writes a stored value as JSON.
func (t *Type) ToJSON(b []byte) (json.RawMessage, error) {
	switch t.kind {
	case "bytes":
		return plain(b), nil
	case message.TypeDocument:
		d, err := document.ParseStored(b)
		if err != nil {
			return nil, err
		}
		return d.AppendJSON(nil, false), nil
	}
	var x any
	err := decoder.Unmarshal(b, &x)
	if err == nil {
		var text json.RawMessage
		if text, err = write(t.show(x)); err == nil {
			return text, nil
		}
	}
	return nil, message.Errorf(message.Corrupt, "a stored value is damaged: %v", err)
}

// show makes of a decoded value what JSON has in its place.
func (t *Type) show(v any) any {
	switch v := v.(type) {
	case []byte:
		if t.kind == "ref" {
			return hex.EncodeToString(v)
		}
	case []any:
		for i := range v {
			v[i] = t.part("").show(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = t.part(name).show(v[name])
		}
	}
	return v
}

var anything = &Type{kind: "any"}

// part is the type of what is in a list, or of a field.
func (t *Type) part(name string) *Type {
	switch {
	case t.of != nil:
		return t.of
	case t.fields[name] != nil:
		return t.fields[name]
	}
	return anything
}

// fit makes of a value, from JSON or CBOR, the one that is encoded; at is where it stands.
func (t *Type) fit(v any, at string) (any, error) {
	wrong := func() (any, error) {
		return nil, invalid("%s%s is not %s", path(at), shown(v), t.name())
	}
	switch t.kind {
	case "null":
		if v != nil {
			return wrong()
		}
		return nil, nil
	case "bool":
		if _, ok := v.(bool); !ok {
			return wrong()
		}
		return v, nil
	case "int":
		if n, ok := whole(v); ok {
			return n, nil
		}
		return wrong()
	case "float":
		if f, ok := float(v); ok {
			return f, nil
		}
		return wrong()
	case "text":
		if _, ok := v.(string); !ok {
			return wrong()
		}
		return v, nil
	case "bytes":
		if b, ok := v.([]byte); ok {
			return b, nil
		}
		s, ok := v.(string)
		b, err := base64.StdEncoding.DecodeString(s)
		if !ok || err != nil {
			return nil, invalid("%sbytes are a text in base64, such as %q for hello", path(at), "aGVsbG8=")
		}
		return b, nil
	case "ref":
		b, _ := v.([]byte)
		if s, text := v.(string); text {
			b, _ = hex.DecodeString(s)
		}
		if len(b) != sha256.Size {
			return nil, invalid("%sa reference to %s is its key there, %d hexadecimal digits", path(at), t.table, 2*sha256.Size)
		}
		return b, nil
	case "list":
		list, ok := v.([]any)
		if !ok {
			return wrong()
		}
		return fitAll(list, t.of, at)
	case "map":
		all, ok := v.(map[string]any)
		if !ok {
			return wrong()
		}
		return fitMap(all, t.of, at)
	case "object":
		all, ok := v.(map[string]any)
		if !ok {
			return wrong()
		}
		return t.fitFields(all, at)
	}
	return fitAny(v, at)
}

// shown is a value as an error names it.
func shown(v any) string {
	text, err := write(v)
	if err != nil { // a float that is no number
		return fmt.Sprint(v)
	}
	if r := []rune(string(text)); len(r) > 60 {
		return string(r[:60]) + "…"
	}
	return string(text)
}

func fitAll(list []any, t *Type, at string) (any, error) {
	out := make([]any, len(list))
	for i, x := range list {
		var err error
		if out[i], err = t.fit(x, at+"."+strconv.Itoa(i)); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func fitMap(all map[string]any, t *Type, at string) (any, error) {
	out := make(map[string]any, len(all))
	for name, x := range all {
		var err error
		if out[name], err = t.fit(x, at+"."+name); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// fitFields judges an object. null in a field that may be absent means that it is.
func (t *Type) fitFields(all map[string]any, at string) (any, error) {
	out := make(map[string]any, len(all))
	for name, x := range all {
		f := t.fields[name]
		if f == nil {
			return nil, invalid("%sthe type has no field %s; it is %s", path(at), message.Quote(name), t.JSON())
		}
		if x == nil && f.absent {
			continue
		}
		var err error
		if out[name], err = f.fit(x, at+"."+name); err != nil {
			return nil, err
		}
	}
	for name, f := range t.fields {
		if _, there := out[name]; !there && !f.absent {
			return nil, invalid("%sthe field %s is missing; the type is %s", path(at), message.Quote(name), t.JSON())
		}
	}
	return out, nil
}

func fitAny(v any, at string) (any, error) {
	switch v := v.(type) {
	case []any:
		return fitAll(v, anything, at)
	case map[string]any:
		return fitMap(v, anything, at)
	case nil, bool, string, []byte:
		return v, nil
	}
	if n, ok := whole(v); ok {
		return n, nil
	}
	if f, ok := float(v); ok {
		if n := int64(f); math.Abs(f) < 1<<63 && float64(n) == f { // JSON has one kind of number
			return n, nil
		}
		return f, nil
	}
	return nil, invalid("%s%s is no number that can be stored", path(at), shown(v))
}

func whole(v any) (int64, bool) {
	switch v := v.(type) {
	case json.Number:
		n, err := strconv.ParseInt(string(v), 10, 64)
		return n, err == nil
	case int64:
		return v, true
	case uint64:
		return int64(v), v <= math.MaxInt64
	}
	return 0, false
}

// float has no NaN and no infinity, which JSON cannot write, and one zero.
func float(v any) (f float64, ok bool) {
	switch v := v.(type) {
	case json.Number:
		var err error
		f, err = v.Float64()
		ok = err == nil
	case float64:
		f, ok = v, true
	case int64:
		f, ok = float64(v), true
	case uint64:
		f, ok = float64(v), true
	}
	return f + 0, ok && !math.IsNaN(f) && !math.IsInf(f, 0)
}
