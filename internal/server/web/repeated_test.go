package web

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestTokenFileEntriesThatDisagree(t *testing.T) {
	grants := []string{"", "role:read-only", "role:read-write", "documents:a", "documents:a:read", "documents:b"}
	for _, a := range grants {
		for _, b := range grants {
			file := "secret " + a + "\nsecret " + b
			if _, err := parseTokens("tokens", []byte(file)); (err == nil) != (a == b) {
				t.Errorf("%q: got %v, want a refusal only if the lines differ", file, err)
			}

			// On one line, scopes add up, and a role must stand alone.
			line := "secret " + a + " " + b
			mixesRole := a != "" && b != "" && (isRole(a) || isRole(b))
			if _, err := parseTokens("tokens", []byte(line)); (err != nil) != mixesRole {
				t.Errorf("%q: got %v, want a refusal: %v", line, err, mixesRole)
			}
		}
	}
}

func TestRequestEntriesThatDisagree(t *testing.T) {
	s, _ := newServer(t, nil)
	refused := func(r *http.Request, what string) {
		t.Helper()
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != http.StatusBadRequest {
			t.Errorf("%s: got %d %s, want status 400", what, w.Code, w.Body)
		}
	}
	malloc := func(query, body string) *http.Request {
		return httptest.NewRequest("POST", "http://localhost/v1/malloc"+query, strings.NewReader(body))
	}

	for first := range 2 {
		second := 1 - first
		timeouts := [2]string{"timeout=1s", "timeout=2s"}
		refused(malloc("?"+timeouts[first]+"&"+timeouts[second], `{"size":1}`), "a repeated parameter")
		sizes := [2]string{`"size":1`, `"s\u0069ze":2`}
		refused(malloc("", "{"+sizes[first]+","+sizes[second]+"}"), "a repeated field")

		for name, values := range map[string][2]string{
			"Idempotency-Key":        {"a", "b"},
			"Heap-Generation":        {"current", "7"},
			"Receipt":                {"true", "false"},
			"Pager-Call":             {"a", "b"},
			"Last-Event-Id":          {"1", "2"},
			"Content-Range":          {"", "bytes 0-1/8"},
			"X-Http-Method-Override": {"POST", "DELETE"},
		} {
			r := malloc("", `{"size":1}`)
			r.Header[name] = []string{values[first], values[second]}
			refused(r, name+": "+strings.Join(r.Header[name], " and "))
		}
	}
}
