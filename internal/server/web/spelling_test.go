package web

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"dmalloc/message"
)

// A retry may reach a node of format 9, or follow an attempt there. The first spelling must therefore keep that release's client ID.
func TestUpgradedClusterKeepsItsClientIDs(t *testing.T) {
	const (
		changes  = `[{"add":{"delta":1,"address":4096}}]`
		document = `[{"b":1,"a":2}]`
		noHeader = `"" ""`
	)
	for _, c := range []struct {
		method, path, body string
		arguments          []any
	}{
		{"POST", "/v1/transactions", `{"do":` + changes + `}`, []any{sha256.Sum256(nil), sha256.Sum256([]byte(changes))}},
		{"PUT", "/v1/documents/todo/a", document, []any{document, noHeader}},
		{"PUT", "/v1/tables/t", `{"keys":"text","type":{"b":"int","a":"int"}}`, []any{"text", `{"b":"int","a":"int"}`}},
		{"PUT", "/v1/namespaces/n", `{"pager":"cluster"}`, []any{"cluster", ""}},
	} {
		sum := sha256.New()
		for _, part := range append([]any{"k", c.method, c.path}, c.arguments...) {
			fmt.Fprintf(sum, "%q\n", fmt.Sprint(part))
		}
		want := message.ClientID(sum.Sum(nil))

		s, h := newServer(t, func(cfg *Config) { cfg.FirstFormat = 9 })
		ask(s, c.method, c.path, c.body, "Idempotency-Key: k")
		if !slices.Contains(h.ids, want) {
			t.Errorf("%s %s has the client IDs %v, want %v", c.method, c.path, h.ids, want)
		}
	}
}
