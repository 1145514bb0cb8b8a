package node

import (
	"context"
	"encoding/binary"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// counters are words in several companies. Somebody counts up in the first, then in the second, and so on, each after the answer of
// the one before: at every instant no word is greater than the one before it, nor smaller by more than 1.
type counters []message.Addr

func newCounters(ctx context.Context, t *testing.T, h *herd) (all counters) {
	t.Helper()
	seen := map[message.CompanyID]bool{}
	for len(all) < 3 {
		x, err := h.any().heap.Malloc(ctx, 1<<20) // large, so that the next one goes elsewhere
		if err != nil {
			t.Fatal(err)
		}
		if c, _ := x.Address.Company(); !seen[c] {
			seen[c] = true
			all = append(all, x.Address)
		}
	}
	return all
}

func (c counters) run(ctx context.Context, t *testing.T, heap *client.Heap) {
	for ctx.Err() == nil {
		for _, a := range c {
			if _, err := heap.FetchAdd(context.WithoutCancel(ctx), a, 1); err != nil {
				t.Errorf("count at %s: %v", a, err)
				return
			}
		}
	}
}

// check looks at a snapshot: Q1.
func (c counters) check(ctx context.Context, t *testing.T, heap *client.Heap, id string) uint64 {
	t.Helper()
	past, err := heap.Past(ctx, id)
	if err != nil {
		t.Fatal(err)
	}
	var first, last uint64
	for i, a := range c {
		var word [8]byte
		if err := past.ReadAt(word[:], a); err != nil {
			t.Fatal(err)
		}
		n := binary.LittleEndian.Uint64(word[:])
		if i > 0 && (n > last || n+1 < first) {
			t.Fatalf("Q1: snapshot %.8s has %d at %s behind %d and %d: that was at no instant", id, n, a, first, last)
		}
		if i == 0 {
			first = n
		}
		last = n
	}
	return first
}

// Q1 and Q2: a snapshot is the heap at one instant between the question and the answer, while others write, and all owners have
// the same one.
func TestSnapshotsAreOfOneInstant(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var all []counters
	busy, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	for range 4 {
		c := newCounters(ctx, t, h)
		all = append(all, c)
		wg.Go(func() { c.run(busy, t, h.nodes[message.NodeID(len(all)%3)].heap) })
	}
	var ids []string
	before := make([]uint64, len(all))
	for i := range 10 {
		low := make([]uint64, len(all))
		for k, c := range all {
			low[k] = word(ctx, t, h, c[0])
		}
		s, err := h.nodes[message.NodeID(i%3)].heap.Snap(ctx, "while others write")
		if err != nil {
			t.Fatal(err)
		}
		for k, c := range all {
			if n := c.check(ctx, t, h.any().heap, s.ID); n < low[k] || n > word(ctx, t, h, c[0]) || n < before[k] {
				t.Errorf("snapshot %d has %d, before it was %d: that was not between the question and the answer", i, n, low[k])
			} else {
				before[k] = n
			}
		}
		ids = append(ids, s.ID)
	}
	stop()
	wg.Wait()
	if list, err := h.any().heap.Snapshots(ctx); err != nil || len(list) != len(ids) || list[3].ID != ids[3] || list[3].Allocations != 12 {
		t.Errorf("%+v %v", list, err)
	}
	if err := h.any().heap.DropSnapshot(ctx, ids[0]); err != nil {
		t.Error(err)
	}
	h.wait("the pieces of the removed snapshot to go", func() bool {
		for _, n := range h.nodes {
			if all, err := n.album.copies(); err != nil || len(all) != len(ids)-1 {
				return false
			}
		}
		return true
	})
	all[0].check(ctx, t, h.any().heap, ids[1])
}

func word(ctx context.Context, t *testing.T, h *herd, a message.Addr) uint64 {
	t.Helper()
	var b [8]byte
	if err := h.any().heap.ReadAt(ctx, b[:], a); err != nil {
		t.Fatal(err)
	}
	return binary.LittleEndian.Uint64(b[:])
}
