package documents

import (
	"slices"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: slices.Concat(documentRoutes(), documentWatchRoutes(), documentToolRoutes(), pagerRoutes()),
		PathParams: map[string]web.PathParam{
			"{id}": {
				Schema: jsonschema.Schema{"type": "string", "minLength": 1, "maxLength": document.MaxID},
				About:  "the document's id, which cannot contain /",
			},
			"{ns}": {
				Schema: jsonschema.Schema{"type": "string", "minLength": 1, "maxLength": message.MaxNameLen},
				About:  "a namespace, as listed by GET /v1/namespaces",
			},
			"{handle}": {Schema: jsonschema.Schema{"type": "string"}, About: "the handle field of the call"},
			"{tool}":   {Schema: jsonschema.Schema{"type": "string", "enum": toolNames()}, About: "the tool to run"},
		},
		TypeNames: map[string]string{
			"documents.namespace":     "Namespace",
			"documents.namespaceList": "NamespaceList",
			"message.Pager":           "PagerConfig",
			"document.Document":       "Document",
			"document.Entry":          "DocumentEntry",
			"document.Change":         "DocumentChange",
			"document.Met":            "DocumentConflict",
			"documents.documentPage":  "DocumentPage",
			"documents.DocumentRow":   "DocumentSummary",
			"documents.Edited":        "DocumentEditResult",
			"documents.createResult":  "CreateDocumentResult",
			"documents.pagerCalls":    "PagerCallList",
			"documents.pagerCall":     "PagerCall",
			"documents.toolResult":    "DocumentToolResult",
		},
		Properties: map[string]jsonschema.Schema{
			"CreateNamespaceRequest.options": jsonschema.Ref("PagerOptions"),
			"Namespace.options":              jsonschema.Ref("PagerOptions"),
			"PagerCallList.options":          jsonschema.Ref("PagerOptions"),
			"PagerCall.kind": {
				"type": "string",
				"enum": []string{"read", "watch", "unwatch", "put", "edit", "delete"},
			},
			"PollPagerRequest.watched":        jsonschema.Array(jsonschema.String),
			"AnswerPagerRequest.document":     jsonschema.Ref("DocumentInput"),
			"PagerConfig.options":             jsonschema.Ref("PagerOptions"),
			"DocumentEdit.changes":            jsonschema.Array(jsonschema.Ref("DocumentChangeInput")),
			"DocumentToolRequest.changes":     jsonschema.Array(jsonschema.Ref("DocumentChangeInput")),
			"DocumentToolRequest.document":    jsonschema.Ref("DocumentInput"),
			"DocumentToolRequest.from":        jsonschema.Ref("DocumentInput"),
			"DocumentToolRequest.to":          jsonschema.Ref("DocumentInput"),
			"DocumentToolRequest.older":       jsonschema.Ref("DocumentInput"),
			"DocumentToolRequest.newer":       jsonschema.Ref("DocumentInput"),
			"DocumentToolResult.changes":      jsonschema.Array(jsonschema.Ref("DocumentChange")),
			"DocumentToolResult.document":     jsonschema.Ref("DocumentDraft"),
			"DocumentToolResult.index":        jsonschema.Ref("DocumentIndex"),
			"WatchDocumentsRequest.documents": jsonschema.Array(jsonschema.Ref("WatchedDocument")),
		},
		Schemas: documentSchemas(),
	}
}
