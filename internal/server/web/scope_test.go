package web

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/server/web/internal/input"
	"dmalloc/message"
)

// Every route has a scope. Only document routes have document scopes, and routes without a token reveal nothing.
func TestScopesOfRoutes(t *testing.T) {
	for _, rt := range routes() {
		about := strings.Contains(rt.Path, "document")
		switch rt.Scope {
		case scopeUnset:
			t.Errorf("%s does not say whose tokens it takes", rt.label())
		case ScopeEdit, ScopeRead:
			if !slices.Contains(rt.segments, "{ns}") || !about || rt.Scope == ScopeRead && rt.Method != http.MethodGet {
				t.Errorf("%s cannot have the scope of a namespace", rt.label())
			}
		case ScopePublic, ScopeShared:
			if rt.Method != http.MethodGet || strings.HasPrefix(rt.Path, "/v1") {
				t.Errorf("%s takes requests without a token", rt.label())
			}
		}
	}
}

// documentRows are routes with each of the scopes.
func documentRows(s *Server) {
	done := HandleRaw(func(c *Call) error { return c.WriteJSON(http.StatusOK, healthCheck{OK: true}) })
	s.routes = append([]Route{
		{Method: "GET", Path: "/v1/documents/{ns}/{id}", Scope: ScopeRead, Handler: done},
		{Method: "PUT", Path: "/v1/documents/{ns}/{id}", Scope: ScopeEdit, Handler: done},
		{Method: "POST", Path: "/v1/some", Scope: ScopeAny, Body: []input.Field{{Name: "ns", Kind: input.Text, Required: true, About: "a namespace"}}, Handler: HandleRaw(func(c *Call) error {
			if err := c.RequireReadScope("todo"); err != nil {
				return err
			}
			return done.serve(c)
		})},
		{Method: "GET", Path: "/script.js", Scope: ScopeShared, Handler: done},
	}, s.routes...)
	for i := range s.routes {
		s.routes[i].segments = strings.Split(s.routes[i].Path, "/")
	}
}

// WEB9: a token with scopes may do what they say, and is told which one is missing.
func TestScopes(t *testing.T) {
	file := "all\nedits documents:todo\nreads\tdocuments:todo:read\nother documents:news,documents:notes:read\n"
	tokens, err := ReadTokens(tokenFile(t, file, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	s, h := newServer(t, func(c *Config) { c.Tokens, c.Debug = tokens, true })
	documentRows(s)
	for _, x := range []struct {
		token, method, path string
		status              int
		says                string
	}{
		{"all", "GET", "/v1/documents/todo/a", 200, ""},
		{"all", "PUT", "/v1/documents/todo/a", 200, ""},
		{"all", "POST", "/v1/some", 200, ""},
		{"all", "GET", "/v1/nodes", 200, ""},
		{"all", "GET", "/debug/pprof/cmdline", 200, ""},
		{"edits", "GET", "/v1/documents/todo/a", 200, ""},
		{"edits", "PUT", "/v1/documents/todo/a", 200, ""},
		{"edits", "POST", "/v1/some", 200, ""},
		{"edits", "GET", "/v1/documents/todos/a", 403, `requires the scope "documents:todos:read"`},
		{"edits", "GET", "/v1/nodes", 403, "GET /v1/nodes requires a token without scopes"},
		{"edits", "POST", "/v1/malloc", 403, "limited to documents:todo,"},
		{"edits", "GET", "/debug/pprof/cmdline", 403, "without scopes"},
		{"edits", "GET", "/nosuch", 404, ""},
		{"edits", "BREW", "/v1/documents/todo/a", 405, ""},
		{"reads", "HEAD", "/v1/documents/todo/a", 200, ""},
		{"reads", "PUT", "/v1/documents/todo/a", 403, `PUT /v1/documents/{ns}/{id} requires the scope "documents:todo"`},
		{"reads", "POST", "/v1/some", 200, ""},
		{"other", "GET", "/v1/documents/todo/a", 403, `requires the scope "documents:todo:read"`},
		{"other", "POST", "/v1/some", 403, `reading "todo" requires the scope "documents:todo:read"`},
		{"other", "PUT", "/v1/documents/news/a", 200, ""},
		{"other", "PUT", "/v1/documents/notes/a", 403, "documents:notes"},
		{"nobody", "GET", "/script.js", 200, ""},
		{"nobody", "GET", "/v1/documents/todo/a", 401, ""},
		{"documents:todo", "GET", "/v1/documents/todo/a", 401, ""},
	} {
		w := ask(s, x.method, x.path, "", "Authorization: Bearer "+x.token)
		if w.Code != x.status || !strings.Contains(w.Body.String(), strings.ReplaceAll(x.says, `"`, `\"`)) {
			t.Errorf("%s: %s %s: %d %s", x.token, x.method, x.path, w.Code, w.Body)
		}
		if code := message.Forbidden.String(); x.status == 403 && !strings.Contains(w.Body.String(), code) {
			t.Errorf("%s %s: %s", x.method, x.path, w.Body)
		}
	}
	for i := range s.routes { // no route admits a token whose scopes do not cover it
		rt := &s.routes[i]
		path := strings.NewReplacer("{ns}", "todo", "{", "", "}", "").Replace(rt.Path)
		for token, may := range map[string][]scope{"edits": {ScopeEdit, ScopeRead, ScopeAny, ScopeShared, ScopePublic}, "reads": {ScopeRead, ScopeAny, ScopeShared, ScopePublic}, "other": {ScopeAny, ScopeShared, ScopePublic}, "": {ScopeShared, ScopePublic}} {
			status := ask(s, rt.Method, path, "{", "Authorization: Bearer "+token).Code // a body that no handler takes
			if refused := status == http.StatusForbidden || status == http.StatusUnauthorized; refused == slices.Contains(may, rt.Scope) && path != "/v1/some" {
				t.Errorf("%s with the token %q: %d", rt.label(), token, status)
			}
		}
	}
	if _, err := New(Config{Heap: h, Tokens: [][]byte{append(digest("one"), "everything"...)}}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("an unknown scope: %v", err)
	}
}
