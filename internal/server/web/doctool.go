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

// toolFields are all that document tools take; each takes some of them.
var toolFields = []field{
	{"document", anything, may, "for hash, index, annotate, replay and synced: a document"}, {"from", anything, may, "for diff: the first document"}, {"to", anything, may, "for diff: the second document"},
	{"changes", anything, may, "for annotate and replay: a list of changes, as returned by diff"}, {"older", anything, may, "for commit: the document before the edit; for rebase: the document received from the cluster"},
	{"newer", anything, may, "for commit and rebase: the edited document"}, {"id", text, may, "for commit, rebase and synced: the id of the edit (changes_id)"},
}

// toolAnswer has what the tool gives.
type toolAnswer struct {
	Hash     string          `json:"hash,omitempty"`
	Index    map[string]int  `json:"index,omitempty"`
	Changes  json.RawMessage `json:"changes,omitempty"`
	Document json.RawMessage `json:"document,omitempty"`
}

func documentToolRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/document-tools/{tool}", name: "documentTool", scope: bearer, unkeyed: changesNothing, about: "hash, compare or transform the documents in the request, without storing anything. The tools are hash, index, diff, annotate, replay, commit, rebase and synced", most: maxWrite,
			body: toolFields, status: http.StatusOK, answer: toolAnswer{}, codes: []message.Code{message.Missing}, handle: (*call).documentTool},
	}
}

func toolNames() (names []string) {
	for _, t := range document.Tools() {
		names = append(names, t.Name)
	}
	return names
}

// documentTool is POST /v1/document-tools/{tool}. It asks nobody else.
func (c *call) documentTool() error {
	tools := document.Tools()
	i := slices.IndexFunc(tools, func(t document.Tool) bool { return t.Name == c.vars[0] })
	if i < 0 {
		return message.Errorf(message.Missing, "unknown document tool %s; valid tools: %s", message.Quote(c.vars[0]), strings.Join(toolNames(), ", "))
	}
	got, release, err := c.members()
	if err != nil {
		return err
	}
	defer release()
	in := map[string]document.Input{}
	for _, name := range tools[i].Takes {
		name, optional := strings.CutSuffix(name, "?")
		if got[name] == nil {
			if optional {
				continue
			}
			return message.Errorf(message.InvalidArgument, "%s requires the fields %s; %q is missing", tools[i].Name, strings.Join(tools[i].Takes, ", "), name)
		}
		in[name] = document.Input{Called: name, Text: got[name]}
		if name == "id" {
			id, err := toolFields[len(toolFields)-1].string(got)
			if err != nil {
				return err
			}
			in[name] = document.Input{Text: id}
		}
	}
	ctx, cancel := c.context()
	defer cancel()
	b, err := tools[i].RunUntil(in, func() string { return strings.ToLower(rand.Text()[:16]) }, ctx.Err)
	if errors.Is(err, context.DeadlineExceeded) {
		return message.Errorf(message.Timeout, "the tool %s did not finish within %v; increase the timeout parameter", tools[i].Name, c.timeout)
	}
	if err != nil {
		return err
	}
	return c.json(http.StatusOK, map[string]json.RawMessage{tools[i].Gives: b})
}
