package web

import (
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"dmalloc/message"
)

// A browser on another machine names this one by its host name, and that is no stranger's.
func TestOwnNameIsKnown(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{names: map[string]bool{}}
	for host, want := range map[string]bool{own: true, net.JoinHostPort(own, "8000"): true, own + ".evil.example": false, "evil.example:8000": false} {
		if s.knownHost(host) != want {
			t.Errorf("%s: %v", host, !want)
		}
	}
}

// WEB5: pages of other sites get nothing, but for documents those that Config.Origins names.
func TestOrigins(t *testing.T) {
	const app = "https://app.example"
	s, _ := newServer(t, func(c *Config) {
		c.Origins = []string{"https://App.Example:443/", "http://localhost:5173"}
		c.Tokens = [][]byte{digest("all")}
	})
	documentRows(s)
	s.peers.keep(&message.Directory{Nodes: []message.Node{{ID: 2, HTTP: "127.0.0.1:8000"}, {ID: 3, HTTP: "127.0.0.1:8001"}}})
	closed, _ := newServer(t, nil)
	documentRows(closed)
	wants := "Access-Control-Request-Method: "
	for _, x := range []struct {
		s            *Server
		method, path string
		headers      []string
		status       int
		origin       string // that the answer allows
	}{
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: " + app, "Authorization: Bearer all"}, 200, app},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: http://localhost:5173", "Authorization: Bearer all"}, 200, "http://localhost:5173"},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: " + app}, 401, app},
		{s, "GET", "/script.js", []string{"Origin: " + app}, 200, app},
		{s, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: " + app, wants + "PUT"}, 204, app},
		{s, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: " + app, wants + "BREW"}, 403, ""},
		{s, "OPTIONS", "/v1/malloc", []string{"Origin: " + app, wants + "POST"}, 403, ""},
		{s, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: " + app}, 403, ""},
		{s, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: https://evil.example", wants + "GET"}, 403, ""},
		{s, "GET", "/v1/nodes", []string{"Origin: " + app, "Authorization: Bearer all"}, 403, ""},
		{s, "GET", "/", []string{"Origin: " + app}, 403, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: https://app.example.evil", "Authorization: Bearer all"}, 403, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: http://app.example", "Authorization: Bearer all"}, 403, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: null", "Authorization: Bearer all"}, 403, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: " + app, "Host: evil.example", "Authorization: Bearer all"}, 403, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: http://127.0.0.1:8000", "Authorization: Bearer all"}, 200, ""},
		{s, "GET", "/v1/documents/todo/a", []string{"Origin: http://127.0.0.1:8001", "Authorization: Bearer all"}, 200, "http://127.0.0.1:8001"},
		{s, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: http://127.0.0.1:8001", wants + "PUT"}, 204, "http://127.0.0.1:8001"},
		{s, "GET", "/v1/nodes", []string{"Origin: http://127.0.0.1:8001", "Authorization: Bearer all"}, 403, ""},
		{closed, "GET", "/v1/documents/todo/a", []string{"Origin: " + app}, 403, ""},
		{closed, "OPTIONS", "/v1/documents/todo/a", []string{"Origin: " + app, wants + "GET"}, 403, ""},
		{closed, "OPTIONS", "/v1/documents/todo/a", nil, 405, ""},
	} {
		w := ask(x.s, x.method, x.path, "", x.headers...)
		if got := w.Header().Get("Access-Control-Allow-Origin"); w.Code != x.status || got != x.origin {
			t.Errorf("%s %s with %q: %d, allows %q: %s", x.method, x.path, x.headers, w.Code, got, w.Body)
		}
		if x.status == http.StatusNoContent && w.Header().Get("Access-Control-Allow-Methods") != "PUT" {
			t.Errorf("%s %s: %v", x.method, x.path, w.Header())
		}
		if varies := w.Header().Get("Vary") == "Origin"; x.origin != "" && !varies {
			t.Errorf("%s %s with %q does not say that its answer depends on the origin", x.method, x.path, x.headers)
		}
	}
}

func TestParseOrigin(t *testing.T) {
	for given, want := range map[string]string{
		"https://app.example": "https://app.example", "HTTPS://App.Example:443/": "https://app.example", "http://127.0.0.1:80": "http://127.0.0.1",
		"http://localhost:5173": "http://localhost:5173", "http://[::1]:3000": "http://[::1]:3000", "https://bücher.example": "https://xn--bcher-kva.example",
		"*": "", "null": "", "": "", "app.example": "", "https://*.example": "", "https://": "", "file:///x": "", "https://app.example/list": "", "https://a@app.example": "", "https://app.example?x": "",
	} {
		got, err := ParseOrigin(given)
		if got != want || (want == "") != (message.CodeOf(err) == message.InvalidArgument) {
			t.Errorf("%q: %q, %v", given, got, err)
		}
	}
	if _, err := ParseOrigin("https://app.example/list"); !strings.HasSuffix(err.Error(), "write https://app.example") {
		t.Error(err)
	}
}
