package web

import (
	"bufio"
	"net/http"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// /client.js is one module without dependencies.
func TestClientScript(t *testing.T) {
	s, _ := newServer(t, nil)
	w := ask(s, "GET", "/client.js", "")
	if plain := w.Body.String(); w.Code != 200 || strings.Count(plain, "export") != 1 || strings.Contains(plain, "import ") {
		t.Errorf("status %d; want 200 and one module with one export:\n%s", w.Code, plain)
	}
}

// Pages may have cached a client.js that takes U+2028 and U+2029 for line ends, so events must escape them.
func TestEventsEscapeLineSeparators(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		c := p.dial()
		defer c.Close()
		go func() { _, _ = c.Write([]byte("GET /v1/documents/todo/a/watch HTTP/1.1\r\nHost: localhost\r\n\r\n")) }()
		a, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatal(err)
		}
		e := anEvent(client.DocumentWhole, 7)
		e.Document.Entries = []document.Entry{{ID: "\u2029", Sig: "s", Body: []byte("{\"\u2028\":\"\\\\\u2028\"}")}}
		h.last(t, 1).send(e)
		lines := bufio.NewScanner(a.Body)
		for lines.Scan() && !strings.HasPrefix(lines.Text(), "data:") {
		}
		if want := `{"_id":"\u2029","_sig":"s","\u2028":"\\\u2028"}`; !strings.Contains(lines.Text(), want) {
			t.Errorf("the event %q lacks %s", lines.Text(), want)
		}
	})
}

// The example may run only its own script, and connect only to the nodes of its cluster.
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
