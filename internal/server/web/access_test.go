package web

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"dmalloc/message"
)

// WEB13
func TestEveryRouteHasARole(t *testing.T) {
	for _, rt := range routes() {
		access, listed := rt.Role, rt.Role != 0
		switch {
		case listed != rt.needsToken():
			t.Errorf("%s (%s): a route must state a role if, and only if, it needs a token", rt.label(), rt.Name)
		case access == message.ReadOnly && rt.Method != http.MethodGet && rt.Unkeyed != ChangesNothing:
			t.Errorf("%s may change something, but is open to the role read-only", rt.label())
		}
	}
}

func TestRolesOfTokens(t *testing.T) {
	tokens, err := parseTokens("tokens", []byte("r role:read-only # monitoring\nw\trole:read-write\r\na role:admin\n"))
	if err != nil {
		t.Fatal(err)
	}
	s, _ := newServer(t, func(c *Config) { c.Tokens, c.Debug = tokens, true })
	for i := range s.routes {
		s.routes[i].Handler = HandleRaw(func(c *Call) error { return c.WriteJSON(http.StatusOK, healthCheck{OK: true}) })
	}
	all := append(routes(), Route{Method: "GET", Path: "/debug/pprof/cmdline", Scope: ScopeFull})
	for token, has := range map[string]message.Access{"r": message.ReadOnly, "w": message.ReadWrite, "a": message.Admin} {
		for _, rt := range all {
			w := ask(s, rt.Method, strings.NewReplacer("{", "", "}", "").Replace(rt.Path), "", "Authorization: Bearer "+token)
			refused := w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "this token has the role "+has.String()) &&
				strings.Contains(w.Body.String(), "requires "+rt.access().String())
			if permitted := has >= rt.access(); permitted && w.Code != http.StatusOK || !permitted && !refused {
				t.Errorf("%s: %s: %d %s", has, rt.label(), w.Code, w.Body)
			}
		}
	}
}

// A line that was meant to limit a token never grants full access.
func TestMistakenRoles(t *testing.T) {
	for file, says := range map[string]string{
		"secret\nrole:read-only":                  "tokens:2: the first word looks like a role",
		"secret,role:read-only":                   "looks like a role",
		"role:read-only secret":                   "looks like a role",
		"secret # role:read-only":                 "role is in a comment",
		"secret read-only":                        "such as role:read-only",
		"secret role=read-only":                   "such as role:read-only",
		"secret role:readonly":                    "expected read-only, read-write or admin",
		"secret role: read-only":                  "expected read-only, read-write or admin",
		"secret role:read-only documents:todo":    "either one role or scopes",
		"secret role:read-only role:admin":        "either one role or scopes",
		"secret role:read-only\nsecret":           "tokens:2: this token appears on an earlier line",
		"secret role:admin\nsecret documents:foo": "tokens:2: this token appears on an earlier line",
	} {
		if _, err := parseTokens("tokens", []byte(file)); err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%q: %v", file, err)
		}
	}
	for _, file := range []string{"admin", "admin role:admin", "admin # role: admin, not read-only"} {
		if tokens, err := parseTokens("tokens", []byte(file)); err != nil || !bytes.Equal(tokens[0], digest("admin")) {
			t.Errorf("%q: %q, %v", file, tokens, err)
		}
	}
	if token, err := UnscopedToken(tokenFile(t, "r role:read-only\nw role:read-write\na role:admin\n", 0o600)); token != "a" {
		t.Errorf("the nodes would use the token %q (%v)", token, err)
	}
}
