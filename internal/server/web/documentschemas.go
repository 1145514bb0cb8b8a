package web

import (
	"maps"
	"slices"

	"dmalloc/client"
)

var documentStreamSchema = streamSchema{"DocumentEvent", map[string]any{
	client.DocumentWhole:   "DocumentContentEvent",
	client.DocumentChanged: "DocumentChangesEvent",
	client.DocumentCurrent: "DocumentCurrentEvent",
	client.DocumentGone:    "DocumentGoneEvent",
	client.DocumentFell:    "DocumentRollbackEvent",
	client.DocumentState:   "WatchStateEvent",
}}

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
	all := map[string]object{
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
	maps.Copy(all, eventSchemas())
	return all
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

// eventSchemas describes the JSON of client.DocumentEvent.
func eventSchemas() map[string]object {
	documentEvent := func(properties object, required ...string) object {
		properties["name"], properties["rev"] = withDescription(stringSchema, "NAMESPACE/ID"), decimalSchema
		return objectSchema(properties, append(required, "name", "rev")...)
	}
	edits := withDescription(arraySchema(stringSchema), "the changes_id of recent edits that this version includes")
	fresh := withDescription(booleanSchema, "false if the state may be stale")
	unconfirmed := withDescription(booleanSchema, "present and false until the namespace's custom pager has confirmed the document")
	return map[string]object{
		"DocumentContentEvent": documentEvent(object{"hash": stringSchema, "fresh": fresh, "document": schemaRef("Document"), "edits": edits},
			"hash", "fresh", "document"),
		"DocumentChangesEvent": documentEvent(object{"hash": stringSchema, "fresh": unconfirmed, "from": decimalSchema, "changes": arraySchema(schemaRef("DocumentChange")), "edits": edits},
			"hash", "from", "changes"),
		"DocumentCurrentEvent":  documentEvent(object{"hash": stringSchema}, "hash"),
		"DocumentGoneEvent":     documentEvent(object{"fresh": unconfirmed}),
		"DocumentRollbackEvent": documentEvent(object{"from": decimalSchema}, "from"),
	}
}
