package node

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// selects waits until a node answers a query with these rows: an owner that does not lead may lag behind.
func selects(ctx context.Context, t *testing.T, n *Node, query, want string) {
	t.Helper()
	for got := ""; got != want; time.Sleep(10 * time.Millisecond) {
		rows, err := n.table.Query(ctx, query, 0)
		if err != nil {
			t.Fatalf("%s gives %s, not %s: %v", query, got, want, err)
		}
		got = fmt.Sprint(rows.Rows)
	}
}

// V21: SQL lists the documents that a node has, also more than are read at once.
func TestDocumentsInSQL(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	n := h.nodes[0]
	ns := must[message.Table](t)(n.heap.MakeNamespace(ctx, "todo", message.Pager{}))
	must[message.Table](t)(n.heap.MakeNamespace(ctx, "news", message.Pager{}))
	const writers = 50
	count := (ns.Companies-1)*keysAtOnce + 1
	var all sync.WaitGroup
	for w := range writers {
		all.Go(func() {
			for i := w; i < count; i += writers {
				setEntry(ctx, t, n.heap, fmt.Sprint("todo/", i), "x", "y")
			}
		})
	}
	all.Wait()
	setEntry(ctx, t, n.heap, "news/monday", "x", "rain")
	selects(ctx, t, n, "select count(*), sum(dirty) from documents", fmt.Sprintf("[[%d 0]]", count+1))

	if err := n.heap.DropNamespace(ctx, "todo"); err != nil {
		t.Fatal(err)
	}
	rows, _, err := n.heap.Documents(ctx, "news", "", 1)
	if err != nil {
		t.Fatal(err)
	}
	selects(ctx, t, n, "SELECT name, rev, size FROM Documents", fmt.Sprintf("[[news/monday %d %d]]", rows[0].Rev, rows[0].Size))
}

// V19, V21: a live document is dirty at its leader until the log has it.
func TestDirtyDocumentsInSQL(t *testing.T) {
	t.Parallel()
	h, ctx := liveHerd(t)
	const query = "select name, rev, dirty from documents"
	setEntry(ctx, t, h.nodes[0].heap, "cursors/ann", "at", "1")
	n, release := h.holdBack(ctx, "ann")
	e := setEntry(ctx, t, n.heap, "cursors/ann", "at", "2")
	selects(ctx, t, n, query, fmt.Sprintf("[[cursors/ann %d 1]]", e.Rev))
	release()
	selects(ctx, t, n, query, fmt.Sprintf("[[cursors/ann %d 0]]", e.Rev))

	w := must[*client.DocumentWatch](t)(n.heap.OpenDocuments(ctx, []client.Seen{{Name: "cursors/ann"}}))
	defer w.Close()
	selects(ctx, t, n, "select name from documents join watches using (name, company)", "[[cursors/ann]]")

	n, release = h.holdBack(ctx, "ann")
	defer release()
	if err := n.heap.DropDocument(ctx, "cursors/ann", client.AnyVersion); err != nil {
		t.Fatal(err)
	}
	selects(ctx, t, n, query, "[]")
}
