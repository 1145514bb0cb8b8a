package web

import (
	"cmp"
	"strconv"
	"strings"
)

// People paste the example in an error into their next request, so it has to work. TestHintsWork in cmd/dmalloc sends each.

const sampleAddress = `"0x500000001000"`

// sampleBody returns an object of the fields that a request may send as it is.
func sampleBody(fields []field) string {
	if len(fields) == 0 {
		return "no body, or {}"
	}
	var members []string
	for _, f := range fields {
		value := f.example
		if f.required {
			value = cmp.Or(value, kinds[f.kind].example)
		}
		if value != "" {
			members = append(members, strconv.Quote(f.name)+": "+value)
		}
	}
	return "{" + strings.Join(members, ", ") + "}"
}

// knownFields lists the names of the fields, for an error about an unknown one.
func knownFields(fields []field) string {
	if len(fields) == 0 {
		return "this request has no fields"
	}
	names := make([]string, len(fields))
	for i, f := range fields {
		names[i] = f.name
	}
	return "the fields are " + strings.Join(names, ", ")
}
