package integration_test

import (
	"bufio"
	"io"
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// eventStream reads server-sent events as an EventSource does.
type eventStream struct {
	t     *testing.T
	body  io.Closer
	lines *bufio.Scanner
	id    string
}

func (c watchCluster) stream(t *testing.T, node message.NodeID, query, lastID string) *eventStream {
	t.Helper()
	r := testcluster.Must[*http.Request](t)(http.NewRequestWithContext(c.ctx, "GET", "http://"+c.Nodes[node].Status().HTTP+"/v1/tables/"+query, nil))
	r.Header.Set("Last-Event-ID", lastID)
	a := testcluster.Must[*http.Response](t)(c.HTTPClient().Do(r))
	t.Cleanup(func() { a.Body.Close() })
	if a.StatusCode != http.StatusOK || a.Header.Get("Content-Type") != "text/event-stream" {
		t.Fatalf("%s: %s %v", query, a.Status, a.Header)
	}
	return &eventStream{t: t, body: a.Body, lines: bufio.NewScanner(a.Body), id: lastID}
}

// next returns the kind and the data of the next event that is not about reachability.
func (s *eventStream) next() string {
	s.t.Helper()
	var event string
	for s.lines.Scan() {
		switch name, value, _ := strings.Cut(s.lines.Text(), ": "); {
		case name == "id":
			s.id = value
		case name == "event":
			event = value
		case name == "data":
			event += " " + value
		case s.lines.Text() == "" && event != "" && !strings.HasPrefix(event, "state"):
			return event
		}
	}
	s.t.Fatalf("the stream has ended: %v", s.lines.Err())
	return ""
}

// want checks how the next events begin, and returns the last.
func (s *eventStream) want(events ...string) (got string) {
	s.t.Helper()
	for _, want := range events {
		if got = s.next(); !strings.HasPrefix(got, want) {
			s.t.Fatalf("got the event %s, want %s", got, want)
		}
	}
	return got
}

func (c watchCluster) testStream(t *testing.T) {
	c.table(t, "streamed", "text")
	s := c.stream(t, 1, "streamed?watch=true&key=a%0Aevent:%20x&timeout=2h", "")
	s.want("reset {}", "ready {}")
	c.Do(t, `PUT /v1/tables/streamed/a "other"`, `PUT /v1/tables/streamed/a%0Aevent:%20x?ttl=1h "\n\ndata: x"`)
	if got := s.want(`put {"key":"a\nevent: x","value":"\n\ndata: x","version":`); !strings.Contains(got, `,"ms_left":3`) {
		t.Errorf("no time left in %s", got)
	}
	c.Do(t, "DELETE /v1/tables/streamed/a%0Aevent:%20x")
	s.want(`remove {"key":"a\nevent: x","version":`)
	if w := c.Send(0, "GET /v1/tables/streamed?watch=true&timeout=20ms"); w.Code != http.StatusOK || !strings.HasPrefix(w.Body.String(), "retry: ") {
		t.Errorf("a stream with a timeout: %d %s", w.Code, w.Body)
	}
	if !strings.Contains(c.Do(t, "GET /openapi.json"), "Last-Event-ID to resume at any node") {
		t.Error("the API description lacks the parameter watch")
	}
}

func (c watchCluster) testResume(t *testing.T) {
	c.table(t, "resumed", "int")
	c.Do(t, "PUT /v1/tables/resumed/kept 1", "PUT /v1/tables/resumed/removed 1")
	state := []string{"reset", `put {"key":"kept"`, `put {"key":"removed"`, "ready"}
	// This stream stays open, so the owners keep their buffers however slow the machine is.
	s := c.stream(t, 0, "resumed?watch=true", "")
	if s.want(state[0]); s.id != "0" {
		t.Errorf("a reset leaves the id %q, with which a client would resume without its keys", s.id)
	}
	s.want(state[1:]...)
	c.Do(t, "DELETE /v1/tables/resumed/removed", "PUT /v1/tables/resumed/new 1", "PUT /v1/tables/resumed/new 2")

	again := c.stream(t, 1, "resumed?watch=true", s.id)
	got := again.next() + "\n" + again.next()
	if !strings.Contains(got, `remove {"key":"removed"`) || !strings.Contains(got, `put {"key":"new","value":2`) {
		t.Errorf("the missed changes:\n%s", got)
	}
	again.want("ready")
	again.body.Close()
	c.stream(t, 2, "resumed?watch=true", again.id).want("ready")

	c.stream(t, 2, "resumed?watch=true&prefix=k", again.id).want("reset", state[1], "ready")
	for _, id := range []string{"0", "nonsense", again.id[:8] + "AQECAQ", again.id[:8] + "Af___38C____fw"} { // the last two are too old and too new
		c.stream(t, 2, "resumed?watch=true", id).want("reset", state[1], `put {"key":"new"`, "ready")
	}
}
