package node

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

func restorable(s *message.Settings) { s.Version = directory.Latest }

func must[T any](t testing.TB) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// Q4: a restore brings back the whole heap, and what it undoes is in the snapshot that it made, while others write.
func TestRestore(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, restorable)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	heap := h.any().heap
	words := fixture.NewCounters(ctx, t, h.any().heap)
	old := must[message.Allocation](t)(heap.Malloc(ctx, 100))
	if _, err := heap.WriteAt(ctx, []byte("before"), old.Address); err != nil {
		t.Fatal(err)
	}
	snap := must[client.Snapped](t)(heap.Snap(ctx, "all was well"))
	if _, err := heap.WriteAt(ctx, []byte("behind"), old.Address); err != nil {
		t.Fatal(err)
	}
	young := must[message.Allocation](t)(heap.Malloc(ctx, 100))

	// Somebody counts on, and knows how far the counter was when it fell back.
	var counted, undone atomic.Uint64
	busy, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for busy.Err() == nil {
			n, err := h.nodes[1].heap.FetchAdd(ctx, words[0], 1)
			if err != nil {
				t.Errorf("count: %v", err)
				return
			}
			if last := counted.Swap(n + 1); n < last {
				undone.Store(last)
			}
		}
	})
	h.wait("some counting", func() bool { return counted.Load() > 10 })
	r := must[client.Restored](t)(heap.Restore(ctx, snap.ID))
	h.wait("a count in the restored heap", func() bool { return undone.Load() > 0 })
	stop()
	wg.Wait()
	t.Logf("writers waited %d ms", r.WaitedUS/1000)

	for id, n := range h.nodes {
		if got := fixture.TextAt(ctx, t, n.heap, old.Address, 6); got != "before" {
			t.Errorf("node %s reads %q", id, got)
		}
		if _, err := n.heap.Lookup(ctx, young.Address); message.CodeOf(err) != message.NotAllocated {
			t.Errorf("node %s still has what was allocated later: %v", id, err)
		}
	}
	past := must[*client.Past](t)(heap.Past(ctx, r.Undo.ID))
	var word [8]byte
	if err := past.ReadAt(word[:], words[0]); err != nil {
		t.Fatal(err)
	}
	if n := binary.LittleEndian.Uint64(word[:]); n < undone.Load() || undone.Load() == 0 {
		t.Errorf("Q4: the restore undid a count of %d, and the snapshot that undoes it has %d", undone.Load(), n)
	}

	// And back.
	if _, err := heap.Restore(ctx, r.Undo.ID); err != nil {
		t.Fatal(err)
	}
	if got := fixture.TextAt(ctx, t, heap, old.Address, 6); got != "behind" {
		t.Errorf("after the undo it is %q", got)
	}
	if x, err := heap.Lookup(ctx, young.Address); err != nil || x.Size != 100 {
		t.Errorf("%+v %v", x, err)
	}
	if next := must[message.Allocation](t)(heap.Malloc(ctx, 100)); next.Address == young.Address || next.Address == old.Address {
		t.Errorf("%s is given out twice", next.Address)
	}

	// What it began with is in the log's own snapshot before long, also with those who don't lead, and all start again with it.
	h.wait("nothing to be in a seed only", func() bool {
		for _, n := range h.nodes {
			n.seatMu.Lock()
			seeded := slices.ContainsFunc(n.identity.Replicas, func(k kept) bool { return k.Seeded })
			n.seatMu.Unlock()
			n.unheard.mu.Lock()
			unheard := len(n.unheard.since)
			n.unheard.mu.Unlock()
			if seeded || unheard > 0 { // who has to lead next could not do so at once
				return false
			}
		}
		return true
	})
	list := must[[]message.Snapshot](t)(heap.Snapshots(ctx))
	if len(list) != 3 || list[1].Undoes != snap.ID {
		t.Errorf("%+v", list)
	}
}

type counters fixture.Counters

func newCounters(ctx context.Context, t *testing.T, h *herd) counters {
	return counters(fixture.NewCounters(ctx, t, h.any().heap))
}
func (c counters) check(ctx context.Context, t *testing.T, heap *client.Heap, id string) uint64 {
	return fixture.Counters(c).Check(ctx, t, heap, id)
}

var textAt, texts, anEntry, allocateAll = fixture.TextAt, fixture.Texts, fixture.Entry, fixture.AllocateAll
