package web

import (
	"maps"
	"slices"

	"dmalloc/message"
)

// explicitSchemas returns the schemas that cannot be derived, because their values have custom encoders or parsers.
func explicitSchemas() map[string]object {
	codes := []string{unauthorized, "not_found", "method_not_allowed", "too_large", "length_required"}
	for _, c := range message.Codes()[1:] {
		codes = append(codes, c.String())
	}
	all := map[string]object{
		"JSONValue":          {"description": "any JSON value"},
		"OpenAPIDescription": mapSchema(schemaRef("JSONValue")),
		"Address":            withDescription(stringSchema, "a heap address in hexadecimal, such as 0x500000001000"),
		"TableValueType":     {"description": `the type of a table's values, such as "int" or {"balance":"int","note":"text?"}`},
		"RegisterTag": objectSchema(object{"ts": unsignedSchema, "op": unsignedSchema,
			"writer": withKeyword(stringSchema, "pattern", "^[0-9a-f]{32}$")}, "ts", "writer", "op"),

		"Error":     objectSchema(object{"error": schemaRef("ErrorDetails")}, "error"),
		"ErrorCode": enumSchema(codes...),
		"ErrorDetails": objectSchema(object{
			"code":    schemaRef("ErrorCode"),
			"message": stringSchema,
			"holder":  withDescription(stringSchema, "who holds the lock that could not be acquired"),
			"ms_left": object{"type": "integer", "description": "when that lock expires, unless it is renewed"},
		}, "code", "message"),
	}
	maps.Copy(all, documentSchemas())
	maps.Copy(all, eventSchemas())
	return all
}

// documentSchemas describes the JSON of package document. A request may omit what the node generates, such as the ids of entries,
// so requests have schemas of their own, with the suffix Input. Every Document is also a valid DocumentInput.
func documentSchemas() map[string]object {
	entry := withKeyword(objectSchema(object{
		"_id":  withDescription(stringSchema, "the entry's id, which is unique in its document"),
		"_sig": withDescription(stringSchema, "a string that changes whenever the entry changes"),
	}), "additionalProperties", schemaRef("JSONValue"))

	input := draftProperties("Input", "DocumentInput")
	input["entries"] = unionSchema(arraySchema(schemaRef("DocumentEntryInput")), mapSchema(schemaRef("DocumentEntryInput")))
	for _, f := range documentFields {
		schema, ok := input[f.name].(object)
		if !ok {
			schema = kinds[f.kind].schema
		}
		input[f.name] = withDescription(schema, f.about)
	}

	required := []string{"_id", "_head", "_next", "_hash", "entries"}
	known := object{"type": []string{"string", "integer", "null"}}
	return map[string]object{
		"Document":            objectSchema(documentProperties(""), required...),
		"DocumentDraft":       objectSchema(draftProperties("", "DocumentDraft"), required...),
		"DocumentInput":       withKeyword(objectSchema(input), "additionalProperties", false),
		"DocumentEntry":       withKeyword(entry, "required", []string{"_id"}),
		"DocumentEntryInput":  entry,
		"DocumentChange":      changeSchema(schemaRef("DocumentEntry")),
		"DocumentChangeInput": changeSchema(schemaRef("DocumentEntryInput")),
		"DocumentLink":        withDescription(nullableSchema(stringSchema), "the id of another document, or null"),
		"DocumentIndex":       withDescription(mapSchema(unsignedSchema), "the position of each entry, by its id"),
		"DocumentConflict": objectSchema(object{"change": schemaRef("DocumentChange"), "entry": schemaRef("DocumentEntry"),
			"link": schemaRef("DocumentLink"), "refused": booleanSchema}, "change"),
		"PagerOptions": mapSchema(schemaRef("JSONValue")),
		"WatchedDocument": withDescription(
			unionSchema(stringSchema, tupleSchema(stringSchema), tupleSchema(stringSchema, known), tupleSchema(stringSchema, known, known)),
			"NAMESPACE/ID, or an array of that name and the hash and rev of your copy"),
	}
}

func documentProperties(suffix string) object {
	link := schemaRef("DocumentLink")
	return object{
		"_id":     stringSchema,
		"_type":   enumSchema("array", "hash"),
		"_head":   link,
		"_next":   link,
		"_prev":   link,
		"_hash":   stringSchema,
		"entries": arraySchema(schemaRef("DocumentEntry" + suffix)),
		"__index": schemaRef("DocumentIndex"),
	}
}

// draftProperties adds what the document tools record in a copy with edits that the cluster has not acknowledged.
func draftProperties(suffix, base string) object {
	properties := documentProperties(suffix)
	properties["__changes"] = arraySchema(schemaRef("DocumentChange" + suffix))
	properties["__changes_id"] = stringSchema
	properties["__base"] = schemaRef(base)
	return properties
}

// changeSchema describes a change to a document. Each form appears with and without its annotation, because generators ignore
// minItems when they make a tuple type.
func changeSchema(entry object) object {
	var forms []object
	for _, items := range [][]object{
		{enumSchema("+"), unsignedSchema, entry},
		{enumSchema("-"), stringSchema},
		{enumSchema("M"), entry},
		{enumSchema(">"), unsignedSchema, stringSchema},
		{enumSchema("HEAD_M", "NEXT_M"), schemaRef("DocumentLink")},
	} {
		forms = append(forms, tupleSchema(items...), tupleSchema(slices.Concat(items, []object{nullableSchema(stringSchema)})...))
	}
	return withDescription(unionSchema(forms...), `insert ["+",at,entry], remove ["-",id], modify ["M",entry], move [">",at,id], `+
		`or set a link ["HEAD_M",id] or ["NEXT_M",id]. An optional last element has the state that the change expects to find`)
}
