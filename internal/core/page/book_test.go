package page

import (
	"bytes"
	"runtime"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/testing/allocs"
	"dmalloc/internal/testing/slow"
)

// strict is an arena that spoils what comes back, and notices pages that come back twice or were never its own.
type strict struct {
	mu    sync.Mutex
	taken map[*[size]byte]bool
	free  []*[size]byte
	wrong string
}

func newStrict() *strict { return &strict{taken: map[*[size]byte]bool{}} }

func (a *strict) Take() []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := new([size]byte)
	if n := len(a.free); n > 0 {
		p, a.free = a.free[n-1], a.free[:n-1]
	} else {
		spoil(p)
	}
	a.taken[p] = true
	return p[:]
}

func (a *strict) Give(p *[size]byte) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.taken[p] {
		a.wrong = "a page came back that was not out"
		return
	}
	delete(a.taken, p)
	spoil(p)
	a.free = append(a.free, p)
}

func (a *strict) Ahead(first *[size]byte, n int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.taken[first] || n < 1 {
		a.wrong = "a page is to be read that is not out"
	}
}

func (a *strict) out() uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	return uint64(len(a.taken)) * size
}

var spoilt = bytes.Repeat([]byte{0xdd}, size)

func spoil(p *[size]byte) { copy(p[:], spoilt) }

// With an arena the bytes are the same, and once all snapshots have ended it has out what the store needs.
func TestArenaAgainstFlat(t *testing.T) {
	slow.Sequential(t)
	againstFlat(t, func() (*Store, func()) {
		a := newStrict()
		s := New(a)
		return s, func() {
			if a.wrong != "" || a.out() != s.Resident() {
				t.Fatalf("%d bytes of pages are out, %d are needed %s", a.out(), s.Resident(), a.wrong)
			}
		}
	})
}

// A page stays out as long as a snapshot has it, and no longer.
func TestSnapshotsEnd(t *testing.T) {
	a := newStrict()
	s := New(a)
	put := func(i uint64, b byte) {
		if err := s.WriteAt(i*size, []byte{b}); err != nil {
			t.Fatal(err)
		}
	}
	var first, second *Snapshot
	for _, step := range []struct {
		name string
		do   func()
		want uint64 // pages that are out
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
		{"a write behind a snapshot that has ended", func() { s.Snapshot().End(); put(1, 4) }, 2},
		{"a page that goes", func() { s.Zero(0, size) }, 1},
	} {
		if step.do(); a.out() != step.want*size || a.wrong != "" {
			t.Errorf("after %s %d pages are out, want %d %s", step.name, a.out()/size, step.want, a.wrong)
		}
	}
	for range first.All() {
		t.Error("a snapshot that has ended has pages")
	}
}

// What is forgotten costs room until the collector finds it, and nothing else.
func TestForgotten(t *testing.T) {
	a := newStrict()
	kept := func() *Snapshot {
		s := New(a)
		for i := range uint64(600) {
			_ = s.WriteAt(i*size, []byte{1})
		}
		s.Snapshot()
		_ = s.WriteAt(0, []byte{2})
		return s.Snapshot()
	}()
	await := func(pages uint64) {
		t.Helper()
		for end := time.Now().Add(time.Minute); a.out() != pages*size; time.Sleep(time.Millisecond) {
			if runtime.GC(); time.Now().After(end) {
				t.Fatalf("%d pages are out, want %d", a.out()/size, pages)
			}
		}
	}
	await(600) // the store is gone, and its snapshot is not
	for off, p := range kept.All() {
		if want := byte(1); off > 0 && p[0] != want || off == 0 && p[0] != 2 {
			t.Fatalf("the page at %d begins with %d", off, p[0])
		}
	}
	kept.End()
	await(0)
	if a.wrong != "" {
		t.Error(a.wrong)
	}
}

// Run with -race: snapshots are read and end beside the writer of the store.
func TestEndsBesideWriter(t *testing.T) {
	a := newStrict()
	s := New(a)
	var wg sync.WaitGroup
	for round := range 50 {
		for i := range uint64(30) {
			_ = s.WriteAt(i*size, bytes.Repeat([]byte{byte(round + 1)}, 300))
		}
		snap := s.Snapshot()
		wg.Go(func() {
			for _, p := range snap.All() {
				if p[0] != byte(round+1) || p[299] != p[0] {
					t.Error("PAGE2: a snapshot changed")
				}
			}
			snap.End()
		})
	}
	wg.Wait()
	if a.out() != s.Resident() || a.wrong != "" {
		t.Errorf("%d bytes are out, %d are needed %s", a.out(), s.Resident(), a.wrong)
	}
}

// stack is the least that an arena can be.
type stack struct{ free []*[size]byte }

func (a *stack) Ahead(*[size]byte, int) {}

func (a *stack) Give(p *[size]byte) { a.free = append(a.free, p) }

func (a *stack) Take() []byte {
	if n := len(a.free); n > 0 {
		p := a.free[n-1]
		a.free = a.free[:n-1]
		return p[:]
	}
	return new([size]byte)[:]
}

func TestAllocationsInArena(t *testing.T) {
	s := New(new(stack))
	whole := bytes.Repeat([]byte{1}, size)
	allocs.Test(t,
		allocs.Operation{Name: "write a page", Do: func() { _ = s.WriteAt(size, whole) }},
		allocs.Operation{Name: "make a page and drop it", Do: func() { _ = s.WriteAt(2*size, whole); s.Zero(2*size, size) }},
	)
}
