package web

import (
	"cmp"
	"strconv"
	"strings"
)

// People paste the example in an error into their next request, so it has to work. TestHintsWork in cmd/dmalloc sends each.

const (
	sampleAddress  = `"0x500000001000"`
	sampleDocument = `{"entries": []}`
)

// requiredSamples has values for the required fields that the example of their kind does not suit.
var requiredSamples = map[string]string{
	"address": sampleAddress, "node": "0", "mode": `"r"`, "every_ms": "3600000", "keep": "24", "fault": `"slow 0 1 50ms"`, "job": `"sum"`,
	"addresses": `[1]`, "keys": `"text"`, "type": `"any"`, "table": `"accounts"`, "key": `"alice"`, "value": `{"balance": 100}`,
	"documents": `["todo/groceries"]`, "token": `"100"`,
	"mallocs": `[{"size": 100}]`, "frees": `[{"address": ` + sampleAddress + `}]`, "writes": `[{"address": ` + sampleAddress + `, "value": "text"}]`,
	"reads": `[{"address": ` + sampleAddress + `, "size": 100}]`, "puts": `[{"key": "alice", "value": {"balance": 100}}]`, "gets": `[{"key": "alice"}]`,
}

// optionalSamples has the optional fields that examples show. The others are left out, because many exclude each other.
var optionalSamples = map[string]string{
	"address": sampleAddress, "value": `"text"`, "note": `"before the upgrade"`, "for": `"5s"`, "pager": `"cluster"`,
	"do": `[{"malloc": {"size": 100}}]`, "malloc": `{"size": 100}`,
	"document": sampleDocument, "from": sampleDocument, "to": sampleDocument, "older": sampleDocument, "newer": sampleDocument, "changes": "[]", "id": `"edit1"`,
}

// sampleBody returns an object of the fields that a request may send as it is.
func sampleBody(fields []field) string {
	if len(fields) == 0 {
		return "no body, or {}"
	}
	var members []string
	for _, f := range fields {
		value := optionalSamples[f.name]
		if f == pagerDocument { // the sample would replace the client's write with an empty document
			continue
		}
		if f.must {
			value = cmp.Or(requiredSamples[f.name], kinds[f.kind].example)
		}
		if value != "" && (f.kind != text || value[0] == '"') { // "to" is a document in one route and a path in another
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
