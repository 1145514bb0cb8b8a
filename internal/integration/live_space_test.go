package integration_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func putLarge(ctx context.Context, heap *client.Heap, name string) error {
	_, err := heap.PutDocument(ctx, name, &client.Document{Entries: []client.DocumentEntry{fixture.EntryWithSig("a", strings.Repeat("x", 100_000))}}, client.AnyVersion)
	return err
}

// loggedDocuments counts the documents in the log. A listing forces a write-back first.
func loggedDocuments(ctx context.Context, t *testing.T, heap *client.Heap) int {
	t.Helper()
	rows, _, err := heap.Documents(ctx, "cursors", "", 1000)
	if err != nil {
		t.Fatal(err)
	}
	return len(rows)
}

// A full company refuses changes of live documents, and stores all that it has acknowledged before: DOCUMENTS3.
func TestLiveWritesInAFullHeap(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		heap := h.Nodes[0].Heap()
		spare := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 2<<20))
		testcluster.Must[[]message.Addr](t)(fixture.AllocateAll(ctx, heap))
		if err := putLarge(ctx, heap, "cursors/refused"); message.CodeOf(err) != message.OutOfMemory {
			t.Errorf("a write to a full heap: %v", err)
		}
		if err := heap.Free(ctx, spare.Address); err != nil {
			t.Fatal(err)
		}
		acknowledged := 0
		for i := range 40 {
			if err := putLarge(ctx, heap, fmt.Sprint("cursors/d", i)); err == nil {
				acknowledged++
			} else if message.CodeOf(err) != message.OutOfMemory {
				t.Fatal(err)
			}
		}
		if logged := loggedDocuments(ctx, t, heap); logged != acknowledged || logged < 15 {
			t.Errorf("%d documents were acknowledged, and the log has %d", acknowledged, logged)
		}
		if err := heap.DropDocument(ctx, "cursors/d0", client.AnyVersion); err != nil {
			t.Errorf("a removal from a full heap: %v", err)
		}
	})
}

// Allocations cannot take the space that an acknowledged document needs before it is written back: DOCUMENTS3.
func TestLiveDocumentKeepsItsSpace(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h, ctx := testcluster.NewSmallLive(t)
		heap := h.Nodes[0].Heap()
		fixture.SetEntry(ctx, t, heap, "cursors/ann", "at", "x")
		flushLive(h, "cursors/ann")
		put := time.Now()
		if err := putLarge(ctx, heap, "cursors/bob"); err != nil {
			t.Fatal(err)
		}
		h.WaitRows(h.Nodes[0], "select name from documents where dirty", "[[cursors/bob]]")
		testcluster.Must[[]message.Addr](t)(fixture.AllocateAll(ctx, heap))
		if h.WaitRows(h.Nodes[0], "select name from documents where dirty", "[]"); time.Since(put) >= writeBackDelay {
			t.Error("the allocations did not wait for a write-back")
		}
		if logged := loggedDocuments(ctx, t, heap); logged != 2 {
			t.Errorf("the log has %d of 2 acknowledged documents", logged)
		}
	})
}
