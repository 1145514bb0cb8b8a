//go:build long

package e2e

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Documents over HTTP, with each request going to the next node. A change with an Idempotency-Key is applied once, even if it invalidated
// its own condition. Tokens are limited to their scopes, and pages from an allowed origin can read the replies.
func TestDocumentsHTTP(t *testing.T) {
	t.Parallel()
	tokens := filepath.Join(t.TempDir(), "tokens")
	if err := os.WriteFile(tokens, []byte("all\nlist documents:todo\nread documents:todo:read\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	l := start(t, "-n", "3", "--token-file", tokens, "--allow-origin", "https://app.example")
	nodes := l.do("nodes").Nodes
	const list, milk = "/v1/documents/todo/groceries", `{"entries":[{"_id":"milk","_sig":"1","text":"milk"}]}`
	tag, sent := "", http.Header{} // what the last answer had, and the last request
	for i, x := range []struct {
		token, method, path, body, headers string
		status                             int
		says                               string
	}{
		{"list", "PUT", "/v1/namespaces/todo", "{}", "", 403, "requires a token without scopes"},
		{"all", "PUT", "/v1/namespaces/todo", "{}", "", 200, `"pager":"cluster"`},
		{"read", "PUT", list, milk, "", 403, `\"documents:todo\"`},
		{"list", "PUT", list, milk, "If-None-Match: *|Idempotency-Key: 1", 200, `"rev":`},
		{"list", "PUT", list, milk, "If-None-Match: *|Idempotency-Key: 1", 200, `"repeated":true`},
		{"list", "PUT", list, milk, "If-None-Match: *|Idempotency-Key: 2", 412, "already exists"},
		{"read", "GET", list, "", "Origin: https://app.example", 200, `"text":"milk"`},
		{"read", "GET", list, "", "Origin: https://evil.example", 403, "cross-origin request"},
		{"list", "PUT", list, `{"entries":[{"text":"tea"}]}`, "If-Match: TAG|Idempotency-Key: 3", 200, `"rev":`},
		{"list", "PUT", list, `{"entries":[{"text":"tea"}]}`, "the same", 200, `"repeated":true`},
		{"list", "PUT", list, `{"entries":[{"text":"eggs"}]}`, `If-Match: "1"|Idempotency-Key: 5`, 412, "If-Match"},
		{"list", "PATCH", list, `{"changes":[["+",0,{"text":"eggs"}]],"changes_id":"g1"}`, "", 200, `"hash":`},
		{"list", "PATCH", list, `{"changes":[["+",0,{"text":"eggs"}]],"changes_id":"g1"}`, "", 200, `"repeated":true`},
		{"read", "GET", list, "", "If-None-Match: TAG", 304, ""},
		{"list", "PATCH", list, `{"changes":[["-","milk"]],"changes_id":"g2"}`, "If-Match: TAG", 200, `"hash":`},
		{"list", "PATCH", list, `{"changes":[["-","milk"]],"changes_id":"g2"}`, "the same", 200, `"repeated":true`},
		{"list", "PATCH", list, `{"changes":[["+",0,{"text":"tea"}]]}`, `If-Match: "1"`, 412, "If-Match"},
		{"list", "DELETE", list, "", "If-Match: TAG|Idempotency-Key: 6", 204, ""},
		{"list", "DELETE", list, "", "If-Match: TAG|Idempotency-Key: 6", 204, ""},
		{"list", "DELETE", list, "", "Idempotency-Key: 7", 404, "missing"},
		{"list", "GET", "/v1/documents/todo", "", "", 200, `"documents":[]`},
	} {
		r, err := http.NewRequestWithContext(t.Context(), x.method, "http://"+nodes[i%3].HTTP+x.path, strings.NewReader(x.body))
		if err != nil {
			t.Fatal(err)
		}
		if r.Header.Set("Authorization", "Bearer "+x.token); x.headers == "the same" {
			r.Header = sent
		}
		for h := range strings.SplitSeq(x.headers, "|") {
			if name, value, ok := strings.Cut(h, ": "); ok {
				r.Header.Set(name, strings.ReplaceAll(value, "TAG", tag))
			}
		}
		sent = r.Header.Clone()
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(a.Body)
		_ = a.Body.Close()
		if err != nil || a.StatusCode != x.status || !strings.Contains(string(body), x.says) {
			t.Errorf("%d: %s %s with %s: %d %s %v", i, x.method, x.path, x.headers, a.StatusCode, body, err)
		}
		if now := a.Header.Get("ETag"); now != "" {
			tag = now
		}
	}
}
