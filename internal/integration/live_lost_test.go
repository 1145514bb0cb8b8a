package integration_test

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/copy"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/node"
)

// firstEvent opens a watch, and closes it after the first event about the document.
func firstEvent(ctx context.Context, t *testing.T, heap *client.Heap, name string) (first client.DocumentEvent) {
	t.Helper()
	done := errors.New("done")
	err := heap.WatchDocuments(ctx, []client.Seen{{Name: name}}, func(e client.DocumentEvent) error {
		if first = e; e.Name == name {
			return done
		}
		return nil
	})
	if !errors.Is(err, done) || first.Kind != client.DocumentWhole {
		t.Fatalf("first event %q, error %v; want the whole document", first.Kind, err)
	}
	return first
}

// heldDocument writes a live document to the log, so that its next changes stay in memory for writeBackDelay. It returns the leader
// and the client of another node.
func heldDocument(ctx context.Context, t *testing.T, h *testcluster.Cluster) (*node.Node, *client.Heap) {
	t.Helper()
	fixture.SetEntry(ctx, t, h.Heap(), "cursors/ann", "at", "kept")
	leader := flushLive(h, "cursors/ann")
	return leader, h.Nodes[(leader.Status().ID+1)%3].Heap()
}

// A client caches documents after their last watcher has left. A new watcher must not get a cached version that was lost.
// After fell_back, copies and browsers also depend on a first event that is both whole and fresh.
func TestNewWatcherGetsNoLostVersion(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		const name = "cursors/ann"
		leader, heap := heldDocument(ctx, t, h)
		fixture.SetEntry(ctx, t, heap, name, "at", "lost")
		if e := firstEvent(ctx, t, heap, name); fixture.Texts(e.Document) != "lost" {
			t.Fatalf("before the crash: %+v", e)
		}
		h.Kill(leader.Status().ID)
		for _, when := range []string{"with the lost version cached", "with the surviving version cached"} {
			if e := firstEvent(ctx, t, heap, name); !e.Fresh || fixture.Texts(e.Document) != "kept" {
				t.Errorf("%s: got %q, fresh %v; want the fresh document %q", when, fixture.Texts(e.Document), e.Fresh, "kept")
			}
		}
	})
}

// A copy repeats an acknowledged edit that was lost with the leader, also if it is its client's only watcher. COPY6
func TestCopyRepeatsLostEdit(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		const name = "cursors/ann"
		leader, heap := heldDocument(ctx, t, h)
		c := testcluster.Must[*copy.Copy](t)(copy.Open(ctx, filepath.Join(t.TempDir(), "copy"), heap, copy.Options{Lazy: true}))
		defer c.Close()
		if err := errors.Join(c.Watch(name), c.Sync(ctx)); err != nil {
			t.Fatal(err)
		}
		insert := func(d *client.Document) *client.Document {
			return d.InsertID(copy.Entry(map[string]string{"text": "new"}))
		}
		if err := errors.Join(c.Edit(name, insert), c.Sync(ctx)); err != nil {
			t.Fatal(err)
		}
		_, lost, err := heap.Document(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		h.Kill(leader.Status().ID)
		var other *client.Heap // a second watcher on the copy's node would keep that node's cache fresh
		for _, n := range h.Nodes {
			if n != leader && n.Heap() != heap {
				other = n.Heap()
			}
		}
		w := fixture.NewWatcher(ctx, t, other, name)
		w.Until(ctx, "the repeated edit", func() bool { return w.Revs[name] > lost && len(w.Docs[name].Entries) == 2 })
	})
}

// A watcher that has seen a lost version is told so when it reconnects, whatever has happened to the company since. One that has seen
// only the surviving version is not.
func TestLateWatcherIsToldOfALostVersion(t *testing.T) {
	slow.Thorough(t)
	const name = "cursors/ann"
	for what, then := range map[string]func(context.Context, *testing.T, *testcluster.Cluster, *client.Heap){
		"another leader": func(_ context.Context, _ *testing.T, h *testcluster.Cluster, _ *client.Heap) {
			second := leaderOf(h, name).Status().ID
			h.Kill(second)
			h.Restart(second)
		},
		"a transaction": func(ctx context.Context, t *testing.T, _ *testcluster.Cluster, heap *client.Heap) {
			word := ok(heap.Malloc(ctx, 8))(t).Address
			check(t, heap.Atomically(ctx, func(tx *client.Tx) error {
				_, _, err := heap.Document(tx, name)
				return errors.Join(err, tx.Add(word, 1), namespaceStore(heap, "cursors").put(tx, "ann"))
			}))
		},
		"two minutes": func(context.Context, *testing.T, *testcluster.Cluster, *client.Heap) { time.Sleep(2 * time.Minute) },
	} {
		testcluster.Subtest(t, what, func(t *testing.T) {
			h, _ := testcluster.NewLive(t)
			ctx, heap := t.Context(), h.Dial(0).Heap
			rev := func() uint64 {
				_, rev, err := heap.Document(ctx, name)
				check(t, err)
				return rev
			}
			leader, _ := heldDocument(ctx, t, h)
			kept, first := rev(), leader.Status().ID
			fixture.SetEntry(ctx, t, heap, name, "at", "lost")
			lost := rev()
			h.Kill(first)
			rev() // the second leader opens its cache
			h.Ready(h.Restart(first))
			then(ctx, t, h, heap)
			for _, seen := range []uint64{kept, lost} {
				var e client.DocumentEvent
				_ = h.Dial(0).WatchDocuments(ctx, []client.Seen{{Name: name, Rev: seen}}, func(event client.DocumentEvent) error {
					if e = event; e.Name != name {
						return nil
					}
					return errors.New("done")
				})
				if fell := e.Kind == client.DocumentRolledBack; fell != (seen == lost) || fell && (e.From >= lost || e.Rev <= lost) {
					t.Errorf("version %d is lost, and a watcher that has seen %d gets %s from %d to %d", lost, seen, e.Kind, e.From, e.Rev)
				}
			}
		})
	}
}

// A moved document keeps its version, which may be among those that a leader of its new company has reserved and never used.
func TestMovedDocumentHasNotFallenBack(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, _ := testcluster.NewLive(t)
		const name = "cursors/ann"
		ctx, heap := t.Context(), h.Dial(0).Heap
		for range 20 { // its version exceeds the other company's
			fixture.SetEntry(ctx, t, heap, name, "at", time.Now().String())
			time.Sleep(time.Millisecond)
		}
		from := companyOf(h, name)
		to := from%3 + 1
		other := ""
		for i := 0; other == "" || companyOf(h, other) != to; i++ {
			other = fmt.Sprint("cursors/u", i)
			fixture.SetEntry(ctx, t, heap, other, "at", "kept")
		}
		flushLive(h, name)
		old := leaderOf(h, other).Status().ID
		h.Kill(old)
		h.Ready(h.Restart(old))
		fixture.SetEntry(ctx, t, heap, other, "at", "later")
		_, rev, err := heap.Document(ctx, name)
		check(t, err)
		check(t, heap.MoveSlots(ctx, "cursors", ok(heap.Decided(ctx))(t).Table("cursors").SlotsOf(from), to))
		_ = h.Dial(0).WatchDocuments(ctx, []client.Seen{{Name: name, Rev: rev}}, func(e client.DocumentEvent) error {
			if e.Kind == client.DocumentRolledBack {
				t.Errorf("version %d has survived, but the watcher is told that %d to %d are lost", rev, e.From, e.Rev)
			}
			return errors.New("done")
		})
	})
}
