package web

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// /client.js is one module without dependencies, and small.
func TestClientScript(t *testing.T) {
	s, _ := newServer(t, nil)
	checkModules(t, clientSource, "client", clientModules)
	w := ask(s, "GET", "/client.js", "", "Accept-Encoding: gzip")
	if w.Code != 200 || w.Body.Len() > 8<<10 {
		t.Errorf("%d, %d bytes on their way, over 8 KiB", w.Code, w.Body.Len())
	}
	t.Logf("/client.js is %d bytes on its way", w.Body.Len())
	if plain := ask(s, "GET", "/client.js", "").Body.String(); strings.Count(plain, "export") != 1 || strings.Contains(plain, "import ") || strings.Contains(plain, "/*") {
		t.Errorf("it is not one module with one export:\n%s", plain)
	}
}

// The example runs its own script, and speaks with the nodes of its cluster alone.
func TestListPolicy(t *testing.T) {
	s, _ := newServer(t, nil)
	s.peers.keep(&message.Directory{Nodes: []message.Node{{ID: 2, HTTP: "127.0.0.1:8000"}, {ID: 3, HTTP: "127.0.0.1:8001"}}})
	w := ask(s, "GET", "/list", "")
	policy := w.Header().Get("Content-Security-Policy")
	for _, part := range []string{"default-src 'none'", "script-src 'self' 'sha256-", "connect-src 'self' http://127.0.0.1:8000/v1/ http://127.0.0.1:8001/v1/;", "form-action 'none'", "base-uri 'none'", "frame-ancestors 'none'"} {
		if !strings.Contains(policy, part) {
			t.Errorf("the policy %q lacks %q", policy, part)
		}
	}
	if strings.Count(w.Body.String(), "<script") != 1 {
		t.Error("the policy knows one script")
	}
}

var goodClientRequests = []goodRequest{
	{"client", "GET", "/client.js", "", 200, "…export { open };"},
	{"list", "GET", "/list", "", 200, "<!doctype html>…"},
	{"listStyle", "GET", "/list.css", "", 200, ":root {…"},
	{"listWorker", "GET", "/list-worker.js", "", 200, "…addEventListener(…"},
	{"origins", "GET", "/v1/origins", "", 200, `{"cluster":"","origins":[]}`},
}
