package node

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// smallLiveHeap starts one node with one small company and the live namespace cursors.
func smallLiveHeap(t *testing.T, format int) (*herd, context.Context) {
	h := newHerd(t, 1, -1, func(s *message.Settings) { s.Version, s.Companies, s.Memory = format, 1, 16<<20 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	must[message.Table](t)(h.nodes[0].heap.MakeNamespace(ctx, "cursors", message.Pager{Kind: message.PagerLive}))
	return h, ctx
}

// allocateAll allocates until the heap has no free page.
func allocateAll(ctx context.Context, heap *client.Heap) (all []message.Addr, err error) {
	for size := uint64(8 << 20); size >= message.PageSize; {
		switch a, err := heap.Malloc(ctx, size); {
		case err == nil:
			all = append(all, a.Address)
		case message.CodeOf(err) == message.OutOfMemory:
			size /= 2
		default:
			return all, err
		}
	}
	return all, nil
}

func putLarge(ctx context.Context, heap *client.Heap, name string) error {
	_, err := heap.PutDocument(ctx, name, &client.Document{Entries: []client.DocumentEntry{entry("a", strings.Repeat("x", 100_000))}}, client.AnyVersion)
	return err
}

// loggedDocuments counts the documents in the log. A listing has everything written back first.
func loggedDocuments(ctx context.Context, t *testing.T, heap *client.Heap) int {
	t.Helper()
	rows, _, err := heap.Documents(ctx, "cursors", "", 1000)
	if err != nil {
		t.Fatal(err)
	}
	return len(rows)
}

// A full company refuses changes of live documents, and stores all that it has acknowledged before: LIVENODE3.
func TestLiveWritesInAFullHeap(t *testing.T) {
	t.Parallel()
	for _, format := range []int{5, directory.Latest} {
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			h, ctx := smallLiveHeap(t, format)
			heap := h.nodes[0].heap
			spare := must[message.Allocation](t)(heap.Malloc(ctx, 2<<20))
			must[[]message.Addr](t)(allocateAll(ctx, heap))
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
}

// Allocations cannot take the space that an acknowledged document needs before it is written back: LIVENODE3.
func TestLiveDocumentKeepsItsSpace(t *testing.T) {
	t.Parallel()
	h, ctx := smallLiveHeap(t, directory.Latest)
	heap := h.nodes[0].heap
	setEntry(ctx, t, heap, "cursors/ann", "at", "x")
	n, release := h.holdBack(ctx, "ann")
	defer release()
	if err := putLarge(ctx, heap, "cursors/bob"); err != nil {
		t.Fatal(err)
	}
	filled := make(chan error, 1)
	go func() {
		_, err := allocateAll(ctx, heap)
		filled <- err
	}()
	c := n.lives.open(1)
	h.wait("the allocations end or wait for the write-back", func() bool {
		c.mu.Lock()
		defer c.release()
		return len(c.drains) > 0 || len(filled) > 0
	})
	release()
	if err := <-filled; err != nil {
		t.Fatal(err)
	}
	if logged := loggedDocuments(ctx, t, heap); logged != 2 {
		t.Errorf("the log has %d of 2 acknowledged documents", logged)
	}
}
