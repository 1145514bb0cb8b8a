package pagestore

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/testing/bitflip"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func caught(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

// scrubAll scrubs a store in steps of some pages, and returns their number.
func scrubAll(s *Store, pages int) (steps int) {
	var from uint64
	for done := false; !done; steps++ {
		from, done = s.Scrub(from, pages)
	}
	return steps
}

func put(s *Store, off uint64, p []byte) {
	if err := s.WriteAt(off, p); err != nil {
		panic(err)
	}
}

// usedPages are the pages that the operations use. A subject begins with every other one.
var usedPages = []uint64{0, 1, 2, 3, groupPages + 1, groupPages + 2, 2 * chunkPages, 2*chunkPages + 1}

// subject is a small store, some of whose pages a snapshot shares.
type subject struct {
	*Store
	earlier *Snapshot
}

func newSubject() subject {
	s := New(message.HeapBase, nil)
	s.SetIndex(1)
	s.Changed(0, 1, 1)
	s.SetIndex(2)
	for k := 0; k < len(usedPages); k += 2 {
		// A page with a single bit would be dropped if a flip cleared it.
		put(s, usedPages[k]*size+700, bytes.Repeat([]byte{1}, []int{1, 3000}[k/2%2]))
	}
	earlier := s.Snapshot()
	s.SetIndex(3)
	put(s, 2*size, []byte("changed"))
	return subject{s, earlier}
}

// operation returns a description of its result.
type operation struct {
	name    string
	changes bool
	do      func(subject) any
}

func sumOfPages(pages func(func(uint64, []byte) bool)) (sum uint32) {
	for at, p := range pages {
		sum = integrity.Extend(sum+uint32(at), p)
	}
	return sum
}

// operations returns reads of everything, then random changes, and then the reads again.
func operations(seed uint64) []operation {
	random := rand.New(rand.NewPCG(seed, 2))
	anyRange := func() (off, n uint64) {
		off = usedPages[random.IntN(len(usedPages))]*size + []uint64{0, 700, sectorBytes, random.Uint64N(size)}[random.IntN(4)]
		return off, []uint64{1, sectorBytes, size, 1 + random.Uint64N(size)}[random.IntN(4)]
	}

	var reads, changes []operation
	for range 20 {
		off, n := anyRange()
		reads = append(reads, operation{"ReadAt", false, func(s subject) any {
			p := make([]byte, n)
			s.ReadAt(off, p)
			return integrity.Sum(p)
		}})
	}
	for _, i := range usedPages {
		reads = append(reads, operation{"Changed", false, func(s subject) any { return s.Changed(i, 1, 4) }})
	}
	reads = append(reads, operation{"All", false, func(s subject) any { return sumOfPages(s.All()) }})

	for range random.IntN(12) {
		off, n := anyRange()
		if random.IntN(2) == 0 {
			changes = append(changes, operation{"Zero", true, func(s subject) any { s.Zero(off, n); return s.Resident() }})
		} else {
			changes = append(changes, operation{"WriteAt", true, func(s subject) any { return s.WriteAt(off, bytes.Repeat([]byte{7}, int(n))) }})
		}
	}

	var last []operation
	for i := range uint64(4) {
		first, n := []uint64{0, groupPages, 0, 2 * chunkPages}[i], []uint64{groupPages, chunkPages}[i/2]
		last = append(last,
			operation{"Since", false, func(s subject) any { return fmt.Sprint(s.Snapshot().Since(s.earlier.Moment(), first, n)) }},
			operation{"Pages", false, func(s subject) any { return sumOfPages(s.Snapshot().Pages(first, n)) }},
			operation{"Without", false, func(s subject) any { return sumOfPages(s.Snapshot().Without(first, 1).All()) }})
	}
	last = append(last, operation{"an earlier snapshot", false, func(s subject) any { return sumOfPages(s.earlier.All()) }})
	return slices.Concat(reads, changes, reads, last)
}

// PAGESTORE5. After a flip in a page or in a record, each operation gives the answer of an intact store or fails, and Scrub finds
// the flip.
func TestFlippedBitGivesNoWrongAnswer(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1)) // the collector must not meet a damaged pointer
	// The pages would get nearly all flips, so each of these fields gets an equal share.
	fields := []string{
		".data", ".sums", ".seal", ".exist", ".own", ".changed", ".groups.pages", ".gen", ".topGen", ".count", ".tree.top",
		".value", ".negated",
	}
	for seed := range uint64(slow.Rounds(600)) {
		if seed%50 == 0 {
			runtime.GC()
		}
		intact, damaged := newSubject(), newSubject()
		field := fields[seed%uint64(len(fields))]
		accept := func(r bitflip.Region) bool {
			if !strings.HasSuffix(r.Path, field) || r.Kind == bitflip.Unused {
				return false
			}
			if field == ".data" && seed%4 == 0 {
				return r.Kind == bitflip.Pointer
			}
			return field != ".tree.top" || r.Kind == bitflip.Length // a pointer to a chunk is followed in order to check it
		}
		region, bit, ok := bitflip.Pick(rand.New(rand.NewPCG(seed, 3)), bitflip.Regions(damaged.Store), accept)
		if !ok {
			t.Fatalf("a store has no field %s", field)
		}
		region.Flip(bit)
		flip := fmt.Sprintf("seed %d, bit %d of %s (%s)", seed, bit, region.Path, region.Kind)

		if caught(func() { scrubAll(damaged.Store, 1) }) == nil {
			t.Fatalf("%s: Scrub has found nothing", flip)
		}
		for _, op := range operations(seed) {
			var got any
			want := op.do(intact)
			err := caught(func() { got = op.do(damaged) })
			if err == nil && got != want {
				t.Fatalf("%s: %s has returned %v instead of %v", flip, op.name, got, want)
			}
			if err != nil && op.changes { // INTEGRITY1
				break
			}
		}
		if err := caught(func() { scrubAll(intact.Store, 1) }); err != nil {
			t.Fatalf("seed %d: a false alarm: %v", seed, err)
		}
	}
}

// A flip that makes bytes look like zeros must not decide that a page is dropped, or that a Zero has nothing to do.
func TestZeroIsNotMisled(t *testing.T) {
	for _, zeroAt := range []uint64{5, 3000} {
		var s Store
		put(&s, 5, []byte{1})
		put(&s, 3000, []byte{1})
		s.Flip(5, 0)
		if caught(func() { s.Zero(zeroAt, 1) }) == nil {
			t.Errorf("clearing byte %d has noticed nothing", zeroAt)
		}
	}
}

// A write to a part of a sector keeps its checksum right if it was right, and wrong if it was wrong.
func TestPartialWriteKeepsDamageVisible(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 4))
	for range 2000 {
		var s Store
		put(&s, 0, bytes.Repeat([]byte{3}, sectorBytes))
		n := 1 + random.Uint64N(sectorBytes-1)
		at := random.Uint64N(sectorBytes - n + 1)
		put(&s, at, bytes.Repeat([]byte{0x55}, int(n)))
		if err := caught(func() { scrubAll(&s, 1) }); err != nil {
			t.Fatalf("after a write of %d bytes at %d: %v", n, at, err)
		}

		flipped := random.Uint64N(sectorBytes)
		s.Flip(flipped, random.IntN(8))
		put(&s, at, bytes.Repeat([]byte{0xc1}, int(n)))
		if caught(func() { scrubAll(&s, 1) }) == nil {
			t.Fatalf("a write of %d bytes at %d has hidden a flip at %d", n, at, flipped)
		}
	}
}

func TestFlip(t *testing.T) {
	for name, arena := range map[string]Arena{"heap": nil, "arena": newStrictArena()} {
		s := New(0x5000_0000_0000, arena)
		put(s, size+600, []byte("balance=1000"))
		earlier := s.Snapshot()
		if s.Flip(0, 3) || !s.Flip(size+608, 3) {
			t.Fatalf("%s: Flip must succeed if and only if the page exists", name)
		}

		p := make([]byte, 12)
		if earlier.ReadAt(size+600, p); string(p) != "balance=1000" {
			t.Errorf("%s: an earlier snapshot has %q", name, p)
		}
		s.ReadAt(size, p) // another sector
		err := caught(func() { s.ReadAt(size+600, p) })
		if err == nil || err.Error() != "found damage in the 512 bytes at 0x500000001200" {
			t.Errorf("%s: the read gave %q, and the error %v", name, p, err)
		}
	}
}

// A store that is discarded for damage must not crash the cleanup, or give the arena a page that is not its own.
func TestDamagedStoreIsReleased(t *testing.T) {
	a := newStrictArena()
	s := New(0, a)
	put(s, 0, []byte{1})
	put(s, groupPages*size, []byte{1})
	s.find(0).data = new(data)
	s.tracker.releaseStore()
	if a.violation != "" || a.allocated() != size {
		t.Errorf("%d bytes are still allocated, want only the lost page; %s", a.allocated(), a.violation)
	}
}

func TestScrubIsBounded(t *testing.T) {
	var s Store
	for i := range uint64(100) {
		put(&s, i*37*size, []byte{1})
	}
	if steps := scrubAll(&s, 10); steps != 10 {
		t.Errorf("100 pages took %d steps of 10", steps)
	}
}

func TestSumsDependOnlyOnTheContents(t *testing.T) {
	sums := func(s *Store) (all []uint32) {
		for _, page := range s.Snapshot().Sums() {
			all = append(all, page...)
		}
		return all
	}
	var direct, edited, moved Store
	put(&direct, 600, []byte("text"))
	put(&moved, size+600, []byte("text"))
	put(&edited, 0, bytes.Repeat([]byte{1}, 2*size))
	edited.Zero(0, 600)
	put(&edited, 600, []byte("text"))
	edited.Zero(604, 2*size)
	if want := sums(&direct); !slices.Equal(sums(&edited), want) || slices.Equal(sums(&moved), want) {
		t.Errorf("the sums are %x, but %x after edits, and %x in another page", want, sums(&edited), sums(&moved))
	}
}

// If pageCRC were wrong, reads would only be slower, which no other test notices.
func TestPageCRC(t *testing.T) {
	var s Store
	p := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(p)
	put(&s, 77*size, p)
	if got, want := s.find(77).sums.pageCRC(77), integrity.Sum(p); got != want {
		t.Errorf("derived %08x, want %08x", got, want)
	}
}

// The tree and its checksums take little memory, however far apart the pages are.
func TestMemoryPerPage(t *testing.T) {
	slow.Skip(t)
	const n = 2048
	heap := func() float64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.GC() // pools and cleanups keep garbage for one more cycle
		runtime.ReadMemStats(&m)
		return float64(m.HeapAlloc)
	}
	for stride, limit := range map[uint64]float64{1: 0.016, 2: 0.019, groupPages: 0.03, chunkPages: 0.26} {
		s, before := new(Store), heap()
		for i := range uint64(n) {
			put(s, i*stride*size, []byte{1})
		}
		overhead := (heap()-before)/float64(s.Resident()) - 1
		t.Logf("one page of %d: %.2f%%", stride, 100*overhead)
		if overhead > limit {
			t.Errorf("with one page of %d, the overhead is %.2f%%", stride, 100*overhead)
		}
	}
}
