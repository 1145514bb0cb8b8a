package tables

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dmalloc/internal/core/refusal"
	"dmalloc/message"
)

// Type is the schema of a table's values.
type Type struct {
	kind     string           // one of scalarTypes, or list, object, map, ref or document
	optional bool             // a field of this type may be absent
	table    string           // the target of a ref
	elem     *Type            // the element type of a list or map
	fields   map[string]*Type // of an object

	required int // number of fields that are not optional
}

var scalarTypes = []string{"null", "bool", "int", "float", "text", "bytes", "any"}

const (
	maxDepth = 15 // nesting of lists and objects in a type
	maxNest  = 64 // nesting of lists and objects in a value
)

// ParseType parses a type: a scalar type, "ref TABLE", [TYPE], {"NAME":TYPE} or {"*":TYPE}. A ? after a scalar type or a field
// name makes the field optional. A type that is a single word needs no quotes.
//
// The directory calls ParseType, ParseKey and Extends when it applies its log, and every replica must get the same result. So
// what they accept and the texts of their refusals are frozen: neither may change. New rules belong in CheckType, which the
// client calls.
func ParseType(text []byte) (*Type, error) {
	text = bytes.TrimSpace(text)
	if string(bytes.Trim(text, `"`)) == message.TypeDocument { // never a part of another type
		return &Type{kind: message.TypeDocument}, nil
	}
	if len(text) > 0 && !strings.ContainsRune(`[{"`, rune(text[0])) { // a word without quotes
		return parseWord(string(text))
	}

	v, err := decodeJSON(text)
	if e, ok := err.(loggedError); ok { // such an error has a text for users and a frozen one; return the frozen one
		return nil, invalid("%s", e.logged)
	}
	if err != nil { // a syntax error; its text is not frozen, because a type in the log is part of an entry that is valid JSON
		return nil, err
	}
	return parseType(v, maxDepth+1) // the innermost scalar takes a level too
}

// CheckType refuses the JSON of a new type if the directory would store something other than what it says.
func CheckType(text []byte) error {
	if nesting(text) > maxDepth {
		return invalid("the type has lists and objects nested more than %d deep; "+
			"flatten it, or use the type any for its inner parts", maxDepth)
	}
	if _, err := parseJSON(text); err != nil {
		return fmt.Errorf("invalid value type: %w", err)
	}
	t, err := ParseType(text)
	if err != nil {
		return refusal.RewordError(err) // replaces the frozen wording with the one for users
	}

	t.walk(func(t *Type) {
		for name, f := range t.fields {
			// parseType removes only one ?, so the name "a??" becomes "a?". Type.JSON writes that name as it is for a scalar
			// field, and parsing that JSON again would remove the second ? too.
			if strings.HasSuffix(name, "?") && !f.isComposite() {
				err = invalid("the field name %s cannot end in ?, which marks a field as optional; rename the field",
					message.Quote(name))
			}
		}
	})
	return err
}

// nesting returns how many lists and objects enclose the deepest token of a type, up to maxDepth+1.
func nesting(text []byte) (deepest int) {
	d := json.NewDecoder(bytes.NewReader(text))
	for depth := 0; deepest <= maxDepth; {
		t, err := d.Token()
		if err != nil {
			break
		}
		if t == json.Delim(']') || t == json.Delim('}') {
			depth--
			continue
		}
		deepest = max(deepest, depth)
		if _, opens := t.(json.Delim); opens {
			depth++
		}
	}
	return deepest
}

// parseWord parses a scalar type or a ref.
func parseWord(s string) (*Type, error) {
	word, optional := strings.CutSuffix(s, "?")
	if table, isRef := strings.CutPrefix(word, "ref "); isRef && message.IsName(table) {
		return &Type{kind: "ref", table: table, optional: optional}, nil
	}
	if !slices.Contains(scalarTypes, word) {
		return nil, invalid("%s is no type; it is %s, ref TABLE, [TYPE], {\"NAME\":TYPE} or {\"*\":TYPE}",
			message.Quote(s), strings.Join(scalarTypes, ", "))
	}
	return &Type{kind: word, optional: optional}, nil
}

// parseType converts a type from decoded JSON. depth is how many more levels are allowed.
func parseType(v any, depth int) (t *Type, err error) {
	if depth == 0 {
		// The number is one too high, but the text is replicated state. CheckType refuses such a type first.
		return nil, invalid("a type has at most %d lists and objects within each other", maxDepth+1)
	}

	switch v := v.(type) {
	case string:
		return parseWord(v)
	case []any:
		if len(v) != 1 {
			return nil, invalid("the type of a list names one type for all that is in it, such as [\"int\"], not %d", len(v))
		}
		t = &Type{kind: "list"}
		t.elem, err = parseType(v[0], depth-1)
		return t, err
	case map[string]any:
		if elem, ok := v["*"]; ok && len(v) == 1 {
			t = &Type{kind: "map"}
			t.elem, err = parseType(elem, depth-1)
			return t, err
		}

		t = &Type{kind: "object", fields: map[string]*Type{}}
		for _, name := range slices.Sorted(maps.Keys(v)) { // all replicas must refuse the same field
			f, err := parseType(v[name], depth-1)
			if err != nil {
				return nil, err
			}
			name, optional := strings.CutSuffix(name, "?")
			f.optional = f.optional || optional
			if t.fields[name] != nil || name == "*" || name == "" {
				return nil, invalid("the type has a field %s that has no name, is there twice, or is * beside others",
					message.Quote(name))
			}
			t.fields[name] = f
			if !f.optional {
				t.required++
			}
		}
		return t, nil
	}
	return nil, invalid("a type is a text, a list or an object, not %s", mustJSON(v))
}

// JSON returns the canonical JSON of the type.
func (t *Type) JSON() json.RawMessage { return mustJSON(t.plain()) }

// plain returns the type as generic lists, maps and strings.
func (t *Type) plain() any {
	switch t.kind {
	case "list":
		return []any{t.elem.plain()}
	case "map":
		return map[string]any{"*": t.elem.plain()}
	case "object":
		all := map[string]any{}
		for name, f := range t.fields {
			// A scalar type carries the ? itself, as in "text?". A list or an object cannot, so its field's name does.
			if f.optional && f.isComposite() {
				name += "?"
			}
			all[name] = f.plain()
		}
		return all
	}

	s := t.kind
	if t.kind == "ref" {
		s += " " + t.table
	}
	if t.optional {
		s += "?"
	}
	return s
}

// name returns the type as it appears in messages.
func (t *Type) name() string {
	if t.isComposite() {
		return string(t.JSON())
	}
	return strings.Trim(string(t.JSON()), `"`)
}

func (t *Type) isComposite() bool { return t.kind == "list" || t.kind == "map" || t.kind == "object" }

// IsBytes reports whether values are raw bytes, which are stored unencoded.
func (t *Type) IsBytes() bool { return t.kind == "bytes" }

// IsDocument reports whether values are documents, which package document encodes. The table is then a namespace.
func (t *Type) IsDocument() bool { return t.kind == message.TypeDocument }

// Refs returns the tables that values of the type can refer to.
func (t *Type) Refs() []string {
	all := map[string]bool{}
	t.walk(func(t *Type) {
		if t.kind == "ref" {
			all[t.table] = true
		}
	})
	return slices.Sorted(maps.Keys(all))
}

// walk calls f for t and for every type inside it.
func (t *Type) walk(f func(*Type)) {
	f(t)
	if t.elem != nil {
		t.elem.walk(f)
	}
	for _, x := range t.fields {
		x.walk(f)
	}
}

// Extends returns an error unless t accepts every value of old. A newer type may only add optional fields, or make fields
// optional.
func (t *Type) Extends(old *Type) error { return t.extends(old, "") }

// extends is Extends for one part of a type. at is the path to that part, such as ".owner.name", for error messages.
func (t *Type) extends(old *Type, at string) error {
	sameKind := t.kind == old.kind && t.table == old.table
	becameRequired := old.optional && !t.optional
	if !sameKind || becameRequired {
		return invalid("%sit was %s and cannot become %s; "+
			"a newer type may only add fields that may be absent, such as \"note\":\"text?\"", path(at), old.JSON(), t.JSON())
	}
	if t.elem != nil {
		return t.elem.extends(old.elem, at)
	}

	for _, name := range slices.Sorted(maps.Keys(old.fields)) {
		f := t.fields[name]
		if f == nil {
			return invalid("%sthe field %s is missing; a newer type keeps what the older one has", path(at), message.Quote(name))
		}
		if err := f.extends(old.fields[name], at+"."+name); err != nil {
			return err
		}
	}

	for _, name := range slices.Sorted(maps.Keys(t.fields)) {
		if old.fields[name] == nil && !t.fields[name].optional {
			return invalid("%sthe new field %s has to be one that may be absent, such as \"text?\": "+
				"values that are there do not have it", path(at), message.Quote(name))
		}
	}
	return nil
}

// path returns the prefix that locates an error in a type.
func path(at string) string {
	if at == "" {
		return ""
	}
	return strings.TrimPrefix(at, ".") + ": "
}
