package integration_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
)

// A watcher lags behind while a live document is edited and a transaction restores its content. It still learns the last rev.
func TestLaggingWatcherOfARestoredDocument(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
		defer cancel()
		heap := h.Nodes[0].Heap()
		const name = "cursors/ann"
		fixture.SetEntry(ctx, t, heap, name, "at", "before")
		w := testcluster.Must[*client.DocumentWatch](t)(h.Nodes[1].Heap().OpenDocuments(ctx, []client.Seen{{Name: name}}))
		defer w.Close()
		catchUp := func() *client.Document {
			t.Helper()
			d, rev, err := heap.Document(ctx, name)
			if err != nil {
				t.Fatal(err)
			}
			for {
				if e, ok := w.Next(); ok {
					if e.Rev >= rev {
						return d
					}
					continue
				}
				select {
				case <-w.News():
				case <-ctx.Done():
					t.Fatalf("the watcher never learns of rev %d", rev)
				}
			}
		}
		before := catchUp()
		fixture.SetEntry(ctx, t, heap, name, "at", "between")
		err := heap.Atomically(ctx, func(tx *client.Tx) error {
			_, err := heap.PutDocument(tx, name, before, client.AnyVersion)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		other := fixture.NewWatcher(ctx, t, h.Nodes[1].Heap(), name) // it shares the node's copy, which is then up to date
		_, rev, err := heap.Document(ctx, name)
		other.Until(ctx, "the transaction", func() bool { return err != nil || other.Revs[name] >= rev })
		catchUp()
	})
}
