package node

import (
	"context"
	"testing"
	"time"

	"dmalloc/client"
)

// A watcher lags behind while a live document is edited and a transaction restores its content. It still learns the last rev.
func TestLaggingWatcherOfARestoredDocument(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	heap := h.nodes[0].heap
	const name = "cursors/ann"
	setEntry(ctx, t, heap, name, "at", "before")
	w := must[*client.DocumentWatch](t)(h.nodes[1].heap.OpenDocuments(ctx, []client.Seen{{Name: name}}))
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
	setEntry(ctx, t, heap, name, "at", "between")
	err := heap.Atomically(ctx, func(tx *client.Tx) error {
		_, err := heap.PutDocument(tx, name, before, client.AnyVersion)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	other := h.witness(ctx, h.nodes[1].heap, name) // it shares the node's copy, which is then up to date
	_, rev, err := heap.Document(ctx, name)
	other.until(ctx, "the transaction", func() bool { return err != nil || other.revs[name] >= rev })
	catchUp()
}
