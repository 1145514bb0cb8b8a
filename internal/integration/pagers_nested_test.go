package integration_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// follow returns a handler that supplies the document that next names, or a new one if that is "". It pauses first, so that all places
// are taken before the first nested read.
func (s *scene) follow(next func(id string) string) client.PagerConfig {
	return client.PagerConfig{Load: func(ctx context.Context, c *client.PagerCall) (*client.Document, error) {
		name := next(c.Document)
		if name == "" {
			return list("end"), nil
		}
		time.Sleep(20 * time.Millisecond)
		d, _, err := s.heap.Document(ctx, name)
		if err != nil {
			return nil, err
		}
		return list(fixture.Texts(d)), nil
	}}
}

// The handlers of two namespaces read each other's documents, three levels deep. Some documents have both kinds of readers.
func TestPagerNestedReads(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		a, b := newScene(t, c, "a"), newScene(t, c, "b")
		for s, other := range map[*scene]*scene{a: b, b: a} {
			s.serve(s.follow(func(id string) string {
				if strings.HasPrefix(id, "xxx") {
					return ""
				}
				return other.name("x" + id)
			}))
		}
		var readers sync.WaitGroup
		for i := range 3 * paging.MaxCalls {
			for _, name := range []string{"a/%d", "b/%d", "b/xx%d"} {
				readers.Go(func() {
					if d, _, err := a.heap.Document(a.ctx, fmt.Sprintf(name, i)); err != nil || fixture.Texts(d) != "end" {
						t.Errorf(name+": %v", i, err)
					}
				})
			}
		}
		readers.Wait()
	})
}

func TestPagerCycles(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 1)
		a, b := newScene(t, c, "a"), newScene(t, c, "b")
		links := map[string]string{"self": "a/self", "entry": "a/1", "1": "a/2", "2": "b/3", "3": "a/1"}
		next := func(id string) string {
			if rest, ok := strings.CutPrefix(id, "+"); ok {
				return "a/" + rest
			}
			return links[id]
		}
		a.serve(a.follow(next))
		b.serve(b.follow(next))
		a.fails(a.read("self"), message.PagerUnavailable, `cycle, in which "a/self" waits for "a/self";`)
		a.fails(a.read("entry"), message.PagerUnavailable, `"b/3" waits for "a/1", which waits for "a/2", which waits for "b/3";`)
		a.fails(a.read(strings.Repeat("+", paging.MaxDepth)+"end"), message.PagerUnavailable, "32 handlers")
		a.expect(strings.Repeat("+", paging.MaxDepth-1)+"end", "end")
	})
}

// One node serves a pager and more of its readers than it admits. They must leave room for its answers and its nested reads.
func TestPagerBehindItsOwnReaders(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 1)
		held := a.Do(t, `PUT /v1/namespaces/n {"pager":"custom"}`, `POST /v1/locks/pager:n {"ttl":"1h"}`)
		token := "?token=" + fixture.JSONField(t, held, "token") + " "
		const admitted = 256
		var readers, handlers sync.WaitGroup
		defer handlers.Wait()
		responses := make(chan *httptest.ResponseRecorder, admitted)
		for i := range admitted {
			readers.Go(func() { responses <- a.Send(0, fmt.Sprint("GET /v1/documents/n/view", i)) })
		}
		time.Sleep(time.Second)
		if w := a.Send(0, "GET /v1/documents/n/more"); fixture.Outcome(w) != "503 busy" || !strings.Contains(w.Body.String(), "wait for a pager") {
			t.Errorf("one reader too many: %d %s", w.Code, w.Body)
		}
		var batch struct {
			Cursor string
			Calls  []struct{ Handle, Document string }
		}
		for len(responses) < admitted {
			if err := json.Unmarshal([]byte(a.Do(t, "POST /v1/pagers/n/calls"+token+`{"wait":"1s","cursor":"`+batch.Cursor+`"}`)), &batch); err != nil {
				t.Fatal(err)
			}
			for _, c := range batch.Calls {
				handlers.Go(func() {
					if strings.HasPrefix(c.Document, "view") {
						if w := a.Send(0, "GET /v1/documents/n/source-"+c.Document, "Pager-Call: "+c.Handle); w.Code != 200 {
							t.Errorf("a nested read: %d %s", w.Code, w.Body)
						}
					}
					a.Send(0, "PUT /v1/pagers/n/calls/"+c.Handle+token+`{"document":{"entries":[]}}`)
				})
			}
		}
		readers.Wait()
		for range admitted {
			if w := <-responses; w.Code != 200 {
				t.Fatalf("a reader got %d %s", w.Code, w.Body)
			}
		}
	})
}

// All instances and the reader have the default settings.
func TestPagerStandbys(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		a := testcluster.NewAPI(t, 3)
		s := newScene(t, a.Cluster, "n")
		expect := func(want string) {
			t.Helper()
			s.until(want, func() bool { return strings.Contains(a.Do(t, "GET /v1/namespaces"), want) })
		}
		start := func(holder string, entry message.NodeID) (stop func()) {
			ctx, cancel := context.WithCancel(s.ctx)
			var serving sync.WaitGroup
			p := a.Dial(entry).NewPager(s.ns, client.PagerConfig{Load: supply(holder), Holder: holder, Log: slog.New(slog.DiscardHandler)})
			serving.Go(func() { _ = p.Serve(ctx) })
			stop = func() { cancel(); serving.Wait() }
			t.Cleanup(stop)
			return stop
		}
		expect(`"served_by":"","standbys":[]`)
		stopFirst := start("first", 0)
		expect(`"served_by":"first","standbys":[]`)
		start("second", 1)
		stopThird := start("third", 2)
		expect(`"served_by":"first","standbys":["second","third"]`)
		stopThird()
		if x, err := s.heap.PagerInstances(s.ctx); err != nil || !slices.Equal(x[s.ns].Standbys, []string{"second"}) {
			t.Errorf("after a standby has stopped: %+v, %v", x, err)
		}

		// A crash just after a renewal is the worst case. It leaves a lock with its whole TTL, which nobody renews.
		var ttl time.Duration
		for range 200 {
			time.Sleep(10 * time.Millisecond)
			ttl = max(ttl, testcluster.Must[client.LockInfo](t)(s.heap.GetLock(s.ctx, message.PagerLock(s.ns))).Left)
		}
		stopFirst()
		expect(`"served_by":"second","standbys":[]`)
		s = newScene(t, a.Cluster, "crashed")
		dead := testcluster.Must[client.LockInfo](t)(s.heap.AcquireLock(s.ctx, message.PagerLock(s.ns), client.LockOptions{TTL: ttl}))
		start("heir", 0)
		if w := a.Send(0, "GET /v1/documents/crashed/a?timeout=5s"); !strings.Contains(w.Body.String(), "heir") {
			t.Errorf("a read during a takeover after %v: %d %s", ttl, w.Code, w.Body)
		}
		_, err := s.heap.PushDocument(s.ctx, s.name("a"), dead.Token, list("late"))
		s.fails(err, message.Fenced)
	})
}
