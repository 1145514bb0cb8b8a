package web

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

const sampleDocument = `{"entries": []}`

// toolFields are all that document tools take; each takes some of them.
var toolFields = []field{
	{name: "document", kind: Any, example: sampleDocument, about: "for hash, index, annotate, replay and synced: a document"},
	{name: "from", kind: Any, example: sampleDocument, about: "for diff: the first document"},
	{name: "to", kind: Any, example: sampleDocument, about: "for diff: the second document"},
	{name: "changes", kind: Any, example: "[]", about: "for annotate and replay: a list of changes, as returned by diff"},
	{name: "older", kind: Any, example: sampleDocument, about: "for commit: the document before the edit; for rebase: the document received from the cluster"},
	{name: "newer", kind: Any, example: sampleDocument, about: "for commit and rebase: the edited document"},
	{name: "id", kind: Text, example: `"edit1"`, about: "for commit, rebase and synced: the id of the edit (changes_id)"},
}

// toolResult has what the tool gives.
type toolResult struct {
	Hash     string          `json:"hash,omitempty"`
	Index    map[string]int  `json:"index,omitempty"`
	Changes  json.RawMessage `json:"changes,omitempty"`
	Document json.RawMessage `json:"document,omitempty"`
}

func documentToolRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/document-tools/{tool}", name: "documentTool", scope: scopeAny, role: message.ReadOnly, unkeyed: changesNothing, about: "hash, compare or transform the documents in the request, without storing anything. The tools are hash, index, diff, annotate, replay, commit, rebase and synced", maxBody: maxEscapedBody,
			body: toolFields, status: http.StatusOK, response: toolResult{}, codes: []message.Code{message.Missing}, handler: handle(decodeTool, runTool)},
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

func decodeTool(d *decoder) toolRequest {
	i := slices.Index(toolNames(), d.vars[0])
	if i < 0 {
		d.check(message.Errorf(message.Missing, "unknown document tool %s; valid tools: %s", message.Quote(d.vars[0]), strings.Join(toolNames(), ", ")))
		return toolRequest{}
	}
	in := toolRequest{document.Tools()[i], map[string]document.Input{}}
	for _, name := range in.tool.Takes {
		switch name, optional := strings.CutSuffix(name, "?"); {
		case d.has(name) && name == "id":
			in.inputs[name] = document.Input{Text: decodeField(d, name, (*field).text)}
		case d.has(name):
			in.inputs[name] = document.Input{Called: name, Text: d.fields()[name]}
		case !optional:
			d.invalidf("%s requires the fields %s; %q is missing", in.tool.Name, strings.Join(in.tool.Takes, ", "), name)
		}
	}
	return in
}

// runTool runs a document tool on this node, without contacting the cluster.
func runTool(ctx context.Context, c *call, _ Heap, in toolRequest) (map[string]json.RawMessage, error) {
	b, err := in.tool.RunUntil(in.inputs, func() string { return strings.ToLower(rand.Text()[:16]) }, ctx.Err)
	if errors.Is(err, context.DeadlineExceeded) {
		err = message.Errorf(message.Timeout, "the tool %s did not finish within %v; increase the timeout parameter", in.tool.Name, c.timeout)
	}
	return map[string]json.RawMessage{in.tool.Gives: b}, err
}
