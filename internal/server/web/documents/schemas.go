package documents

import (
	"maps"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
)

var documentStreamSchema = web.StreamSchema{Name: "DocumentEvent", Payloads: map[string]any{
	client.DocumentWhole:      "DocumentContentEvent",
	client.DocumentChanged:    "DocumentChangesEvent",
	client.DocumentCurrent:    "DocumentCurrentEvent",
	client.DocumentGone:       "DocumentGoneEvent",
	client.DocumentRolledBack: "DocumentRollbackEvent",
	client.DocumentState:      "WatchStateEvent",
}}

// documentSchemas describes the JSON of package document. A request may omit what the node generates, such as the ids of entries,
// so requests have schemas of their own, with the suffix Input. Every Document is also a valid DocumentInput.
func documentSchemas() map[string]jsonschema.Schema {
	// An entry has two reserved members, and any number of others.
	entry := jsonschema.WithKeyword(jsonschema.Object(jsonschema.Schema{
		"_id":  jsonschema.WithDescription(jsonschema.String, "the entry's id, which is unique in its document"),
		"_sig": jsonschema.WithDescription(jsonschema.String, "a string that changes whenever the entry changes"),
	}), "additionalProperties", jsonschema.Ref("JSONValue"))

	// These are the properties of DocumentInput, with the descriptions from documentFields.
	properties := draftProperties("Input", "DocumentInput")
	entryInput := jsonschema.Ref("DocumentEntryInput")
	properties["entries"] = jsonschema.Union(jsonschema.Array(entryInput), jsonschema.Map(entryInput))
	for _, f := range documentFields {
		schema, ok := properties[f.Name].(jsonschema.Schema)
		if !ok {
			schema = input.Kinds[f.Kind].Schema
		}
		properties[f.Name] = jsonschema.WithDescription(schema, f.About)
	}

	// required lists the members of every document in a response. watched is an element of the list of documents to watch.
	required := []string{"_id", "_head", "_next", "_hash", "entries"}
	hashOrRev := jsonschema.Schema{"type": []string{"string", "integer", "null"}}
	watched := jsonschema.Union(
		jsonschema.String,
		jsonschema.Tuple(jsonschema.String),
		jsonschema.Tuple(jsonschema.String, hashOrRev),
		jsonschema.Tuple(jsonschema.String, hashOrRev, hashOrRev),
	)
	all := map[string]jsonschema.Schema{
		"Document":            jsonschema.Object(documentProperties(""), required...),
		"DocumentDraft":       jsonschema.Object(draftProperties("", "DocumentDraft"), required...),
		"DocumentInput":       jsonschema.WithKeyword(jsonschema.Object(properties), "additionalProperties", false),
		"DocumentEntry":       jsonschema.WithKeyword(entry, "required", []string{"_id"}),
		"DocumentEntryInput":  entry,
		"DocumentChange":      changeSchema(jsonschema.Ref("DocumentEntry")),
		"DocumentChangeInput": changeSchema(jsonschema.Ref("DocumentEntryInput")),
		"DocumentLink":        jsonschema.WithDescription(jsonschema.Nullable(jsonschema.String), "the id of another document, or null"),
		"DocumentIndex":       jsonschema.WithDescription(jsonschema.Map(jsonschema.Unsigned), "the position of each entry, by its id"),
		"DocumentConflict": jsonschema.Object(jsonschema.Schema{
			"change":  jsonschema.Ref("DocumentChange"),
			"entry":   jsonschema.Ref("DocumentEntry"),
			"link":    jsonschema.Ref("DocumentLink"),
			"refused": jsonschema.Boolean,
		}, "change"),
		"PagerOptions":    jsonschema.Map(jsonschema.Ref("JSONValue")),
		"WatchedDocument": jsonschema.WithDescription(watched, "NAMESPACE/ID, or an array of that name and the hash and rev of your copy"),
	}
	maps.Copy(all, eventSchemas())
	return all
}

// documentProperties describes the members of a document. suffix is "Input" for a request, and "" for a response.
func documentProperties(suffix string) jsonschema.Schema {
	link := jsonschema.Ref("DocumentLink")
	return jsonschema.Schema{
		"_id":     jsonschema.String,
		"_type":   jsonschema.Enum("array", "hash"),
		"_head":   link,
		"_next":   link,
		"_prev":   link,
		"_hash":   jsonschema.String,
		"entries": jsonschema.Array(jsonschema.Ref("DocumentEntry" + suffix)),
		"__index": jsonschema.Ref("DocumentIndex"),
	}
}

// draftProperties describes the members of a draft, which is a copy of a document with edits that the cluster has not
// acknowledged. The document tools record those edits in additional members. base is the schema name of the document before the
// edits.
func draftProperties(suffix, base string) jsonschema.Schema {
	properties := documentProperties(suffix)
	properties["__changes"] = jsonschema.Array(jsonschema.Ref("DocumentChange" + suffix))
	properties["__changes_id"] = jsonschema.String
	properties["__base"] = jsonschema.Ref(base)
	return properties
}

// changeSchema describes a change to a document. A change may end with an annotation, the state that it expects to find. Each
// form is listed once with and once without it, because code generators ignore minItems when they make a tuple type.
func changeSchema(entry jsonschema.Schema) jsonschema.Schema {
	var forms []jsonschema.Schema
	for _, items := range [][]jsonschema.Schema{
		{jsonschema.Enum("+"), jsonschema.Unsigned, entry},
		{jsonschema.Enum("-"), jsonschema.String},
		{jsonschema.Enum("M"), entry},
		{jsonschema.Enum(">"), jsonschema.Unsigned, jsonschema.String},
		{jsonschema.Enum("HEAD_M", "NEXT_M"), jsonschema.Ref("DocumentLink")},
	} {
		annotated := slices.Concat(items, []jsonschema.Schema{jsonschema.Nullable(jsonschema.String)})
		forms = append(forms, jsonschema.Tuple(items...), jsonschema.Tuple(annotated...))
	}
	return jsonschema.WithDescription(jsonschema.Union(forms...), `insert ["+",at,entry], remove ["-",id], modify ["M",entry], move [">",at,id], `+
		`or set a link ["HEAD_M",id] or ["NEXT_M",id]. An optional last element has the state that the change expects to find`)
}

// eventSchemas describes the JSON of client.DocumentEvent.
func eventSchemas() map[string]jsonschema.Schema {
	documentEvent := func(properties jsonschema.Schema, required ...string) jsonschema.Schema {
		properties["name"] = jsonschema.WithDescription(jsonschema.String, "NAMESPACE/ID")
		properties["rev"] = jsonschema.Decimal
		return jsonschema.Object(properties, append(required, "name", "rev")...)
	}

	edits := jsonschema.WithDescription(jsonschema.Array(jsonschema.String), "the changes_id of recent edits that this version includes")
	fresh := jsonschema.WithDescription(jsonschema.Boolean, "false if the state may be stale")
	unconfirmed := jsonschema.WithDescription(jsonschema.Boolean,
		"present and false until the namespace's custom pager has confirmed the document")

	return map[string]jsonschema.Schema{
		"DocumentContentEvent": documentEvent(jsonschema.Schema{
			"hash":     jsonschema.String,
			"fresh":    fresh,
			"document": jsonschema.Ref("Document"),
			"edits":    edits,
		}, "hash", "fresh", "document"),
		"DocumentChangesEvent": documentEvent(jsonschema.Schema{
			"hash":    jsonschema.String,
			"fresh":   unconfirmed,
			"from":    jsonschema.Decimal,
			"changes": jsonschema.Array(jsonschema.Ref("DocumentChange")),
			"edits":   edits,
		}, "hash", "from", "changes"),
		"DocumentCurrentEvent":  documentEvent(jsonschema.Schema{"hash": jsonschema.String}, "hash"),
		"DocumentGoneEvent":     documentEvent(jsonschema.Schema{"fresh": unconfirmed}),
		"DocumentRollbackEvent": documentEvent(jsonschema.Schema{"from": jsonschema.Decimal}, "from"),
	}
}
