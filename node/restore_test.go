package node

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/directory"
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

// textAt is what a string's place in the heap has.
func textAt(ctx context.Context, t *testing.T, heap *client.Heap, a message.Addr, n int) string {
	t.Helper()
	b := make([]byte, n)
	if err := heap.ReadAt(ctx, b, a); err != nil {
		t.Fatalf("read %s: %v", a, err)
	}
	return string(b)
}

// Q4: a restore brings back the whole heap, and what it undoes is in the snapshot that it made, while others write.
func TestRestore(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, restorable)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	heap := h.any().heap
	words := newCounters(ctx, t, h)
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
		if got := textAt(ctx, t, n.heap, old.Address, 6); got != "before" {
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
	if got := textAt(ctx, t, heap, old.Address, 6); got != "behind" {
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

// Whoever restores may die while all companies are held. Their leaders then give the restore up, and it is not done later.
func TestAbandonedRestore(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, restorable)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.any().heap
	x := must[message.Allocation](t)(heap.Malloc(ctx, 8))
	before := must[*message.Directory](t)(heap.Decided(ctx))
	const token = 99
	c, _ := x.Address.Company()
	hold := message.New(message.SNAP)
	hold.Company, hold.Value, hold.Token = c, message.SnapHold, token
	if a := must[*message.Message](t)(heap.Forward(ctx, c, hold)); a.Status != message.Done {
		t.Fatal(a)
	}
	short, end := context.WithTimeout(ctx, 300*time.Millisecond)
	if _, err := heap.FetchAdd(short, x.Address, 1); message.CodeOf(err) != message.Timeout {
		t.Errorf("a held company counts: %v", err)
	}
	end()
	if err := heap.Void(ctx, c, before.Company(c).Generation+1, token); err != nil { // as if it had been restored meanwhile
		t.Error(err)
	}
	if err := heap.Void(ctx, c, before.Company(c).Generation, token); err != nil {
		t.Error(err)
	}
	if _, err := heap.FetchAdd(ctx, x.Address, 1); err != nil {
		t.Error(err)
	}
	if err := heap.Change(ctx, message.RESTORE, message.Restore{Epoch: before.Epoch}); message.CodeOf(err) != message.Stale {
		t.Errorf("the restore is done later: %v", err)
	}
}

// The cluster takes snapshots by itself, and removes those that it has taken; others stay.
func TestSchedule(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, restorable)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.any().heap
	mine := must[client.Snapped](t)(heap.Snap(ctx, "by hand"))
	if err := heap.Schedule(ctx, message.Schedule{EveryMS: 1000, Keep: 2}); err != nil {
		t.Fatal(err)
	}
	first := ""
	h.wait("the first snapshot of the schedule to go", func() bool {
		list := must[[]message.Snapshot](t)(heap.Snapshots(ctx))
		if len(list) > 1 && first == "" {
			first = list[1].ID
		}
		if list[0].ID != mine.ID || len(list) > 4 {
			t.Fatalf("%+v", list)
		}
		return len(list) == 3 && list[1].ID != first && list[2].Scheduled && list[2].Note == "every 1s"
	})
	if err := heap.Schedule(ctx, message.Schedule{}); err != nil {
		t.Error(err)
	}
}

// A company without a majority costs a snapshot a few seconds and the others a second; it can be left out.
func TestSnapWithout(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 5, -1, restorable)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.nodes[2].heap
	d := must[*message.Directory](t)(heap.Decided(ctx))
	h.stop(0)
	h.stop(1)
	var dead []message.CompanyID
	for _, c := range d.Companies[1:] {
		if slices.Contains(c.OwnerNodes(), 0) && slices.Contains(c.OwnerNodes(), 1) {
			dead = append(dead, c.ID)
		}
	}
	if len(dead) == 0 || len(dead) == len(d.Companies)-1 {
		t.Fatalf("%v of %d companies are dead", dead, len(d.Companies)-1)
	}
	_, err := heap.Snap(ctx, "")
	if err == nil || !strings.Contains(err.Error(), "--without "+dead[0].String()) {
		t.Errorf("%v", err)
	}
	s := must[client.Snapped](t)(heap.SnapWithout(ctx, "half", dead...))
	if !s.Incomplete || s.Companies != len(d.Companies)-1-len(dead) {
		t.Errorf("%+v", s)
	}
	if _, err := heap.Restore(ctx, s.ID); message.CodeOf(err) != message.InvalidArgument {
		t.Errorf("companies that were left out can be lost: %v", err)
	}

	var file bytes.Buffer
	must[client.SnapFile](t)(heap.SaveSnapshot(ctx, &file, s.ID, "", nil))
	other := newHerd(t, 1, -1, restorable).any().heap
	if loaded := must[client.SnapFile](t)(other.LoadSnapshot(ctx, &file, nil)); !loaded.Incomplete {
		t.Errorf("the file does not say that companies are missing: %+v", loaded)
	}
	if _, err := other.Restore(ctx, s.ID); err == nil || !strings.Contains(err.Error(), "left out") {
		t.Errorf("restoring the file: %v", err)
	}
}
