package web

import (
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// The machine's host name is accepted, because browsers on other machines use it.
func TestOwnNameIsKnown(t *testing.T) {
	own, err := os.Hostname()
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{}
	for host, want := range map[string]bool{own: true, net.JoinHostPort(own, "8000"): true, own + ".evil.example": false, "evil.example:8000": false} {
		if s.knownHost(host) != want {
			t.Errorf("%s: %v", host, !want)
		}
	}
}

// WEB5: cross-origin requests are refused, except document requests from Config.Origins.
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
		origin       string // that the response allows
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

// A proxy may pass the public host on, with or without its port, or replace it with the node's address.
func TestPublicURLs(t *testing.T) {
	const public, second = "https://proxy.example:8443", "https://n1.example"
	s, _ := newServer(t, func(c *Config) { c.PublicURLs = []string{"https://Proxy.Example:8443/", second} })
	documentRows(s)
	s.peers.keep(&message.Directory{Nodes: []message.Node{{ID: 2, HTTP: "127.0.0.1:8000"}}})
	for _, host := range []string{"proxy.example", "PROXY.example.:8443", "127.0.0.1:8000"} {
		for origin, want := range map[string]int{public: 200, second: 200, "http://proxy.example": 403, "http://proxy.example:8443": 403, "https://proxy.example": 403, "https://evil.example": 403, "null": 403} {
			for _, path := range []string{"/v1/nodes", "/v1/documents/todo/a"} {
				w := ask(s, "GET", path, "", "Host: "+host, "Origin: "+origin)
				readable := w.Header().Get("Access-Control-Allow-Origin") == origin
				if w.Code != want || readable != (want == 200 && path != "/v1/nodes") {
					t.Errorf("%s at %s from %s: %d, %v: %s", path, host, origin, w.Code, w.Header(), w.Body)
				}
			}
		}
		if w := ask(s, "GET", "/v1/origins", "", "Host: "+host); !strings.Contains(w.Body.String(), `"origins":["`+public+`","`+second+`"]`) {
			t.Errorf("a page at %s is told %s", host, w.Body)
		}
	}
	w := ask(s, "GET", "/v1/nodes", "", "Host: proxy.example.evil", "X-Forwarded-Host: proxy.example")
	if w.Code != 403 || !strings.Contains(w.Body.String(), "--public-url") {
		t.Errorf("another host: %d %s", w.Code, w.Body)
	}
}

// A page of an allowed site can send each header that the routes for documents read, and read each one that they return.
func TestCORSHeaders(t *testing.T) {
	const origin = "Origin: https://app.example"
	s, _ := newServer(t, func(c *Config) { c.Origins, c.Tokens = []string{"https://app.example"}, [][]byte{digest("all")} })
	documentRows(s)
	lists := func(list, name string) bool {
		return slices.ContainsFunc(strings.Split(list, ", "), func(x string) bool { return strings.EqualFold(x, name) })
	}
	allowed := ask(s, "OPTIONS", "/v1/documents/todo/a/watch", "", origin, "Access-Control-Request-Method: GET").Header().Get("Access-Control-Allow-Headers")
	for _, name := range []string{"Authorization", "Content-Type", "Content-Digest", "Idempotency-Key", "If-Match", "If-None-Match", "Last-Event-ID", "Receipt"} {
		if !lists(allowed, name) {
			t.Errorf("%s is not among the allowed headers: %s", name, allowed)
		}
	}
	const forBrowsers = "Access-Control-Allow-Origin, Access-Control-Expose-Headers, Cache-Control, Content-Length, Content-Type, Vary, X-Content-Type-Options"
	for _, token := range []string{"all", "wrong"} {
		for _, request := range [][3]string{{"GET", "/v1/documents/todo/a", ""}, {"POST", "/v1/documents/todo", "[]"}} {
			h := ask(s, request[0], request[1], request[2], origin, "Authorization: Bearer "+token).Header()
			for _, name := range append(slices.Collect(maps.Keys(h)), "Receipt", "Retry-After") {
				if !lists(forBrowsers+", "+h.Get("Access-Control-Expose-Headers"), name) {
					t.Errorf("%q: the page cannot read %s", request, name)
				}
			}
		}
	}
	if vary := ask(s, "GET", "/client.js", "", origin).Header().Values("Vary"); !slices.Contains(vary, "Origin") {
		t.Errorf("a cache may give one site's /client.js to another: Vary is %q", vary)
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
	if _, err := ParseOrigin("https://app.example/list"); !strings.HasSuffix(err.Error(), "use https://app.example") {
		t.Error(err)
	}
}
