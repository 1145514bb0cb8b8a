package pagestore

import (
	"bytes"
	"runtime"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/testing/allocs"
	"dmalloc/internal/testing/slow"
)

// strictArena poisons freed pages, and detects double frees and frees of foreign pages.
type strictArena struct {
	mu        sync.Mutex
	taken     map[*[size]byte]bool
	free      []*[size]byte
	violation string
}

func newStrictArena() *strictArena { return &strictArena{taken: map[*[size]byte]bool{}} }

func (a *strictArena) Take() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := new([size]byte)
	if n := len(a.free); n > 0 {
		p, a.free = a.free[n-1], a.free[:n-1]
	} else {
		poison(p)
	}
	a.taken[p] = true
	return p[:]
}

func (a *strictArena) Give(p *[size]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.taken[p] {
		a.violation = "Give of a page that is not allocated"
		return
	}
	delete(a.taken, p)
	poison(p)
	a.free = append(a.free, p)
}

func (a *strictArena) Ahead(first *[size]byte, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.taken[first] || n < 1 {
		a.violation = "Ahead of a page that is not allocated"
	}
}

func (a *strictArena) allocated() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint64(len(a.taken)) * size
}

var poisoned = bytes.Repeat([]byte{0xdd}, size)

func poison(p *[size]byte) { copy(p[:], poisoned) }

// A store in an arena has the same contents, and once all snapshots have ended, only its own pages remain allocated.
func TestArenaAgainstFlat(t *testing.T) {
	slow.Sequential(t)
	againstFlat(t, func() (*Store, func()) {
		a := newStrictArena()
		s := New(0, a)
		return s, func() {
			if a.violation != "" || a.allocated() != s.Resident() {
				t.Fatalf("%d bytes of pages are allocated, %d are needed %s", a.allocated(), s.Resident(), a.violation)
			}
		}
	})
}

// A page stays allocated exactly as long as the store or a snapshot references it.
func TestSnapshotsEnd(t *testing.T) {
	a := newStrictArena()
	s := New(0, a)
	put := func(i uint64, b byte) {
		if err := s.WriteAt(i*size, []byte{b}); err != nil {
			t.Fatal(err)
		}
	}
	var first, second *Snapshot
	for _, step := range []struct {
		name string
		do   func()
		want uint64 // allocated pages
	}{
		{"two pages", func() { put(0, 1); put(1, 1) }, 2},
		{"a snapshot", func() { first = s.Snapshot() }, 2},
		{"a write", func() { put(0, 2) }, 3},
		{"a second snapshot", func() { second = s.Snapshot() }, 3},
		{"a write", func() { put(0, 3) }, 4},
		{"a write to what both have", func() { put(1, 3) }, 5},
		{"the end of the first", func() { first.End() }, 4},
		{"its end again", func() { first.End() }, 4},
		{"the end of the second", func() { second.End() }, 2},
		{"a write after a snapshot that has ended", func() { s.Snapshot().End(); put(1, 4) }, 2},
		{"a dropped page", func() { s.Zero(0, size) }, 1},
	} {
		if step.do(); a.allocated() != step.want*size || a.violation != "" {
			t.Errorf("after %s %d pages are allocated, want %d %s", step.name, a.allocated()/size, step.want, a.violation)
		}
	}
	for range first.All() {
		t.Error("a snapshot that has ended has pages")
	}
}

// The pages of an unreachable store or snapshot are returned once the garbage collector finds it.
func TestCollectorReturnsUnreachablePages(t *testing.T) {
	a := newStrictArena()
	kept := func() *Snapshot {
		s := New(0, a)
		for i := range uint64(600) {
			_ = s.WriteAt(i*size, []byte{1})
		}
		s.Snapshot()
		_ = s.WriteAt(0, []byte{2})
		return s.Snapshot()
	}()
	await := func(pages uint64) {
		t.Helper()
		for end := time.Now().Add(time.Minute); a.allocated() != pages*size; time.Sleep(time.Millisecond) {
			if runtime.GC(); time.Now().After(end) {
				t.Fatalf("%d pages are allocated, want %d", a.allocated()/size, pages)
			}
		}
	}
	await(600) // the store is unreachable, but its last snapshot is not
	for off, p := range kept.All() {
		if want := byte(1); off > 0 && p[0] != want || off == 0 && p[0] != 2 {
			t.Fatalf("the page at %d begins with %d", off, p[0])
		}
	}
	kept.End()
	await(0)
	if a.violation != "" {
		t.Error(a.violation)
	}
}

// Snapshots are read and ended concurrently with writes to the store. Run with -race.
func TestSnapshotsEndDuringWrites(t *testing.T) {
	a := newStrictArena()
	s := New(0, a)
	var wg sync.WaitGroup
	for round := range 50 {
		for i := range uint64(30) {
			_ = s.WriteAt(i*size, bytes.Repeat([]byte{byte(round + 1)}, 300))
		}
		snap := s.Snapshot()
		wg.Go(func() {
			for _, p := range snap.All() {
				if p[0] != byte(round+1) || p[299] != p[0] {
					t.Error("PAGESTORE2: a snapshot changed")
				}
			}
			snap.End()
		})
	}
	wg.Wait()
	if a.allocated() != s.Resident() || a.violation != "" {
		t.Errorf("%d bytes are allocated, %d are needed %s", a.allocated(), s.Resident(), a.violation)
	}
}

// stackArena is a minimal arena: a free list.
type stackArena struct{ free []*[size]byte }

func (a *stackArena) Ahead(*[size]byte, int) {}

func (a *stackArena) Give(p *[size]byte) { a.free = append(a.free, p) }

func (a *stackArena) Take() []byte {
	if n := len(a.free); n > 0 {
		p := a.free[n-1]
		a.free = a.free[:n-1]
		return p[:]
	}
	return new([size]byte)[:]
}

func TestAllocationsInArena(t *testing.T) {
	s := New(0, new(stackArena))
	whole := bytes.Repeat([]byte{1}, size)
	allocs.Test(t,
		allocs.Operation{Name: "write a page", Do: func() { _ = s.WriteAt(size, whole) }},
		allocs.Operation{Name: "make a page and drop it", Do: func() { _ = s.WriteAt(2*size, whole); s.Zero(2*size, size) }},
	)
}
