package integration_test

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"dmalloc/client"
	"dmalloc/client/copy"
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
