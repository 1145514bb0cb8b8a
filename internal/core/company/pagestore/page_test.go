package pagestore

import (
	"bytes"
	"math"
	"slices"
	"sync"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// flat is the size of the reference model, a byte slice for a small window that ends in the third chunk.
const flat = 2*chunkPages*size + 3*size

// drawRange draws a range, favoring offsets near page and chunk boundaries.
func drawRange(t *rapid.T) (off, n uint64) {
	border := rapid.SampledFrom([]uint64{0, size, 3 * size, chunkPages * size, 2 * chunkPages * size, flat}).Draw(t, "border")
	off = min(border+rapid.Uint64Range(0, 2*size).Draw(t, "behind"), flat)
	off -= min(off, rapid.Uint64Range(0, 2*size).Draw(t, "before"))
	n = min(rapid.OneOf(rapid.Uint64Range(0, 40), rapid.Uint64Range(0, 3*size), rapid.SampledFrom([]uint64{size, flat})).Draw(t, "n"), flat-off)
	return off, n
}

func TestAgainstFlat(t *testing.T) {
	slow.Sequential(t)
	againstFlat(t, func() (*Store, func()) { return new(Store), func() {} })
}

// againstFlat compares stores with a flat byte slice. begin returns a new store, and a check to run whenever the store has no
// live snapshots.
func againstFlat(t *testing.T, begin func() (s *Store, settled func())) {
	type kept struct {
		s *Snapshot
		b []byte
	}
	model, unread := make([]byte, flat), bytes.Repeat([]byte{0xee}, flat)
	var unused [][]byte // copies of the model whose snapshots have ended
	end := func(t *rapid.T, k kept) {
		checkSnapshot(t, k.s, k.b)
		k.s.End()
		unused = append(unused, k.b)
	}
	rapid.Check(t, func(t *rapid.T) {
		s, settled := begin()
		clear(model)
		var snaps []kept
		t.Repeat(map[string]func(*rapid.T){
			"write": func(t *rapid.T) {
				off, n := drawRange(t)
				p := bytes.Repeat([]byte{rapid.Byte().Draw(t, "byte")}, int(min(n, 5*size)))
				if err := s.WriteAt(off, p); err != nil {
					t.Fatal(err)
				}
				copy(model[off:], p)
			},
			"zero": func(t *rapid.T) {
				off, n := drawRange(t)
				s.Zero(off, n)
				clear(model[off : off+n])
			},
			"snapshot": func(t *rapid.T) {
				if len(snaps) < 3 {
					var b []byte
					if n := len(unused); n > 0 {
						b, unused = unused[n-1][:0], unused[:n-1]
					}
					snaps = append(snaps, kept{s.Snapshot(), append(b, model...)})
				}
			},
			"end": func(t *rapid.T) {
				if len(snaps) > 0 {
					i := rapid.IntRange(0, len(snaps)-1).Draw(t, "which")
					end(t, snaps[i])
					snaps = slices.Delete(snaps, i, i+1)
				}
			},
			"read": func(t *rapid.T) {
				off, n := drawRange(t)
				p := scratch[:n]
				copy(p, unread)
				s.ReadAt(off, p)
				if !bytes.Equal(p, model[off:off+n]) {
					t.Fatalf("%d bytes at %d are not what was written", n, off)
				}
			},
			"reload": func(t *rapid.T) {
				l, next := begin()
				all := s.Snapshot()
				for off, p := range all.All() {
					if err := l.WriteAt(off, p); err != nil {
						t.Fatal(err)
					}
				}
				all.End()
				if l.Resident() != s.Resident() {
					t.Fatalf("%d bytes resident, %d after loading", s.Resident(), l.Resident())
				}
				if s.tracker != nil {
					s.tracker.releaseStore() // as the collector does
				}
				for _, k := range snaps {
					end(t, k)
				}
				s, settled, snaps = l, next, nil
			},
			"": func(t *rapid.T) {
				if err := s.Check(); err != nil {
					t.Fatal(err)
				}
				if len(snaps) == 0 {
					settled()
				}
			},
		})
		checkSnapshot(t, s.Snapshot(), model)
		for _, k := range snaps {
			end(t, k)
		}
	})
}

// scratch is reused, because allocating a buffer of this size costs more than the step that needs it.
var scratch = make([]byte, flat)

func checkSnapshot(t *rapid.T, s *Snapshot, want []byte) {
	p := scratch
	clear(p)
	last := -1
	for off, page := range s.All() {
		if int(off) <= last {
			t.Fatal("pages are out of order")
		}
		last = int(off)
		copy(p[off:], page)
	}
	if !bytes.Equal(p, want) {
		t.Fatal("PAGESTORE2: a snapshot changed, or does not list all that it holds")
	}
}

func TestSparse(t *testing.T) {
	var s Store
	if err := s.WriteAt(Max-1, []byte{0}); err != nil || s.Resident() != 0 {
		t.Errorf("a zero written to nothing: %v, %d bytes resident", err, s.Resident())
	}
	if err := s.WriteAt(Max-1, []byte{7}); err != nil || s.Resident() != size {
		t.Errorf("the last byte: %v, %d bytes resident", err, s.Resident())
	}
	for _, off := range []uint64{Max, Max + 1, math.MaxUint64} {
		if err := s.WriteAt(off, []byte{1}); message.CodeOf(err) != message.OutOfBounds {
			t.Errorf("a write at %d: %v", off, err)
		}
		p := []byte{9}
		s.ReadAt(off, p)
		s.Zero(off, math.MaxUint64)
		if p[0] != 0 {
			t.Errorf("read at %d gave %d", off, p[0])
		}
	}
	s.Zero(0, math.MaxUint64)
	if s.Resident() != 0 {
		t.Errorf("%d bytes resident after all was made zero", s.Resident())
	}
}

// Snapshots are read concurrently with writes to the store (PAGESTORE2). Run with -race.
func TestSnapshotReadsDuringWrites(t *testing.T) {
	var s Store
	var wg sync.WaitGroup
	for round := range 20 {
		for i := range uint64(30) {
			if err := s.WriteAt(i*i*1000, bytes.Repeat([]byte{byte(round + 1)}, 300)); err != nil {
				t.Fatal(err)
			}
		}
		s.Zero(uint64(round)*500, 4000)
		snap, want := s.Snapshot(), make([]byte, 1<<20)
		s.ReadAt(0, want)
		wg.Go(func() {
			got := make([]byte, len(want))
			for range 5 {
				clear(got)
				for off, page := range snap.All() {
					copy(got[off:], page)
				}
				if !bytes.Equal(got, want) {
					t.Error("PAGESTORE2: a snapshot changed")
				}
			}
		})
	}
	wg.Wait()
}

func BenchmarkWrite4KiB(b *testing.B) {
	var s Store
	p := bytes.Repeat([]byte{1}, size)
	var i uint64
	for b.Loop() {
		_ = s.WriteAt(i%(64<<20), p)
		i += size
	}
}

func BenchmarkSnapshotAndWrite(b *testing.B) {
	var s Store
	for off := uint64(0); off < 256<<20; off += size {
		_ = s.WriteAt(off, []byte{1})
	}
	for b.Loop() {
		s.Snapshot()
		_ = s.WriteAt(1000, []byte{2})
	}
}

// Retired counts the pages that a snapshot references but the store no longer does.
func TestLeftToSnapshots(t *testing.T) {
	var s Store
	put := func(i uint64, b byte) {
		if err := s.WriteAt(i*size, []byte{b}); err != nil {
			t.Fatal(err)
		}
	}
	for i := range uint64(8) {
		put(i, 1)
	}
	for _, step := range []struct {
		name string
		do   func()
		want uint64 // pages
	}{
		{"writes before a snapshot", func() { put(0, 2) }, 0},
		{"a snapshot", func() { s.Snapshot() }, 0},
		{"the first write to a page", func() { put(0, 3) }, 1},
		{"the second", func() { put(0, 4) }, 1},
		{"a page that becomes all zeros", func() { s.Zero(size, size) }, 2},
		{"one that only the store had", func() { put(9, 1); s.Zero(9*size, size) }, 2},
		{"one that the store had copied", func() { s.Zero(0, size) }, 2},
		{"another snapshot", func() { s.Snapshot(); put(2, 5) }, 3},
	} {
		if step.do(); s.Retired() != step.want*size {
			t.Errorf("after %s %d bytes were left to snapshots, want %d pages", step.name, s.Retired(), step.want)
		}
	}
}
