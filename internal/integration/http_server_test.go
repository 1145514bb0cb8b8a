package integration_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// httpLostCompany is like shellLostCompany.
type httpLostCompany struct{ web.Client }

func (h httpLostCompany) Recover(ctx context.Context, company message.CompanyID, yes bool) (client.Recovery, error) {
	return shellLostCompany{shellSteady(h.Client)}.Recover(ctx, company, yes)
}

// httpServer is an HTTP server on a client of a cluster. Unlike the server of a node, it has a launcher, and survives any node.
type httpServer struct {
	*shellLauncher
	server *web.Server
}

// httpFirst is the address of the 100 bytes that newHTTPServer allocates.
const httpFirst = shellFirst

func newHTTPServer(t *testing.T, l *shellLauncher, heap web.Heap, node message.NodeID) *httpServer {
	t.Helper()
	l.do("m 100")
	s := testcluster.Must[*web.Server](t)(web.New(web.Config{Node: node, Heap: heap, Control: l, Graph: l.conn.Graph,
		Metrics: func(s *metrics.Samples) { s.Add("node_says", 1) }}))
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return &httpServer{l, s}
}

// httpTest runs a test on a cluster with one node, which has the table t and the namespace todo.
func httpTest(t *testing.T, test func(*testing.T, *httpServer)) {
	t.Helper()
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		s := newHTTPServer(t, l, web.Client{Heap: l.conn.Heap}, 0)
		l.do("ns add todo; kv table t text any")
		test(t, s)
	})
}

// ask makes one request. Each header is written as "Name: value".
func (s *httpServer) ask(method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, "http://127.0.0.1:8000/", strings.NewReader(body))
	r.URL.Path, r.URL.RawQuery, _ = strings.Cut(path, "?")
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	w := httptest.NewRecorder()
	s.server.ServeHTTP(w, r)
	return w
}

// get decodes the answer to a GET.
func (s *httpServer) get(path string, into any) {
	s.T.Helper()
	if w := s.ask("GET", path, ""); w.Code != http.StatusOK || json.Unmarshal(w.Body.Bytes(), into) != nil {
		s.T.Fatalf("GET %s: %d %.300s", path, w.Code, w.Body)
	}
}

// httpRefusal decodes an error response.
func httpRefusal(t testing.TB, w *httptest.ResponseRecorder) (code, text string) {
	t.Helper()
	var body struct {
		Error struct{ Code, Message string }
	}
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || body.Error.Code == "" || body.Error.Message == "" {
		t.Fatalf("status %d without an error object: %q (%v)", w.Code, w.Body, err)
	}
	return body.Error.Code, body.Error.Message
}

// httpBadRequest is a request that is refused, and a part of the error's message.
type httpBadRequest struct {
	method, path, body string
	status             int
	code, says         string
}

func (s *httpServer) refuses(rows []httpBadRequest) {
	s.T.Helper()
	for _, row := range rows {
		w := s.ask(row.method, row.path, row.body)
		if w.Code != row.status {
			s.T.Errorf("%s %s %.40q: %d %.300s; want %d", row.method, row.path, row.body, w.Code, w.Body, row.status)
		} else if code, text := httpRefusal(s.T, w); code != row.code || !strings.Contains(text, row.says) {
			s.T.Errorf("%s %s %.40q: %s %q; want %s …%s…", row.method, row.path, row.body, code, text, row.code, row.says)
		}
		if (w.Code == http.StatusMethodNotAllowed) != (w.Header().Get("Allow") != "") {
			s.T.Errorf("%s %s: %d with Allow %q", row.method, row.path, w.Code, w.Header().Get("Allow"))
		}
	}
}
