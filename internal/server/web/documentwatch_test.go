package web

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/certs"
	"dmalloc/client"
	"dmalloc/message"
)

// stubWatches records the document watches.
type stubWatches struct {
	watchMu sync.Mutex
	watches []*stubWatch
}

// stubWatch delivers the events that a test sends.
type stubWatch struct {
	seen   []client.Seen
	events chan client.DocumentEvent
	news   chan struct{}
	closed chan struct{}
}

func (f *stubWatches) Watch(_ context.Context, seen []client.Seen) (DocumentWatch, error) {
	if slices.ContainsFunc(seen, func(s client.Seen) bool { return !strings.Contains(s.Name, "/") }) {
		return nil, message.Errorf(message.InvalidArgument, "that is no document")
	}
	f.watchMu.Lock()
	defer f.watchMu.Unlock()
	w := &stubWatch{seen: seen, events: make(chan client.DocumentEvent, 100), news: make(chan struct{}, 1), closed: make(chan struct{})}
	f.watches = append(f.watches, w)
	return w, nil
}

func (w *stubWatch) News() <-chan struct{} { return w.news }
func (w *stubWatch) Close()                { close(w.closed) }

func (w *stubWatch) Next() (e client.DocumentEvent, ok bool) {
	select {
	case e = <-w.events:
		return e, true
	default:
		return e, false
	}
}

func (w *stubWatch) send(all ...client.DocumentEvent) {
	for _, e := range all {
		w.events <- e
	}
	w.Wake()
}

func (w *stubWatch) Wake() {
	select {
	case w.news <- struct{}{}:
	default:
	}
}

// last waits for the nth watch and returns it.
func (f *stubWatches) last(t *testing.T, n int) *stubWatch {
	t.Helper()
	for {
		f.watchMu.Lock()
		if len(f.watches) >= n {
			defer f.watchMu.Unlock()
			return f.watches[n-1]
		}
		f.watchMu.Unlock()
		time.Sleep(time.Millisecond)
	}
}

func anEvent(kind string, rev uint64) client.DocumentEvent {
	return client.DocumentEvent{Name: "todo/a", Kind: kind, Rev: rev, Hash: "1", Document: &client.Document{ID: "a"}, Edits: []string{"g1"}}
}

// A document stream sends events with ids from which a browser can resume, and a comment when it is idle.
func TestDocumentStream(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		c := p.dial()
		defer c.Close()
		go func() {
			_, _ = c.Write([]byte("GET /v1/documents/todo/a/watch?hash=9 HTTP/1.1\r\nHost: localhost\r\nLast-Event-ID: 6\r\n\r\n"))
		}()
		a, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil || a.StatusCode != 200 || a.Header.Get("Content-Type") != EventStream || !a.Close {
			t.Fatalf("%+v, %v", a, err)
		}
		w := h.last(t, 1)
		if got := fmt.Sprint(w.seen); got != "[{todo/a 9 6 false}]" {
			t.Errorf("the heap is asked for %s", got)
		}
		w.send(anEvent(client.DocumentWhole, 7), anEvent(client.DocumentGone, 8), client.DocumentEvent{Kind: client.DocumentState, SinceMS: 5})
		lines := bufio.NewReader(a.Body)
		read := func(blocks int) string {
			var all strings.Builder
			for blocks > 0 {
				line, err := lines.ReadString('\n')
				if err != nil {
					t.Fatal(err)
				}
				if all.WriteString(line); line == "\n" {
					blocks--
				}
			}
			return all.String()
		}
		want := "retry: 1000\n\n" +
			"event: document\nid: 7\ndata: " + `{"name":"todo/a","rev":"7","hash":"1","fresh":false,"document":{"_id":"a","_head":null,"_next":null,"_hash":"3904355907","entries":[]},"edits":["g1"]}` + "\n\n" +
			"event: gone\ndata: " + `{"name":"todo/a","rev":"8","edits":["g1"]}` + "\n\n" +
			"event: state\ndata: " + `{"fresh":false,"since_ms":5}` + "\n\n"
		if got := read(4); got != want {
			t.Errorf("the stream has\n%s\nwanted\n%s", got, want)
		}
		begin := time.Now()
		if got := read(1); !strings.HasPrefix(got, ": alive") || time.Since(begin) != keepAlive {
			t.Errorf("%q comes after %v", got, time.Since(begin))
		}
		_ = c.Close()
		synctest.Wait()
		w.send(anEvent(client.DocumentWhole, 9))
		<-w.closed
	})
}

// Streams that skip states take turns, and each gets the latest state. One that keeps up is not delayed. Time is virtual.
func TestDocumentStreamsTakeTurns(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, h *stubHeap, p *pipes) {
		crowd := make([]*stubWatch, min(1000, 4*time.Millisecond/newStreams(1).gap))
		for i := range crowd {
			c := p.dial()
			defer c.Close()
			go func() {
				_, _ = c.Write([]byte("GET /v1/documents/todo/a/watch HTTP/1.1\r\nHost: localhost\r\n\r\n"))
				_, _ = io.Copy(io.Discard, c)
			}()
			crowd[i] = h.last(t, i+1)
		}
		untold := func(events ...client.DocumentEvent) (n int) {
			for _, e := range events {
				for _, w := range crowd {
					w.send(e)
				}
				synctest.Wait()
			}
			for _, w := range crowd {
				n += len(w.events)
			}
			return n
		}
		one, several := anEvent(client.DocumentChanged, 7), anEvent(client.DocumentChanged, 9)
		several.Edits = []string{"g2", "g3"}
		if n := untold(one, one, several); n != 0 {
			t.Errorf("%d streams wait, though they have kept up", n)
		}
		if n := untold(one); n == 0 || n == len(crowd) {
			t.Errorf("%d of %d streams wait for their turns", n, len(crowd))
		}
		time.Sleep(time.Second)
		if n := untold(); n != 0 {
			t.Errorf("%d streams have not had their turns", n)
		}
	})
}

// With sync=true, a missing document is an error.
func TestDocumentStreamSync(t *testing.T) {
	_, h, address := listen(t, nil)
	for i, kind := range []string{client.DocumentGone, client.DocumentWhole} {
		go func() { h.last(t, i+1).send(anEvent(kind, 7)) }()
		ctx, cancel := context.WithCancel(t.Context())
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/v1/documents/todo/a/watch?sync=true", nil)
		a, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		if want := []int{404, 200}[i]; a.StatusCode != want || !h.last(t, i+1).seen[0].Sync {
			t.Errorf("%s: status %d, wanted %d", kind, a.StatusCode, want)
		}
		cancel()
		_ = a.Body.Close()
	}
}

func TestParseSeen(t *testing.T) {
	for _, x := range []struct{ body, want string }{
		{`{"documents":["todo/a",["todo/b","5","812"],["todo/c",null,7],["todo/d"]]}`, "[{todo/a  0 false} {todo/b 5 812 false} {todo/c  7 false} {todo/d  0 false}]"},
		{"\ufeff" + `{"documents":[ "todo/a" ]}` + "\r\n", "[{todo/a  0 false}]"},
		{`{"documents":{"todo/a":1}}`, "must be an array"},
		{`{"documents":[["todo/a","5","x"]]}`, "expected a string of digits"},
		{`{"documents":[7]}`, "invalid document to watch, 7"},
		{`{"documents":[[]]}`, "invalid document to watch, an array"},
		{`{"documents":["a"]}`, "that is no document"},
		{`{"documents":["todo/a"],"documents":[]}`, "duplicate field"},
		{`{}`, "missing"},
	} {
		s, h := newServer(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		done, w := make(chan struct{}), newRecorder()
		go func() {
			defer close(done)
			r, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://localhost/v1/watch", strings.NewReader(x.body))
			s.ServeHTTP(w, r)
		}()
		got := ""
		if strings.HasPrefix(x.want, "[{") {
			got = fmt.Sprint(h.last(t, 1).seen)
			cancel()
		}
		<-done
		cancel()
		if got += w.body.String(); !strings.Contains(got, x.want) {
			t.Errorf("%s: %s, wanted %s", x.body, got, x.want)
		}
	}
}

// recorder is a ResponseWriter to inspect after the handler has returned.
type recorder struct {
	header http.Header
	body   bytes.Buffer
}

func newRecorder() *recorder                    { return &recorder{header: http.Header{}} }
func (r *recorder) Header() http.Header         { return r.header }
func (r *recorder) Write(b []byte) (int, error) { return r.body.Write(b) }
func (r *recorder) WriteHeader(int)             {}
func (r *recorder) Flush()                      {}

// Streams have a bound of their own, and take neither connections nor requests from others. They end with the server.
func TestDocumentStreamLimit(t *testing.T) {
	s, h, address := listen(t, func(c *Config) { c.Limits = Limits{Open: 1, Connections: 2, Streams: 3} })
	var open []net.Conn
	stream := func() string {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		open = append(open, c)
		_, _ = c.Write([]byte("GET /v1/documents/todo/a/watch HTTP/1.1\r\nHost: localhost\r\n\r\n"))
		line, _ := bufio.NewReader(c).ReadString('\n')
		return strings.TrimSpace(line)
	}
	for i := range 3 {
		if got := stream(); !strings.Contains(got, "200") {
			t.Fatalf("stream %d: %s", i, got)
		}
	}
	if got := stream(); !strings.Contains(got, "503") {
		t.Errorf("one stream too many: %s", got)
	}
	for range 3 {
		if got := raw(t, address, "GET /v1/nodes HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"); !strings.Contains(got, "200") {
			t.Errorf("another request: %s", got)
		}
	}
	if n := s.streams.count(); n != 3 {
		t.Errorf("%d streams are open", n)
	}
	_ = s.Close(context.Background())
	for i := range 3 {
		<-h.last(t, i+1).closed
	}
	for _, c := range open {
		_ = c.Close()
	}
}

// Over HTTP/2 one connection has many streams beside other requests, and uploads go on as long as they make progress.
func TestHTTP2(t *testing.T) {
	dir, address := secured(t, func(c *Config) { c.Limits.Connections = 1 })
	with := loaded(t, dir, certs.Client).Client()
	with.NextProtos = protocols
	tr := &http.Transport{TLSClientConfig: with, ForceAttemptHTTP2: true}
	defer tr.CloseIdleConnections()
	hc := &http.Client{Transport: tr}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	for range 20 {
		r, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/v1/documents/todo/a/watch", nil)
		a, err := hc.Do(r)
		if err != nil || a.ProtoMajor != 2 || a.StatusCode != 200 {
			t.Fatalf("%+v, %v", a, err)
		}
		defer a.Body.Close()
	}
	a, err := hc.Post("https://"+address+"/v1/malloc", "application/json", strings.NewReader(`{"size":2000000}`))
	if err != nil || a.StatusCode != 201 {
		t.Fatalf("%+v, %v", a, err)
	}
	b, _ := io.ReadAll(a.Body)
	_ = a.Body.Close()
	_, rest, _ := bytes.Cut(b, []byte(`"address":"`))
	at, _, _ := bytes.Cut(rest, []byte(`"`))
	data := bytes.Repeat([]byte("x"), 2_000_000)
	r, _ := http.NewRequestWithContext(ctx, http.MethodPut, "https://"+address+"/v1/memory/"+string(at), bytes.NewReader(data))
	if a, err = hc.Do(r); err != nil || a.StatusCode != 200 {
		t.Fatalf("%+v, %v", a, err)
	}
	_ = a.Body.Close()
	if a, err = hc.Get("https://" + address + "/v1/memory/" + string(at)); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(a.Body); err != nil || !bytes.Equal(got, data) {
		t.Errorf("%d bytes come back, %v", len(got), err)
	}
	_ = a.Body.Close()
}
