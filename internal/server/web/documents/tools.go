package documents

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

const sampleDocument = `{"entries": []}`

// toolFields are the inputs of all document tools. Each tool takes a subset.
var toolFields = []input.Field{
	{Name: "document", Kind: input.Any, Example: sampleDocument, About: "for hash, index, annotate, replay and synced: a document"},
	{Name: "from", Kind: input.Any, Example: sampleDocument, About: "for diff: the first document"},
	{Name: "to", Kind: input.Any, Example: sampleDocument, About: "for diff: the second document"},
	{Name: "changes", Kind: input.Any, Example: "[]", About: "for annotate and replay: a list of changes, as returned by diff"},
	{
		Name:    "older",
		Kind:    input.Any,
		Example: sampleDocument,
		About:   "for commit: the document before the edit; for rebase: the document received from the cluster",
	},
	{Name: "newer", Kind: input.Any, Example: sampleDocument, About: "for commit and rebase: the edited document"},
	{Name: "id", Kind: input.Text, Example: `"edit1"`, About: "for commit, rebase and synced: the id of the edit (changes_id)"},
}

// toolResult describes the outputs of all tools for OpenAPI.
type toolResult struct {
	Hash     string          `json:"hash,omitempty"`
	Index    map[string]int  `json:"index,omitempty"`
	Changes  json.RawMessage `json:"changes,omitempty"`
	Document json.RawMessage `json:"document,omitempty"`
}

func documentToolRoutes() []web.Route {
	return []web.Route{
		{
			Method: "POST",
			Path:   "/v1/document-tools/{tool}",
			Name:   "documentTool",
			About: "hash, compare or transform the documents in the request, without storing anything. " +
				"The tools are hash, index, diff, annotate, replay, commit, rebase and synced",
			Scope:    web.ScopeAny,
			Role:     message.ReadOnly,
			Unkeyed:  web.ChangesNothing,
			MaxBody:  web.MaxEscapedBody,
			Body:     toolFields,
			Status:   http.StatusOK,
			Response: toolResult{},
			Codes:    []message.Code{message.Missing},
			Handler:  web.Handle(decodeTool, runTool),
		},
	}
}

func toolNames() (names []string) {
	for _, t := range document.Tools() {
		names = append(names, t.Name)
	}
	return names
}

type toolRequest struct {
	tool   document.Tool
	inputs map[string]document.Input
}

func decodeTool(d *web.Decoder) toolRequest {
	i := slices.Index(toolNames(), d.Vars[0])
	if i < 0 {
		d.Check(message.Errorf(message.Missing,
			"unknown document tool %s; valid tools: %s", message.Quote(d.Vars[0]), strings.Join(toolNames(), ", ")))
		return toolRequest{}
	}

	in := toolRequest{document.Tools()[i], map[string]document.Input{}}
	for _, name := range in.tool.Takes {
		name, optional := strings.CutSuffix(name, "?") // Takes marks an optional input with a question mark
		switch {
		case d.Has(name) && name == "id": // the only input that is plain text instead of JSON
			in.inputs[name] = document.Input{Text: web.DecodeField(d, name, (*input.Field).Text)}
		case d.Has(name):
			in.inputs[name] = document.Input{Label: name, Text: d.Fields()[name]}
		case !optional:
			d.Invalidf("%s requires the fields %s; %q is missing", in.tool.Name, strings.Join(in.tool.Takes, ", "), name)
		}
	}
	return in
}

// runTool runs a document tool on this node, without contacting the cluster.
func runTool(ctx context.Context, c *web.Call, _ web.Heap, in toolRequest) (map[string]json.RawMessage, error) {
	newID := func() string { return strings.ToLower(rand.Text()[:16]) }
	b, err := in.tool.RunUntil(in.inputs, newID, ctx.Err) // the tool polls ctx.Err, and stops at an error
	if errors.Is(err, context.DeadlineExceeded) {
		err = message.Errorf(message.Timeout, "the tool %s did not finish within %v; increase the timeout parameter", in.tool.Name, c.Timeout)
	}
	return map[string]json.RawMessage{in.tool.Gives: b}, err // Gives names the tool's one output, a field of toolResult
}
