package node_test

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Q4: a restore under concurrent writes brings back the whole heap, and every write that it undoes is in its undo snapshot.
func TestRestore(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		heap := h.Heap()
		words := fixture.NewCounters(ctx, t, h.Heap())
		old := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 100))
		if _, err := heap.WriteAt(ctx, []byte("before"), old.Address); err != nil {
			t.Fatal(err)
		}
		snap := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, "all was well"))
		if _, err := heap.WriteAt(ctx, []byte("behind"), old.Address); err != nil {
			t.Fatal(err)
		}
		young := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 100))

		// Keep incrementing a counter, and record the value that it had when the restore reset it.
		var counted, undone atomic.Uint64
		busy, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		wg.Go(func() {
			for ; busy.Err() == nil; time.Sleep(time.Millisecond) {
				n, err := h.Nodes[1].Heap().FetchAdd(ctx, words[0], 1)
				if err != nil {
					t.Errorf("count: %v", err)
					return
				}
				if last := counted.Swap(n + 1); n < last {
					undone.Store(last)
				}
			}
		})
		h.Wait("some counting", func() bool { return counted.Load() > 10 })
		r := testcluster.Must[client.Restored](t)(heap.Restore(ctx, snap.ID))
		h.Wait("a count in the restored heap", func() bool { return undone.Load() > 0 })
		stop()
		wg.Wait()
		t.Logf("writers waited %d ms", r.WaitedUS/1000)

		for id, n := range h.Nodes {
			if got := fixture.TextAt(ctx, t, n.Heap(), old.Address, 6); got != "before" {
				t.Errorf("node %s reads %q", id, got)
			}
			if _, err := n.Heap().Lookup(ctx, young.Address); message.CodeOf(err) != message.NotAllocated {
				t.Errorf("node %s still has what was allocated later: %v", id, err)
			}
		}
		past := testcluster.Must[*client.Past](t)(heap.Past(ctx, r.Undo.ID))
		var word [8]byte
		if err := past.ReadAt(word[:], words[0]); err != nil {
			t.Fatal(err)
		}
		if n := binary.LittleEndian.Uint64(word[:]); n < undone.Load() || undone.Load() == 0 {
			t.Errorf("Q4: the restore undid a count of %d, and the snapshot that undoes it has %d", undone.Load(), n)
		}

		// Undo the restore.
		if _, err := heap.Restore(ctx, r.Undo.ID); err != nil {
			t.Fatal(err)
		}
		if got := fixture.TextAt(ctx, t, heap, old.Address, 6); got != "behind" {
			t.Errorf("after the undo it is %q", got)
		}
		if x, err := heap.Lookup(ctx, young.Address); err != nil || x.Size != 100 {
			t.Errorf("%+v %v", x, err)
		}
		if next := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 100)); next.Address == young.Address || next.Address == old.Address {
			t.Errorf("%s was allocated twice", next.Address)
		}

		// Every replica, including the followers, soon replaces its seed with a Raft snapshot, from which it can restart.
		h.Wait("all seeds to be covered by Raft snapshots", func() bool {
			for _, n := range h.Nodes {
				if !n.SeedsSettled() {
					return false
				}
			}
			return true
		})
		list := testcluster.Must[[]message.Snapshot](t)(heap.Snapshots(ctx))
		if len(list) != 3 || list[1].Undoes != snap.ID {
			t.Errorf("%+v", list)
		}
	})
}
