package node_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// recorder is a client.DocumentPager that records every call.
type recorder struct {
	t      testing.TB
	mu     sync.Mutex // guards the fields below
	calls  []string
	called chan struct{} // closed by the next call
}

func (r *recorder) Watch(name string, s client.Seen) {
	r.note(fmt.Sprintf("watch %s %s %d", name, s.Hash, s.Rev))
}
func (r *recorder) Unwatch(name string) { r.note("unwatch " + name) }

func (r *recorder) note(call string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calls = append(r.calls, call)
	close(r.called)
	r.called = make(chan struct{})
}

// expect waits for len(want) new calls, and checks that they match want in any order.
func (r *recorder) expect(ctx context.Context, what string, want ...string) {
	r.t.Helper()
	for {
		r.mu.Lock()
		calls, called := r.calls, r.called
		if len(calls) >= len(want) {
			r.calls = nil
		}
		r.mu.Unlock()
		if len(calls) >= len(want) {
			if slices.Sort(calls); !slices.Equal(calls, want) {
				r.t.Errorf("%s: the pager received %q, want %q", what, calls, want)
			}
			return
		}
		select {
		case <-called:
		case <-ctx.Done():
			r.t.Fatalf("%s: the pager received only %q of %q", what, calls, want)
		}
	}
}

// A pager is notified when a document gets its first watcher and when it loses its last one, whether that
// watcher unsubscribes or dies.
func TestPagerIsNotifiedOfWatchers(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 1)
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		n, r := h.Any(), &recorder{t: t, called: make(chan struct{})}
		testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "todo", message.Pager{}))
		heap := client.New(client.Config{Carrier: n.Carrier(), Home: n.Config().ID, HomeFirst: true, Directory: n.CachedDirectory(), Pager: r})
		l := h.Listen()
		s := testcluster.Must[*web.Server](t)(web.New(web.Config{Heap: node.WebHeap(heap), Listener: l}))
		served := make(chan error, 1)
		go func() { served <- s.Serve() }()
		defer func() {
			_ = s.Close(ctx)
			<-served
		}()

		watch := func(documents string) (die func()) { // returns when the stream has begun
			t.Helper()
			ctx, cancel := context.WithCancel(ctx)
			q := testcluster.Must[*http.Request](t)(http.NewRequestWithContext(ctx, http.MethodPost, "http://"+l.Addr().String()+"/v1/watch", strings.NewReader(`{"documents":`+documents+`}`)))
			a := testcluster.Must[*http.Response](t)(h.HTTPClient().Do(q))
			if a.StatusCode != http.StatusOK {
				text, _ := io.ReadAll(a.Body)
				t.Fatalf("%s: %s", a.Status, text)
			}
			return func() {
				cancel()
				_ = a.Body.Close()
			}
		}
		watchers := func(want int) { // of todo/a
			t.Helper()
			for {
				is := 0
				for _, w := range heap.Watched() {
					if w.Name == "todo/a" {
						is = w.Watchers
					}
				}
				if is == want {
					return
				}
				select {
				case <-time.After(time.Millisecond):
				case <-ctx.Done():
					t.Fatalf("todo/a has %d watchers, want %d", is, want)
				}
			}
		}

		first := watch(`[["todo/a","7","3"],"todo/b","todo/a","todo/c"]`)
		r.expect(ctx, "three documents, one of them twice", "watch todo/a 7 3", "watch todo/b  0", "watch todo/c  0")
		second := watch(`["todo/a"]`)
		watchers(2)
		second()
		watchers(1)
		third := watch(`["todo/a","todo/d"]`)
		r.expect(ctx, "others come and go", "watch todo/d  0")
		first()
		r.expect(ctx, "the watcher of three documents disconnects", "unwatch todo/b", "unwatch todo/c")
		third()
		r.expect(ctx, "the last watcher disconnects", "unwatch todo/a", "unwatch todo/d")
		last := watch(`["todo/a"]`)
		r.expect(ctx, "a new watcher connects", "watch todo/a  0")
		last()
		r.expect(ctx, "and leaves", "unwatch todo/a")
		if all := heap.Watched(); len(all) != 0 {
			t.Errorf("all have left, and %+v are watched", all)
		}
	})
}
