package integration_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// SQL lists the documents that a node has, also more than are read at once.
func TestDocumentsInSQL(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		n := h.Nodes[0]
		ns := testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "todo", message.Pager{}))
		testcluster.Must[message.Table](t)(n.Heap().MakeNamespace(ctx, "news", message.Pager{}))
		const writers, keysPerBatch = 50, 1000 // the latter as in package documents
		count := (ns.Companies-1)*keysPerBatch + 1
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				for i := w; i < count; i += writers {
					fixture.SetEntry(ctx, t, n.Heap(), fmt.Sprint("todo/", i), "x", "y")
				}
			})
		}
		all.Wait()
		fixture.SetEntry(ctx, t, n.Heap(), "news/monday", "x", "rain")
		h.WaitRows(n, "select count(*), sum(dirty) from documents", fmt.Sprintf("[[%d 0]]", count+1))

		if err := n.Heap().DropNamespace(ctx, "todo"); err != nil {
			t.Fatal(err)
		}
		rows, _, err := n.Heap().Documents(ctx, "news", "", 1)
		if err != nil {
			t.Fatal(err)
		}
		h.WaitRows(n, "SELECT name, rev, size FROM Documents", fmt.Sprintf("[[news/monday %d %d]]", rows[0].Rev, rows[0].Size))
	})
}

// A live document is dirty at its leader until the log has it.
func TestDirtyDocumentsInSQL(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewLive(t)
		const query = "select name, rev, dirty from documents"
		fixture.SetEntry(ctx, t, h.Nodes[0].Heap(), "cursors/ann", "at", "1")
		n := flushLive(h, "cursors/ann")
		e := fixture.SetEntry(ctx, t, n.Heap(), "cursors/ann", "at", "2")
		h.WaitRows(n, query, fmt.Sprintf("[[cursors/ann %d 1]]", e.Rev))
		h.WaitRows(n, query, fmt.Sprintf("[[cursors/ann %d 0]]", e.Rev))

		w := testcluster.Must[*client.DocumentWatch](t)(n.Heap().OpenDocuments(ctx, []client.Seen{{Name: "cursors/ann"}}))
		defer w.Close()
		h.WaitRows(n, "select name from documents join watches using (name, company)", "[[cursors/ann]]")

		dropped := time.Now()
		if err := n.Heap().DropDocument(ctx, "cursors/ann", client.AnyVersion); err != nil {
			t.Fatal(err)
		}
		h.WaitRows(n, query, "[]")
		if time.Since(dropped) >= writeBackDelay {
			t.Error("the removal showed only after its write-back")
		}
	})
}
