package tables

import (
	"encoding/base64"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"dmalloc/message"
)

// This file has what import and export need. A file holds a value in its JSON form, with one addition. A Go program can store
// bytes under the type any, and JSON would turn them into text. In files they are therefore written as {"$bytes":"BASE64"}. To
// avoid a clash, a user's object whose only member is $bytes, $$bytes and so on gets one more dollar sign.
//
// t.part(name) is the type of an object's member, and t.part("") that of a list's elements.

const bytesMember = "$bytes"

// Kind returns the outermost part of the type: a type name such as int, or ref, list, map, object or document.
func (t *Type) Kind() string { return t.kind }

// Optional reports whether a field of this type may be absent.
func (t *Type) Optional() bool { return t.optional }

// Fields returns the names of an object's fields in sorted order.
func (t *Type) Fields() []string { return slices.Sorted(maps.Keys(t.fields)) }

// Field returns the type of an object's field, or nil.
func (t *Type) Field(name string) *Type { return t.fields[name] }

// ParseFileJSON reads one JSON value as strictly as FromJSON does. Numbers become json.Number.
func ParseFileJSON(input []byte) (any, error) {
	// Allow two more levels: one for the row around the value, and one for {"$bytes":…} in it. Import enforces the real limit.
	return parseNested(input, maxNest+2)
}

// FileJSON writes a result of Export, or a part of it, as JSON.
func FileJSON(v any) (json.RawMessage, error) { return write(v) }

// Import encodes a value from a file. v consists of what ParseFileJSON returns, and is modified.
func (t *Type) Import(v any) ([]byte, error) { return t.encode(t.unwrapBytes(v)) }

// Export decodes a stored value for a file. Numbers are int64, uint64 or float64, and bytes are base64 strings.
func (t *Type) Export(stored []byte) (any, error) {
	if t.IsBytes() { // such a value is stored as it is, not as CBOR
		return t.wrapBytes(stored), nil
	}
	var v any
	if err := decoder.Unmarshal(stored, &v); err != nil {
		return nil, message.Errorf(message.Corrupt, "a stored value is corrupt: %v", err)
	}
	return t.wrapBytes(t.show(v)), nil // show converts refs to hexadecimal
}

// soleBytesMember returns the name of an object's only member if that is "bytes" after one or more dollar signs, and t is the
// type any. Otherwise it returns "".
func (t *Type) soleBytesMember(object map[string]any) string {
	if t.kind != "any" || len(object) != 1 {
		return ""
	}
	for name := range object {
		if strings.HasSuffix(name, bytesMember) && strings.TrimLeft(name, "$") == bytesMember[1:] {
			return name
		}
	}
	return ""
}

// wrapBytes converts the bytes in a decoded value to their form in a file. It modifies v.
func (t *Type) wrapBytes(v any) any {
	switch v := v.(type) {
	case []byte:
		text := base64.StdEncoding.EncodeToString(v)
		if t.kind == "any" {
			return map[string]any{bytesMember: text}
		}
		return text
	case []any:
		for i := range v {
			v[i] = t.part("").wrapBytes(v[i])
		}
	case map[string]any:
		for name, x := range v {
			v[name] = t.part(name).wrapBytes(x)
		}
		if name := t.soleBytesMember(v); name != "" {
			return map[string]any{"$" + name: v[name]}
		}
	}
	return v
}

// unwrapBytes is the inverse of wrapBytes for the parts that have the type any. It modifies v.
func (t *Type) unwrapBytes(v any) any {
	switch v := v.(type) {
	case []any:
		for i := range v {
			v[i] = t.part("").unwrapBytes(v[i])
		}
	case map[string]any:
		for name, x := range v {
			switch x.(type) { // a scalar needs no conversion
			case []any, map[string]any:
				v[name] = t.part(name).unwrapBytes(x)
			}
		}
		switch name := t.soleBytesMember(v); name {
		case "": // an ordinary object
		case bytesMember: // bytes, unless the member is not base64, in which case the object stays as it is
			if b, wrong := fitBytes(v[name]); wrong == nil { // fitBytes decodes base64
				return b
			}
		default: // remove the dollar sign that wrapBytes has added
			return map[string]any{name[1:]: v[name]}
		}
	}
	return v
}
