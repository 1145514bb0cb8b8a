package input

import (
	"cmp"
	"strconv"
	"strings"
)

// SampleAddress is the address in examples.
const SampleAddress = `"0x500000001000"`

// SampleBody returns an example of a body with the fields. People paste it from an error into their next request, so it has to work.
// TestHintsWork in internal/e2e sends each one.
func SampleBody(fields []Field) string {
	if len(fields) == 0 {
		return "no body, or {}"
	}
	var members []string
	for _, f := range fields {
		value := f.Example
		if f.Required {
			value = cmp.Or(value, Kinds[f.Kind].example)
		}
		if value != "" {
			members = append(members, strconv.Quote(f.Name)+": "+value)
		}
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// knownFields lists the names of the fields, for an error about an unknown one.
func knownFields(fields []Field) string {
	if len(fields) == 0 {
		return "this request has no fields"
	}
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.Name
	}
	return "the fields are " + strings.Join(names, ", ")
}
