package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dmalloc/client/control"
	"dmalloc/internal/server/observe/metrics"
	"dmalloc/message"
)

// first is the address of the first allocation of a stubHeap.
const first = "0x500000001000"

// newServer is a Server over a heap with one allocation of 100 bytes.
func newServer(t testing.TB, change func(*Config)) (*Server, *stubHeap) {
	t.Helper()
	h := newStubHeap()
	if _, err := h.Malloc(context.Background(), 100); err != nil {
		t.Fatal(err)
	}
	launcher := control.New(control.Config{})
	launcher.SetPipe(func(_ context.Context, m *message.Message) (*message.Message, error) {
		return m.Answer(message.InvalidArgument, "the stub refuses "+m.Op.String()), nil
	})
	cfg := Config{Heap: h, Control: &launcher, Node: 2, Names: []string{"Heap.Example."},
		Graph:   func(_ context.Context, what string) (string, error) { return "graph " + what + " {}\n", nil },
		Metrics: func(s *metrics.Samples) { s.Add("node_says", 1) }}
	if change != nil {
		change(&cfg)
	}
	s, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s, h
}

// ask makes one request without a network. Headers are "Name: value".
func ask(s *Server, method, path, body string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest("GET", "http://127.0.0.1:8000/", strings.NewReader(body))
	r.Method = method // any word, which NewRequest would not take
	raw, query, _ := strings.Cut(path, "?")
	r.URL.Path, r.URL.RawQuery = raw, query
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		if name == "Host" {
			r.Host = value
		} else {
			r.Header.Add(name, value)
		}
	}
	w := httptest.NewRecorder()
	s.ServeHTTP(w, r)
	return w
}

// refusal reads an error's response.
func refusal(t testing.TB, w *httptest.ResponseRecorder) (code, text string) {
	t.Helper()
	var body struct {
		Error struct{ Code, Message string }
	}
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || body.Error.Code == "" || body.Error.Message == "" {
		t.Fatalf("status %d without an error object: %q (%v)", w.Code, w.Body, err)
	}
	return body.Error.Code, body.Error.Message
}

// like compares with a pattern in which … stands for anything.
func like(pattern, s string) bool {
	parts := strings.Split(pattern, "…")
	if len(parts) == 1 {
		return pattern == s
	}
	if !strings.HasPrefix(s, parts[0]) {
		return false
	}
	s = s[len(parts[0]):]
	for _, p := range parts[1 : len(parts)-1] {
		i := strings.Index(s, p)
		if i < 0 {
			return false
		}
		s = s[i+len(p):]
	}
	return strings.HasSuffix(s, parts[len(parts)-1])
}

func TestSameSite(t *testing.T) {
	s, _ := newServer(t, nil)
	for _, row := range []struct {
		headers string
		want    int
	}{
		{"Host: 127.0.0.1:8000", 200},
		{"Host: [::1]:8000", 200},
		{"Host: [::1]", 200},
		{"Host: 10.1.2.3", 200},
		{"Host: localhost:8000", 200},
		{"Host: LOCALHOST.", 200},
		{"Host: heap.example:8000", 200},
		{"Host: evil.example", 403},
		{"Host: evil.example:8000", 403},
		{"Host: localhost.evil.example", 403},
		{"Host: 127.0.0.1.evil.example", 403},
		{"Host: 127.0.0.1:8000|Origin: http://127.0.0.1:8000", 200},
		{"Host: localhost:8000|Origin: http://LOCALHOST:8000", 200},
		{"Host: 127.0.0.1:8000|Origin: http://127.0.0.1:9000", 403},
		{"Host: 127.0.0.1:8000|Origin: http://evil.example", 403},
		{"Host: 127.0.0.1:8000|Origin: null", 403},
		{"Host: 127.0.0.1:8000|Origin: http://127.0.0.1:8000|Origin: http://evil.example", 403},
		{"Host: 127.0.0.1:8000|Origin: %zz", 403},
		{"Host: evil.example|Origin: http://evil.example", 403},
	} {
		for _, path := range []string{"/v1/nodes", "/healthz"} {
			w := ask(s, "GET", path, "", strings.Split(row.headers, "|")...)
			if w.Code != row.want {
				t.Errorf("%s with %s: %d; want %d", path, row.headers, w.Code, row.want)
			}
			if w.Code == 403 {
				if code, _ := refusal(t, w); code != "forbidden" {
					t.Errorf("%s with %s: code %s", path, row.headers, code)
				}
			}
		}
	}
}

func TestErrorsOfTheHeap(t *testing.T) {
	s, h := newServer(t, nil)
	for _, row := range []struct {
		err    error
		status int
		code   string
	}{
		{message.Errorf(message.Unavailable, "company 1 has no majority"), 503, "unavailable"},
		{fmt.Errorf("ask: %w", message.Errorf(message.Timeout, "too late")), 504, "timeout"},
		{context.DeadlineExceeded, 504, "timeout"},
		{context.Canceled, 499, "canceled"},
		{message.Errorf(message.Leased, "leased"), 409, "leased"},
		{errors.New("goroutine 7 [running]"), 500, "internal"},
		{message.Errorf(message.Internal, "goroutine 7 [running]"), 500, "internal"},
	} {
		h.failures["malloc"] = []error{row.err}
		w := ask(s, "POST", "/v1/malloc", `{"size":1}`)
		code, text := refusal(t, w)
		if w.Code != row.status || code != row.code || strings.Contains(text, "goroutine") {
			t.Errorf("%v: %d %s %q; want %d %s", row.err, w.Code, code, text, row.status, row.code)
		}
		if (w.Code == 503) != (w.Header().Get("Retry-After") != "") {
			t.Errorf("%v: Retry-After %q", row.err, w.Header().Get("Retry-After"))
		}
		closes := w.Header().Get("Connection") == "close"
		if want := code == "unavailable" || code == "timeout"; closes != want {
			t.Errorf("%v: the response closes the connection: %v, want %v", row.err, closes, want)
		}
	}
}

// A node whose companies lack owners serves, and says which.
func TestUnderReplicated(t *testing.T) {
	thin := []UnderReplicated{{Company: 0, Missing: 1}, {Company: 3, Missing: 2}}
	s, _ := newServer(t, func(c *Config) { c.UnderReplicated = func() []UnderReplicated { return thin } })
	for range 2 {
		want := `{"ok":true,"node":2,"status":"under_replicated","under_replicated":[{"company":0,"missing":1},{"company":3,"missing":2}]}`
		if len(thin) == 0 {
			want = `{"ok":true,"node":2}`
		}
		if w := ask(s, "GET", "/readyz", ""); w.Code != 200 || strings.TrimSpace(w.Body.String()) != want {
			t.Errorf("%d %s", w.Code, w.Body)
		}
		thin = nil
	}
}

// An unready node and one without a launcher say so.
func TestAbsentParts(t *testing.T) {
	s, _ := newServer(t, func(c *Config) {
		c.Control, c.Graph, c.Metrics = nil, nil, nil
		c.Ready = func() error { return errors.New("company 3 has no leader") }
	})
	for path, want := range map[string]int{"POST /v1/nodes/1/kill": 501, "GET /v1/graph.dot": 501, "GET /metrics": 200, "GET /readyz": 503, "GET /healthz": 200} {
		method, path, _ := strings.Cut(path, " ")
		w := ask(s, method, path, "")
		if w.Code != want {
			t.Errorf("%s: %d; want %d", path, w.Code, want)
		}
		if w.Code == 503 && !strings.Contains(w.Body.String(), "company 3 has no leader") {
			t.Errorf("%s does not say why: %s", path, w.Body)
		}
	}
	if _, err := New(Config{}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("New without a heap: %v", err)
	}
	if _, err := New(Config{Heap: newStubHeap(), Limits: Limits{Open: -1}}); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("New with a negative limit: %v", err)
	}
	if err := s.Serve(); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("Serve without a listener: %v", err)
	}
}

// WEB6: a defect is answered without a stack, counted and reported.
func TestPanicIsAnswered(t *testing.T) {
	var reported string
	s, _ := newServer(t, func(c *Config) {
		c.Graph = func(context.Context, string) (string, error) { panic("secret") }
		c.Report = func(err error, stack []byte) { reported = err.Error() + string(stack) }
	})
	w := ask(s, "GET", "/v1/graph.dot", "")
	code, text := refusal(t, w)
	if w.Code != http.StatusInternalServerError || code != "internal" || strings.Contains(text, "secret") {
		t.Errorf("a panic is answered %d %s %q", w.Code, code, text)
	}
	if !strings.Contains(reported, "secret") || !strings.Contains(reported, "graph") {
		t.Errorf("reported: %.100q", reported)
	}
	if m := ask(s, "GET", "/metrics", "").Body.String(); !strings.Contains(m, "dmalloc_http_panics_total 1") {
		t.Errorf("metrics do not count it:\n%s", m)
	}
	if s.gate.open() != 0 {
		t.Errorf("%d handlers are still inside", s.gate.open())
	}
}

func TestDebugShowsMore(t *testing.T) {
	s, h := newServer(t, func(c *Config) { c.Debug = true })
	if w := ask(s, "GET", "/debug/pprof/cmdline", ""); w.Code != 200 || w.Body.Len() == 0 {
		t.Errorf("profiles: %d", w.Code)
	}
	h.failures["malloc"] = []error{errors.New("the details")}
	if w := ask(s, "POST", "/v1/malloc", `{"size":1}`); !strings.Contains(w.Body.String(), "the details") {
		t.Errorf("an internal error: %s", w.Body)
	}
}
