package integration_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// scene is one namespace with a custom pager, and a client.
type scene struct {
	*testing.T
	cluster *testcluster.Cluster
	ctx     context.Context
	heap    *client.Heap
	ns      string

	mu    sync.Mutex
	calls []*client.PagerCall
}

func newScene(t *testing.T, c *testcluster.Cluster, ns string) *scene {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	s := &scene{T: t, cluster: c, ctx: ctx, heap: c.Dial(0).Heap, ns: ns}
	s.setPager("custom", "")
	return s
}

func (s *scene) setPager(kind, options string) {
	s.Helper()
	_, err := s.heap.MakeNamespace(s.ctx, s.ns, message.Pager{Kind: kind, Options: json.RawMessage(options)})
	s.ok(err)
}

func (s *scene) name(id string) string { return s.ns + "/" + id }

func (s *scene) ok(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) fails(err error, code message.Code, words ...string) {
	s.Helper()
	if message.CodeOf(err) != code || slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(err.Error(), w) }) {
		s.Fatalf("got %s: %v; want %s with %q", message.CodeOf(err), err, code, words)
	}
}

func (s *scene) until(what string, condition func() bool) {
	s.Helper()
	for !condition() {
		if s.ctx.Err() != nil {
			s.Fatalf("still waiting for %s; calls: %.500s", what, s.history())
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// instance is a running pager.
type instance struct {
	*client.Pager
	active chan struct{}
	stop   func() error
}

// standby starts an instance that records its calls. It accepts everything unless cfg says otherwise.
func (s *scene) standby(cfg client.PagerConfig) *instance {
	for _, h := range []*client.PagerHandler{&cfg.Load, &cfg.Write, &cfg.Unwatch} {
		inner := *h
		*h = func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
			s.mu.Lock()
			s.calls = append(s.calls, c)
			s.mu.Unlock()
			if inner == nil {
				return nil, nil
			}
			return inner(ctx, c)
		}
	}
	p := &instance{active: make(chan struct{})}
	activate := sync.OnceFunc(func() { close(p.active) })
	cfg.Active = func(context.Context, json.RawMessage) { activate() }
	cfg.TTL, cfg.Log = time.Minute, slog.New(slog.NewTextHandler(s.Output(), nil))
	p.Pager = s.cluster.Dial(0).NewPager(s.ns, cfg)
	ctx, cancel := context.WithCancel(s.ctx)
	ended := make(chan error, 1)
	go func() {
		ended <- p.Serve(ctx)
		activate()
	}()
	p.stop = sync.OnceValue(func() error {
		cancel()
		return <-ended
	})
	s.Cleanup(func() { _ = p.stop() })
	return p
}

func (s *scene) serve(cfg client.PagerConfig) *instance {
	p := s.standby(cfg)
	<-p.active
	return p
}

func (s *scene) push(p *instance, id string, d *client.Document) client.Edited {
	s.Helper()
	done, err := p.Push(s.ctx, id, d)
	s.ok(err)
	return done
}

func (s *scene) called(kind client.PagerKind) []*client.PagerCall {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.calls), func(c *client.PagerCall) bool { return kind != "" && c.Kind != kind })
}

func (s *scene) history() string {
	var all []string
	for _, c := range s.called("") {
		all = append(all, fmt.Sprint(c.Kind, " ", c.Document))
	}
	return strings.Join(all, ", ")
}

func (s *scene) expectCalls(want string) {
	s.Helper()
	if got := s.history(); got != want {
		s.Fatalf("the calls were %q, want %q", got, want)
	}
}

func (s *scene) expect(id, want string) (rev uint64) {
	s.Helper()
	d, rev, err := s.heap.Document(s.ctx, s.name(id))
	if s.ok(err); fixture.Texts(d) != want {
		s.Fatalf("%s has %.200q, want %.200q", id, fixture.Texts(d), want)
	}
	return rev
}

func (s *scene) read(id string) error {
	_, _, err := s.heap.Document(s.ctx, s.name(id))
	return err
}

// add inserts an entry at the top.
func (s *scene) add(id, text string) error {
	_, err := s.heap.EditDocument(s.ctx, s.name(id), fixture.Insertion("", text), client.AnyVersion)
	return err
}

// list returns a document whose entries have neither IDs nor sigs.
func list(texts ...string) *client.Document {
	d := new(client.Document)
	for _, text := range texts {
		d.Entries = append(d.Entries, client.DocumentEntry{Body: message.JSON(map[string]string{"text": text})})
	}
	return d
}

func supply(texts ...string) client.PagerHandler {
	return func(context.Context, *client.PagerCall) (*client.Document, error) { return list(texts...), nil }
}

// gated holds each call of h until gate has a value or is closed.
func gated(gate <-chan struct{}, h client.PagerHandler) client.PagerHandler {
	return func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
		select {
		case <-gate:
			return h(ctx, c)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func accept(context.Context, *client.PagerCall) (*client.Document, error) { return nil, nil }

// viewer follows one document.
type viewer struct {
	*client.DocumentWatch
	s     *scene
	shown *client.Document
}

func (s *scene) watch(h *client.Heap, id string) *viewer {
	w, err := h.OpenDocuments(s.ctx, []client.Seen{{Name: s.name(id)}})
	s.ok(err)
	s.Cleanup(w.Close)
	return &viewer{DocumentWatch: w, s: s}
}

// next returns the kind of the next event, and the state after it, such as "a b (stale)".
func (v *viewer) next() (kind, state string) {
	v.s.Helper()
	var e client.DocumentEvent
	v.s.until("an event", func() (ok bool) {
		e, ok = v.Next()
		return ok && e.Kind != client.DocumentState
	})
	switch e.Kind {
	case client.DocumentChanged:
		v.shown = client.ReplayDocument(v.shown, e.Changes)
	case client.DocumentWhole, client.DocumentGone:
		v.shown = e.Document
	}
	if state = "gone"; v.shown != nil {
		state = fixture.Texts(v.shown)
	}
	if !e.Fresh {
		state += " (stale)"
	}
	return e.Kind, state
}

func (v *viewer) expect(wantKind, wantState string) {
	v.s.Helper()
	if kind, state := v.next(); kind != wantKind || state != wantState {
		v.s.Fatalf("got the event %s with %q, want %s with %q", kind, state, wantKind, wantState)
	}
}

// expectFresh skips states that are not fresh.
func (v *viewer) expectFresh(want string) {
	v.s.Helper()
	for _, state := v.next(); state != want; _, state = v.next() {
		if !strings.HasSuffix(state, "(stale)") {
			v.s.Fatalf("the next fresh state is %q, want %q", state, want)
		}
	}
}

func newClientID() (id message.ClientID) {
	_, _ = rand.Read(id[:]) // it never fails
	return id
}

// isFinal reports whether err is nil or a refusal. After other errors, a program repeats its request with the same key.
func isFinal(err error) bool {
	return !slices.Contains([]message.Code{message.Timeout, message.Unavailable, message.Canceled, message.Busy, message.Stale, message.Retry,
		message.NotLeader, message.Leased, message.Fenced, message.Internal, message.Corrupt, message.PagerUnavailable}, message.CodeOf(err))
}
