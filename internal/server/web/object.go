package web

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/message"
)

// kind is what a field of a request's JSON object holds.
type kind int

const (
	Count        kind = iota // a whole JSON number from 0 on, of 64 bits
	Word                     // the same, or a string with it in decimal or in hexadecimal with 0x
	Delta                    // a word that may be negative; it wraps around
	Revision                 // a word, or a string with GENERATION:NUMBER
	Bool                     // true or false
	Text                     // a string
	Base64                   // a string with bytes in base64
	NodeIDs                  // an array of counts, none twice
	JobAddresses             // an array of what message.ParseJobAddress reads
	Any                      // any JSON value
	Address                  // an address in the heap, or a word for one
	Duration                 // a string such as "10s"
	Nested                   // an object of fields of its own
	Steps                    // an array of such objects
	Batch                    // the same, as the elements of a batch
)

// kinds says of each how it is described, what an error calls it, and an example.
var kinds = [...]struct {
	schema        object
	name, example string
}{
	Count:        {object{"type": "integer", "minimum": 0}, "an integer from 0 to 18446744073709551615", "100"},
	Word:         {object{"type": []string{"integer", "string"}, "minimum": 0, "pattern": "^([0-9]+|0[xX][0-9a-fA-F]+)$"}, "an integer from 0 to 18446744073709551615", "100"},
	Delta:        {object{"type": []string{"integer", "string"}, "pattern": "^(-?[0-9]+|0[xX][0-9a-fA-F]+)$"}, "an integer from -9223372036854775808 to 18446744073709551615", "100"},
	Revision:     {object{"type": []string{"integer", "string"}, "minimum": 0, "pattern": "^([0-9]+(:[0-9]+)?|0[xX][0-9a-fA-F]+)$"}, `a version, such as 812 or "1:17"`, "100"},
	Bool:         {object{"type": "boolean"}, "true or false", "true"},
	Text:         {object{"type": "string"}, "a string", `"text"`},
	Base64:       {object{"type": "string", "contentEncoding": "base64"}, "a base64 string", `"Ynl0ZXM="`},
	NodeIDs:      {object{"type": "array", "items": object{"type": "integer", "minimum": 0}, "minItems": 1, "uniqueItems": true}, "an array of node ids", "[0, 1, 2]"},
	JobAddresses: {object{"type": "array", "items": object{"type": []string{"integer", "string"}}, "maxItems": message.MaxJobAddresses}, "an array of up to " + strconv.Itoa(message.MaxJobAddresses) + " addresses", `[1, "heap:0x500000001000"]`},
	Any:          {object{}, "any JSON value", "null"},
	Address:      {object{"type": []string{"integer", "string"}}, "an address or a name", `"0x500000001000"`},
	Duration:     {object{"type": "string"}, `a duration with a unit, such as "10s" or "500ms"`, `"10s"`},
	Nested:       {object{"type": "object"}, "an object", "{}"},
	Steps:        {object{"type": "array", "maxItems": maxSteps}, "an array of up to " + strconv.Itoa(maxSteps) + " objects", "[{}]"},
	Batch:        {object{"type": "array", "maxItems": maxBatchElements}, "an array of up to " + strconv.Itoa(maxBatchElements) + " objects", "[{}]"},
}

// field is one member of a request's JSON object.
type field struct {
	name     string
	kind     kind
	required bool
	about    string
	// example is the field's JSON in the sample bodies that errors show. A required field defaults to the example of its kind. An
	// optional one is left out by default, because many exclude each other.
	example string
	of      *fieldSet // the nested object, or each element of an array of objects
}

// fieldSet describes an object that is nested in a request.
type fieldSet struct {
	name   string // of its schema
	fields []field
}

// members are the values of an object by name, each the bytes that it has in the body.
type members map[string]json.RawMessage

// parseMembers reads a JSON object of the given fields. Unlike encoding/json it compares names by letter and
// refuses what stands there twice. The members are parts of b.
func parseMembers(b []byte, fields []field) (members, error) {
	if err := checkJSON(b, fields); err != nil {
		return nil, err
	}
	b = bytes.TrimLeft(b, spaces)
	if b[0] != '{' {
		return nil, message.Errorf(message.InvalidArgument, "the body is not a JSON object; send %s", sampleBody(fields))
	}
	got := make(members, len(fields))
	if err := (&scanner{b}).object(fields, got); err != nil {
		return nil, err
	}
	return got, nil
}

// object takes the value that follows, which must be an object of the given fields, and adds its members to the empty map got.
func (v *scanner) object(fields []field, got members) error {
	if v.rest[0] != '{' {
		return message.Errorf(message.InvalidArgument, "%s is not a JSON object; send %s", describe(v.next()), sampleBody(fields))
	}
	var seen uint64 // by index in fields
	for v.rest = v.rest[1:]; v.skip(); {
		name, i := unquote(v.next()), 0
		for i < len(fields) && fields[i].name != string(name) {
			i++
		}
		if i == len(fields) {
			return message.Errorf(message.InvalidArgument, "unknown field %s: %s; send %s", message.Quote(string(name)), knownFields(fields), sampleBody(fields))
		}
		if seen&(1<<i) != 0 {
			return message.Errorf(message.InvalidArgument, "duplicate field %s; send %s", message.Quote(string(name)), sampleBody(fields))
		}
		seen |= 1 << i
		v.skip()
		got[fields[i].name] = v.next()
	}
	v.rest = v.rest[1:]
	for i := range fields {
		if fields[i].required && seen&(1<<i) == 0 {
			return message.Errorf(message.InvalidArgument, "%q is missing; send %s", fields[i].name, sampleBody(fields))
		}
	}
	return nil
}

// uint is the value of a count, a word, a delta or a revision.
func (f *field) uint(got members) (uint64, error) {
	v := got[f.name]
	s := string(v)
	if v[0] == '"' && f.kind != Count {
		s = string(unquote(slices.Clone(v)))
	}
	n, ok := f.number(s)
	if !ok {
		return 0, f.typeError(v)
	}
	return n, nil
}

func (f *field) number(s string) (uint64, bool) {
	if f.kind == Delta && strings.HasPrefix(s, "-") {
		n, err := strconv.ParseInt(s, 10, 64)
		return uint64(n), err == nil
	}
	if f.kind == Revision {
		s = plainVersion(s)
	}
	base := 10
	if f.kind != Count && len(s) > 2 && (s[:2] == "0x" || s[:2] == "0X") {
		s, base = s[2:], 16
	}
	n, err := strconv.ParseUint(s, base, 64)
	return n, err == nil
}

// text is the value of a text, decoded in its place. It is asked for once.
func (f *field) text(got members) ([]byte, error) {
	v := got[f.name]
	if v[0] != '"' {
		return nil, f.typeError(v)
	}
	return unquote(v), nil
}

// address is the value of a spot as text: a number, or the content of a string. It is asked for once.
func (f *field) address(got members) (string, error) {
	v := got[f.name]
	if v[0] == '"' {
		return string(unquote(v)), nil
	}
	if _, err := message.ParseNumber(string(v)); err != nil {
		return "", f.typeError(v)
	}
	return string(v), nil
}

// bytes is the value of a coded field. It is asked for once.
func (f *field) bytes(got members) ([]byte, error) {
	s, err := f.text(got)
	if err != nil {
		return nil, err
	}
	out := make([]byte, base64.StdEncoding.DecodedLen(len(s)))
	n, err := base64.StdEncoding.Strict().Decode(out, s)
	if err != nil {
		return nil, message.Errorf(message.InvalidArgument, "%q is not valid padded base64: %v", f.name, err)
	}
	return out[:n], nil
}

// nodes is the value of NodeIDs.
func (f *field) nodes(got members) ([]message.NodeID, error) {
	all, ok := elements(got[f.name], message.MaxNodes)
	if !ok {
		return nil, f.typeError(got[f.name])
	}
	var out []message.NodeID
	for _, e := range all {
		n, err := strconv.ParseUint(string(e), 10, 64)
		if err != nil {
			return nil, message.Errorf(message.InvalidArgument, "invalid node id %s in %q; GET /v1/nodes lists the nodes", describe(e), f.name)
		}
		id := message.NodeID(min(n, message.MaxNodes))
		switch {
		case id == message.MaxNodes:
			return nil, message.Errorf(message.NoSuchNode, "node %d does not exist; GET /v1/nodes lists the nodes", n)
		case slices.Contains(out, id):
			return nil, message.Errorf(message.InvalidArgument, "node %d appears twice in %q", n, f.name)
		}
		out = append(out, id)
	}
	if len(out) == 0 {
		return nil, message.Errorf(message.InvalidArgument, "%q is empty; specify at least one node", f.name)
	}
	return out, nil
}

// addresses is the value of addresses. named resolves the names of allocations among them.
func (f *field) addresses(got members, named func(string) (message.Addr, error)) ([]message.JobAddress, error) {
	all, ok := elements(got[f.name], message.MaxJobAddresses)
	if !ok && got[f.name][0] == '[' {
		return nil, message.Errorf(message.InvalidArgument, "%q is too long: it must be %s; split the input across several runs of the job", f.name, kinds[f.kind].name)
	}
	if !ok {
		return nil, f.typeError(got[f.name])
	}
	out := make([]message.JobAddress, len(all))
	for i, e := range all {
		s := string(e)
		if e[0] == '"' {
			s = string(unquote(e))
		}
		if name := strings.TrimPrefix(s, "heap:"); e[0] == '"' && message.IsName(name) {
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

// objects is the value of several: the members of each.
func (f *field) objects(got members) ([]members, error) {
	all, ok := elements(got[f.name], maxSteps)
	if !ok && got[f.name][0] == '[' {
		return nil, message.Errorf(message.InvalidArgument, "%q exceeds the limit of %d elements; nothing was changed; split the transaction", f.name, maxSteps)
	}
	if !ok {
		return nil, f.typeError(got[f.name])
	}
	out := make([]members, len(all))
	for i, e := range all {
		var err error
		if out[i], err = f.object(e); err != nil {
			return nil, fmt.Errorf("%s[%d]: %w", f.name, i, err)
		}
	}
	return out, nil
}

// object reads the members of an inner, or of one of several.
func (f *field) object(v []byte) (members, error) {
	got := members{}
	return got, (&scanner{v}).object(f.of.fields, got)
}

// typeError says what a field must be and what stands there.
func (f *field) typeError(v []byte) error {
	return message.Errorf(message.InvalidArgument, "%q must be %s, not %s", f.name, kinds[f.kind].name, describe(v))
}

// describe is a JSON value as an error shows it.
func describe(v []byte) string {
	switch v[0] {
	case '{':
		return "an object"
	case '[':
		return "an array"
	case '"':
		return message.Quote(string(unquote(slices.Clone(v))))
	}
	if len(v) > 80 {
		return string(v[:80]) + "…"
	}
	return string(v)
}

// duration returns the value of a duration field, which must be from least to most.
func (f *field) duration(got members, least, most time.Duration) (time.Duration, error) {
	v := got[f.name]
	var s string
	_ = json.Unmarshal(v, &s) // other values leave it empty
	d, err := message.ParseDuration(s)
	if err != nil {
		return 0, f.typeError(v)
	}
	if d < least || d > most {
		return 0, message.Errorf(message.InvalidArgument, "%q must be from %v to %v, not %s", f.name, least, most, describe(v))
	}
	return d, nil
}

// bool returns the value of a Boolean field.
func (f *field) bool(got members) (bool, error) {
	v := got[f.name]
	if string(v) != "true" && string(v) != "false" {
		return false, f.typeError(v)
	}
	return v[0] == 't', nil
}
