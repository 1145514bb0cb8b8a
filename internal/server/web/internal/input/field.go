package input

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// kind is the type of a field.
type kind int

const (
	Count        kind = iota // an unsigned 64-bit JSON integer
	Word                     // a Count, or a string with one in decimal or in hexadecimal with 0x
	Delta                    // a Word that may be negative; it wraps around
	Integer                  // a signed 64-bit JSON integer, or a string with one in decimal
	Revision                 // a Word, or a string with GENERATION:NUMBER
	Bool                     // true or false
	Text                     // a string
	Base64                   // a string with bytes in base64
	NodeIDs                  // an array of distinct node ids
	JobAddresses             // an array of what message.ParseJobAddress reads
	Any                      // any JSON value
	Address                  // a heap address or an allocation name
	Duration                 // a string such as "10s"
	Nested                   // an object, which Field.Of describes
	Steps                    // an array of such objects in a transaction
	Batch                    // an array of such objects in a batch
)

// Kinds has the schema of each kind, its name in errors, and an example.
var Kinds = [...]struct {
	Schema        jsonschema.Schema
	name, example string
}{
	Count: {jsonschema.Schema{"type": "integer", "minimum": 0}, "an integer from 0 to 18446744073709551615", "100"},
	Word: {
		jsonschema.Schema{"type": []string{"integer", "string"}, "minimum": 0, "pattern": "^([0-9]+|0[xX][0-9a-fA-F]+)$"},
		"an integer from 0 to 18446744073709551615",
		"100",
	},
	Delta: {
		jsonschema.Schema{"type": []string{"integer", "string"}, "pattern": "^(-?[0-9]+|0[xX][0-9a-fA-F]+)$"},
		"an integer from -9223372036854775808 to 18446744073709551615",
		"100",
	},
	Integer: {
		jsonschema.Schema{"type": []string{"integer", "string"}, "pattern": "^-?[0-9]+$"},
		"an integer from -9223372036854775808 to 9223372036854775807",
		"100",
	},
	Revision: {
		jsonschema.Schema{"type": []string{"integer", "string"}, "minimum": 0, "pattern": "^([0-9]+(:[0-9]+)?|0[xX][0-9a-fA-F]+)$"},
		`a version, such as 812 or "1:17"`,
		"100",
	},
	Bool:   {jsonschema.Schema{"type": "boolean"}, "true or false", "true"},
	Text:   {jsonschema.Schema{"type": "string"}, "a string", `"text"`},
	Base64: {jsonschema.Schema{"type": "string", "contentEncoding": "base64"}, "a base64 string", `"Ynl0ZXM="`},
	NodeIDs: {
		jsonschema.Schema{
			"type":        "array",
			"items":       jsonschema.Schema{"type": "integer", "minimum": 0},
			"minItems":    1,
			"uniqueItems": true,
		},
		"an array of node ids",
		"[0, 1, 2]",
	},
	JobAddresses: {
		jsonschema.Schema{
			"type":     "array",
			"items":    jsonschema.Schema{"type": []string{"integer", "string"}},
			"maxItems": message.MaxJobAddresses,
		},
		"an array of up to " + strconv.Itoa(message.MaxJobAddresses) + " addresses",
		`[1, "heap:0x500000001000"]`,
	},
	Any:      {jsonschema.Schema{}, "any JSON value", "null"},
	Address:  {jsonschema.Schema{"type": []string{"integer", "string"}}, "an address or a name", `"0x500000001000"`},
	Duration: {jsonschema.Schema{"type": "string"}, `a duration with a unit, such as "10s" or "500ms"`, `"10s"`},
	Nested:   {jsonschema.Schema{"type": "object"}, "an object", "{}"},
	Steps: {
		jsonschema.Schema{"type": "array", "maxItems": MaxSteps},
		"an array of up to " + strconv.Itoa(MaxSteps) + " objects",
		"[{}]",
	},
	Batch: {
		jsonschema.Schema{"type": "array", "maxItems": MaxBatchElements},
		"an array of up to " + strconv.Itoa(MaxBatchElements) + " objects",
		"[{}]",
	},
}

// Field is one member of a request's JSON object.
type Field struct {
	Name     string
	Kind     kind
	Required bool
	About    string
	// Example is the field's JSON in the sample bodies that errors show. A required field defaults to the example of its kind. An
	// optional one is left out by default, because many exclude each other.
	Example string
	Of      *Object // the nested object, or each element of an array of objects
}

// Object describes an object that is nested in a request.
type Object struct {
	Name   string // of its schema
	Fields []Field
}

// Members maps the names in a JSON object to their raw values. The methods of Field that take Members require that the field is
// present.
type Members map[string]json.RawMessage

// ParseMembers parses a JSON object of the given fields. Unlike encoding/json, it is case-sensitive and refuses duplicates. The
// members are slices of b.
func ParseMembers(b []byte, fields []Field) (Members, error) {
	if err := CheckJSON(b, fields); err != nil {
		return nil, err
	}
	b = bytes.TrimLeft(b, spaces)
	if b[0] != '{' {
		return nil, message.Errorf(message.InvalidArgument, "the body is not a JSON object; send %s", SampleBody(fields))
	}
	members := make(Members, len(fields))
	if err := Scan(b).Object(fields, members); err != nil {
		return nil, err
	}
	return members, nil
}

// Object consumes the next value, which must be a JSON object of the given fields. It stores the object's members in members,
// which must be empty.
func (v Scanner) Object(fields []Field, members Members) error {
	if v.in.PeekKind() != '{' {
		return message.Errorf(message.InvalidArgument, "%s is not a JSON object; send %s", Describe(v.Next()), SampleBody(fields))
	}

	var seen uint64 // a bit for each index in fields, so an object can have at most 64
	v.bracket()
	for v.More() {
		name := Unquote(v.Next())
		i := 0
		for i < len(fields) && fields[i].Name != string(name) {
			i++
		}
		if i == len(fields) {
			return message.Errorf(message.InvalidArgument,
				"unknown field %s: %s; send %s", message.Quote(string(name)), knownFields(fields), SampleBody(fields))
		}
		if seen&(1<<i) != 0 {
			return message.Errorf(message.InvalidArgument, "duplicate field %s; send %s", message.Quote(string(name)), SampleBody(fields))
		}
		seen |= 1 << i
		members[fields[i].Name] = v.Next()
	}
	v.bracket()

	for i := range fields {
		if fields[i].Required && seen&(1<<i) == 0 {
			return message.Errorf(message.InvalidArgument, "%q is missing; send %s", fields[i].Name, SampleBody(fields))
		}
	}
	return nil
}

// Uint returns the value of a Count, Word, Delta, Integer or Revision.
func (f *Field) Uint(members Members) (uint64, error) {
	v := members[f.Name]
	s := string(v)
	if v[0] == '"' && f.Kind != Count {
		s = string(Unquote(v))
	}
	n, ok := f.number(s)
	if !ok {
		return 0, f.TypeError(v)
	}
	return n, nil
}

// number parses s in the notations that the field's kind allows. It returns a negative number in two's complement.
func (f *Field) number(s string) (uint64, bool) {
	signed := f.Kind == Integer || (f.Kind == Delta && strings.HasPrefix(s, "-"))
	if signed {
		n, err := strconv.ParseInt(s, 10, 64)
		return uint64(n), err == nil
	}

	if f.Kind == Revision {
		s = PlainVersion(s)
	}
	base := 10
	hasHexPrefix := len(s) > 2 && (s[:2] == "0x" || s[:2] == "0X")
	if hasHexPrefix && f.Kind != Count {
		s, base = s[2:], 16
	}
	n, err := strconv.ParseUint(s, base, 64)
	return n, err == nil
}

// Text returns the value of a string field. It decodes in place, so call it only once.
func (f *Field) Text(members Members) ([]byte, error) {
	v := members[f.Name]
	if v[0] != '"' {
		return nil, f.TypeError(v)
	}
	return Unquote(v), nil
}

// Address returns an Address field as text, from a number or a string. Call it only once.
func (f *Field) Address(members Members) (string, error) {
	v := members[f.Name]
	if v[0] == '"' {
		return string(Unquote(v)), nil
	}
	if _, err := message.ParseNumber(string(v)); err != nil {
		return "", f.TypeError(v)
	}
	return string(v), nil
}

// Bytes returns the value of a Base64 field. Call it only once.
func (f *Field) Bytes(members Members) ([]byte, error) {
	s, err := f.Text(members)
	if err != nil {
		return nil, err
	}
	out := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	n, err := base64.StdEncoding.Strict().Decode(out, s)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "%q is not valid padded base64: %v", f.Name, err)
	}
	return out[:n], nil
}

// Nodes returns the value of a NodeIDs field.
func (f *Field) Nodes(members Members) ([]message.NodeID, error) {
	all, ok := Elements(members[f.Name], message.MaxNodes)
	if !ok {
		return nil, f.TypeError(members[f.Name])
	}

	var out []message.NodeID
	for _, e := range all {
		n, err := strconv.ParseUint(string(e), 10, 64)
		if err != nil {
			return nil, message.Errorf(message.InvalidArgument, "invalid node id %s in %q; GET /v1/nodes lists the nodes", Describe(e), f.Name)
		}
		id := message.NodeID(min(n, message.MaxNodes)) // the cap keeps a huge number from wrapping around to a valid id
		switch {
		case id == message.MaxNodes:
			return nil, message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n)
		case slices.Contains(out, id):
			return nil, message.Errorf(message.InvalidArgument, "node %d appears twice in %q", n, f.Name)
		}
		out = append(out, id)
	}
	if len(out) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "%q is empty; specify at least one node", f.Name)
	}
	return out, nil
}

// Addresses returns the value of a JobAddresses field. named resolves allocation names.
func (f *Field) Addresses(members Members, named func(string) (message.Addr, error)) ([]message.JobAddress, error) {
	all, ok := Elements(members[f.Name], message.MaxJobAddresses)
	if !ok && members[f.Name][0] == '[' {
		return nil, message.Errorf(message.InvalidArgument,
			"%q is too long: it must be %s; split the input across several runs of the job", f.Name, Kinds[f.Kind].name)
	}
	if !ok {
		return nil, f.TypeError(members[f.Name])
	}

	out := make([]message.JobAddress, len(all))
	for i, e := range all {
		s := string(e)
		if e[0] == '"' {
			s = string(Unquote(e))
		}
		// Replace the name of an allocation by its address. The prefix heap: distinguishes an address from a register number.
		name := strings.TrimPrefix(s, "heap:")
		if e[0] == '"' && message.IsName(name) {
			a, err := named(name)
			if err != nil {
				return nil, err
			}
			s = "heap:" + a.String()
		}
		var err error
		if out[i], err = message.ParseJobAddress(s); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// Objects returns the members of each element of a Steps field.
func (f *Field) Objects(members Members) ([]Members, error) {
	all, ok := Elements(members[f.Name], MaxSteps)
	if !ok && members[f.Name][0] == '[' {
		return nil, message.Errorf(message.InvalidArgument,
			"%q exceeds the limit of %d elements; nothing was changed; split the transaction", f.Name, MaxSteps)
	}
	if !ok {
		return nil, f.TypeError(members[f.Name])
	}

	out := make([]Members, len(all))
	for i, e := range all {
		var err error
		if out[i], err = f.Object(e); err != nil {
			return nil, fmt.Errorf("%s[%d]: %w", f.Name, i, err)
		}
	}
	return out, nil
}

// Object parses a Nested field, or one element of a Steps field.
func (f *Field) Object(v []byte) (Members, error) {
	members := Members{}
	return members, Scan(v).Object(f.Of.Fields, members)
}

// TypeError returns the error for a value of the wrong type.
func (f *Field) TypeError(v []byte) error {
	return message.Errorf(message.InvalidArgument, "%q must be %s, not %s", f.Name, Kinds[f.Kind].name, Describe(v))
}

// Describe formats a JSON value for an error message.
func Describe(v []byte) string {
	switch v[0] {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '"':
		return message.Quote(string(Unquote(v)))
	}
	if len(v) > 80 {
		return string(v[:80]) + "…"
	}
	return string(v)
}

// Duration returns the value of a duration field, which must be from minimum to maximum.
func (f *Field) Duration(members Members, minimum, maximum time.Duration) (time.Duration, error) {
	v := members[f.Name]
	var s string
	_ = json.Unmarshal(v, &s) // other values leave it empty
	d, err := message.ParseDuration(s)
	if err != nil {
		return 0, f.TypeError(v)
	}
	if d < minimum || d > maximum {
		return 0, message.Errorf(message.InvalidArgument, "%q must be from %v to %v, not %s", f.Name, minimum, maximum, Describe(v))
	}
	return d, nil
}

// Bool returns the value of a Boolean field.
func (f *Field) Bool(members Members) (bool, error) {
	v := members[f.Name]
	if string(v) != "true" && string(v) != "false" {
		return false, f.TypeError(v)
	}
	return v[0] == 't', nil
}

// MaxBatchElements is the maximum length of a Batch.
const MaxBatchElements = 10_000

// MaxSteps limits the conditions of a transaction, and separately its changes.
const MaxSteps = message.MaxTxItems
