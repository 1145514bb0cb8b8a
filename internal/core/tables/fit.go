package tables

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// mismatch says why a part of a value does not fit its type. Its path is collected on the way out of the recursion:
// building a path for every element would take quadratic time under a long member name.
type mismatch struct {
	reason string
	path   []string // innermost first
	must   bool     // reason is a predicate, "must be ...", whose subject is the part at path
	named  bool     // path includes a field, and not only list indexes
}

func mismatchf(format string, args ...any) *mismatch {
	return &mismatch{reason: fmt.Sprintf(format, args...)}
}

// wrongType reports that v is not of this type. hint is empty, or says what to do.
func (t *Type) wrongType(v any, hint string) *mismatch {
	want := t.name()
	switch t.kind {
	case "int":
		want = "an integer"
	case "float":
		want = "a number"
	case "text":
		want = "a string"
	case "bool":
		want = "true or false"
	case "list":
		want = "a list of type " + want
	case "map", "object":
		want = "an object of type " + want
	}
	if hint != "" {
		hint = ": " + hint
	}
	return &mismatch{reason: fmt.Sprintf("must be %s, not %s%s", want, abbreviate(v), hint), must: true}
}

// underIndex records that the mismatch is inside element i of a list.
func (m *mismatch) underIndex(i int) *mismatch {
	m.path = append(m.path, strconv.Itoa(i))
	return m
}

// under records that the mismatch is inside the named member of an object.
func (m *mismatch) under(name string) *mismatch {
	m.named = true
	if quoted := message.Quote(name); quoted != `"`+name+`"` || name == "" { // long, or with control characters
		name = quoted
	}
	m.path = append(m.path, name)
	return m
}

// refusal returns the error that the user sees. Its form depends on the path and the reason:
//
//	the value must be an integer, not "x"
//	element 2 must be an integer, not "x"
//	field "tags.2" must be an integer, not "x"
//	owner: unknown field "x"; ...
func (m *mismatch) refusal() error {
	slices.Reverse(m.path)
	path := strings.Join(m.path, ".")
	switch {
	case !m.must && path == "":
		return invalid("%s", m.reason)
	case !m.must:
		return invalid("%s: %s", path, m.reason)
	case path == "":
		return invalid("the value %s", m.reason)
	case !m.named:
		return invalid("element %s %s", path, m.reason)
	case !strings.Contains(path, `"`): // quote the path, unless the method under has already quoted a part of it
		path = `"` + path + `"`
	}
	return invalid("field %s %s", path, m.reason)
}

// abbreviate formats a value for an error message, and shortens it if it is long.
func abbreviate(v any) string {
	const maxLength = 60
	if n, ok := v.(big.Int); ok {
		v = &n
	}
	text, err := write(v)
	if err != nil { // NaN or an infinity
		text = fmt.Append(nil, v)
	}
	if short := fmt.Sprintf("%.*s", maxLength, text); len(short) < len(text) {
		return short + "…"
	}
	return string(text)
}

// fit checks a value from JSON or Go against the type, and returns it in the form that is encoded. It reuses the lists and
// maps of v. depth is how many more levels of them are allowed.
func (t *Type) fit(v any, depth int) (any, *mismatch) {
	// Times, lists and objects have functions of their own. A list or an object that the type does not allow falls through to the
	// error below.
	switch v := v.(type) {
	case time.Time:
		return t.fitTime(v)
	case []any:
		if t.kind == "list" || t.kind == "any" {
			return t.fitList(v, depth)
		}
	case map[string]any:
		if t.kind == "map" || t.kind == "object" || t.kind == "any" {
			return t.fitMembers(v, depth)
		}
	}

	why := "" // a hint for the error message
	switch t.kind {
	case "null":
		if v == nil {
			return nil, nil
		}
		why = "the type null accepts only null; use the type any to accept any value"
	case "bool":
		if _, ok := v.(bool); ok {
			return v, nil
		}
	case "text":
		if _, ok := v.(string); ok {
			return v, nil
		}
	case "int":
		if n, ok := asInt64(v); ok {
			return n, nil
		}
		if _, ok := decimalOf(v); ok { // it is a number, but not an integer of 64 bits
			why = fmt.Sprintf("use an integer from %d to %d in plain digits, or use the type float or text",
				math.MinInt64, math.MaxInt64)
		}
	case "float":
		f, reason, ok := fitFloat(v)
		if ok {
			return f, nil
		}
		why = reason
	case "bytes":
		return fitBytes(v)
	case "ref":
		return t.fitRef(v)
	case "any":
		return fitScalar(v)
	}
	return nil, t.wrongType(v, why)
}

// fitScalar is fit for a value of the type any that is neither a list nor an object.
func fitScalar(v any) (any, *mismatch) {
	switch v.(type) {
	case nil, bool, string, []byte:
		return v, nil
	}
	n, why, ok := fitNumber(v)
	switch {
	case ok:
		return n, nil
	case why == "": // it is not a number at all
		return nil, mismatchf("%T has no equivalent in JSON; convert it to a string or a number", v)
	}
	return nil, mismatchf("%s cannot be stored exactly: %s", abbreviate(v), why)
}

// fitBytes accepts bytes, or a string in base64.
func fitBytes(v any) (any, *mismatch) {
	if b, ok := v.([]byte); ok {
		return b, nil
	}
	s, ok := v.(string)
	b, err := base64.StdEncoding.DecodeString(s)
	if !ok || err != nil {
		return nil, mismatchf("%s is not valid for the type bytes: expected a base64 string, such as %q for hello",
			abbreviate(v), "aGVsbG8=")
	}
	return b, nil
}

// fitRef accepts a content key as bytes or in hexadecimal.
func (t *Type) fitRef(v any) (any, *mismatch) {
	b, _ := v.([]byte)
	var err error
	if s, ok := v.(string); ok {
		b, err = hex.DecodeString(s)
	}
	if err != nil || len(b) != sha256.Size {
		return nil, mismatchf("%s is not a valid reference to table %s: expected a full key of %d hexadecimal digits",
			abbreviate(v), t.table, 2*sha256.Size)
	}
	return b, nil
}

func tooDeep() *mismatch {
	return mismatchf("lists and objects are nested more than %d deep; flatten the value", maxNest)
}

// fitList is fit for a list. It converts the elements in place.
func (t *Type) fitList(list []any, depth int) (any, *mismatch) {
	if depth == 0 {
		return nil, tooDeep()
	}
	elem := t.part("") // the type of the elements
	for i, x := range list {
		var m *mismatch
		list[i], m = elem.fit(x, depth-1)
		if m != nil {
			return nil, m.underIndex(i)
		}
	}
	return list, nil
}

// fitMembers is fit for a JSON object, whose type is object, map or any. It converts the members in place. A null in an optional
// field means that the field is absent.
func (t *Type) fitMembers(all map[string]any, depth int) (any, *mismatch) {
	if depth == 0 {
		return nil, tooDeep()
	}

	// Count the required fields that are present, and search for a missing one only if the count falls short. Otherwise a long
	// list of small objects would take time for every field of a wide type.
	required := 0
	for name, x := range all {
		if t.kind == "object" {
			switch f := t.fields[name]; {
			case f == nil:
				return nil, mismatchf("unknown field %s; the type is %s", message.Quote(name), t.JSON())
			case !f.optional:
				required++
			case x == nil: // an optional field that is null
				delete(all, name)
				continue
			}
		}
		var m *mismatch
		all[name], m = t.part(name).fit(x, depth-1)
		if m != nil {
			return nil, m.under(name)
		}
	}

	if required < t.required {
		for _, name := range slices.Sorted(maps.Keys(t.fields)) {
			if _, there := all[name]; !there && !t.fields[name].optional {
				return nil, mismatchf("the field %s is missing; the type is %s", message.Quote(name), t.JSON())
			}
		}
	}
	return all, nil
}
