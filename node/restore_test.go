package node_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
	"dmalloc/node"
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
		undo := testcluster.Must[*client.Past](t)(heap.Past(ctx, r.Undo.ID))
		var word [8]byte
		if err := undo.ReadAt(word[:], words[0]); err != nil {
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

		// Every replica, including the followers, soon replaces its initial state with a Raft snapshot, from which it can restart.
		h.Wait("all initial states to be covered by Raft snapshots", func() bool {
			for _, n := range h.Nodes {
				if !initialStatesSettled(n) {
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

// unloadableFile returns a snapshot file with valid checksums, in which company 1 has data outside any allocation.
func unloadableFile(t *testing.T) *bytes.Buffer {
	store, file, name := image.NewMemStore(), new(bytes.Buffer), testcluster.Must[image.Name](t)
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	s := company.New(company.Config{ID: 1, Capacity: 1 << 20}).Snapshot()
	defer s.End()
	_, root, err := s.WriteChunks(store, new(company.ChunkCache))
	check(err)
	memory := image.NewMemory(store)
	check(memory.Page(1, bytes.Repeat([]byte{1}, message.PageSize)))
	pages, _, err := memory.End()
	check(err)
	root.Memory, root.Pages = &pages, 1
	record := message.SnapshotRecord{Version: message.SnapshotVersion, Companies: []message.CompanyID{1}}
	manifest := past.Piece(record, []image.Name{name(image.Put(store, root.Piece()))})
	out := image.NewFileWriter(file, image.Name{}, nil)
	check(image.Copy(out, store, name(image.Put(store, manifest))))
	check(out.End())
	return file
}

func TestUnloadableRestoreIsReportedAndUndone(t *testing.T) {
	t.Run("some companies", func(t *testing.T) { undoUnloadable(t, 3) })
	t.Run("the only company", func(t *testing.T) { undoUnloadable(t, 1) })
}

func undoUnloadable(t *testing.T, nodes int) {
	testcluster.Run(t, func(t *testing.T) {
		heap := testcluster.New(t, nodes).Heap()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		word := testcluster.Must[message.Allocation](t)(heap.Malloc(ctx, 8)).Address
		testcluster.Must[uint64](t)(heap.WriteAt(ctx, []byte("before"), word))
		testcluster.Must[client.SnapFile](t)(heap.LoadSnapshot(ctx, unloadableFile(t), func(string) {}))
		r, restoreErr := heap.Restore(ctx, testcluster.Must[[]message.Snapshot](t)(heap.Snapshots(ctx))[0].ID)
		short, stop := context.WithTimeout(ctx, 2*time.Second)
		defer stop()
		readErr := heap.ReadAt(short, make([]byte, 1), word)
		status, err := heap.Status(ctx)
		if restoreErr == nil || readErr == nil || err != nil {
			t.Fatalf("restore: %v; read: %v; status: %v", restoreErr, readErr, err)
		}
		for _, text := range []string{restoreErr.Error(), readErr.Error(), status.Companies[1].Why} {
			if !strings.Contains(text, "inconsistent state") {
				t.Errorf("the cause is missing: %s", text)
			}
		}
		back := testcluster.Must[client.Restored](t)(heap.Restore(ctx, r.Undo.ID))
		if got := fixture.TextAt(ctx, t, heap, word, 6); got != "before" || !back.Undo.Incomplete {
			t.Errorf("after the undo: read %q, and its undo snapshot is %+v", got, back.Undo)
		}
	})
}

// initialStatesSettled reports whether no local replica still depends on its initial state, or waits to announce its generation.
// Until then, a replica that had to lead next could not do so at once.
func initialStatesSettled(n *node.Node) bool {
	if n.DependsOnInitialState() {
		return false
	}
	mu := testcluster.Field[sync.Mutex](n, "recovery", "unannounced", "mu")
	mu.Lock()
	defer mu.Unlock()
	return testcluster.FieldValue(n, "recovery", "unannounced", "since").Len() == 0
}
