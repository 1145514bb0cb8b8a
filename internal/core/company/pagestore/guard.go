package pagestore

import (
	"iter"
	"runtime"
	"unsafe"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// This file detects damage (PAGESTORE5). The bytes of a page have a CRC-32C for each sector. Each record of the tree has a seal,
// which is the XOR of its other fields and of its position. That is enough for a flipped bit, and costs almost nothing. Because the
// position counts, a pointer that has come to lead to another intact record does not pass.

var (
	zeros   data
	zeroCRC = integrity.Sum(zeros[:sectorBytes])
)

// sectorSum returns the checksum of the sector at the offset at in page i, given the CRC of its bytes.
func sectorSum(crc uint32, i, at uint64) uint32 { return crc ^ uint32((i*size+at)/sectorBytes) }

// zeroSums returns the checksums that page i has if it contains only zeros.
func zeroSums(i uint64) (sums pageSums) {
	for k := range sums {
		sums[k] = sectorSum(zeroCRC, i, uint64(k)*sectorBytes)
	}
	return sums
}

// checkSector checks b, which is the sector at the offset at in page i, or a copy of it.
func (t *tree) checkSector(p *page, i, at uint64, b []byte) {
	if p.sums[at/sectorBytes] != sectorSum(integrity.Sum(b), i, at) {
		integrity.Fail("the %d bytes at %s", sectorBytes, t.base+message.Addr(i*size+at))
	}
}

// checkBytes checks the sectors that contain the n bytes at the offset at in page i.
func (t *tree) checkBytes(p *page, i, at, n uint64) {
	// One CRC of a whole page takes about half as long as those of its sectors. If it differs, the loop finds the sector.
	if n == size && integrity.Sum(p.data[:]) == p.sums.pageCRC(i) {
		return
	}
	for from := at - at%sectorBytes; from < at+n; from += sectorBytes {
		t.checkSector(p, i, from, p.data[from:from+sectorBytes])
	}
}

// address returns a pointer as a number. The garbage collector does not move what is on the heap.
func address[T any](p *T) uint64 { return uint64(uintptr(unsafe.Pointer(p))) }

func sliceSum[T any](s []T) uint64 {
	return address(unsafe.SliceData(s)) ^ uint64(len(s)) ^ uint64(cap(s))
}

// The sum of a record is what its seal must be. i is the number of a page in it.

func (t *tree) sum() uint64 { return uint64(t.base) ^ sliceSum(t.top) ^ t.count ^ t.gen ^ t.topGen }

func (c *chunk) sum(i uint64) uint64 { return i/chunkPages<<48 ^ c.gen ^ c.count }

func (g *group) sum(i uint64) uint64 {
	return i/groupPages<<40 ^ uint64(g.exist)<<32 ^ uint64(g.own) ^ g.changed ^ sliceSum(g.pages)
}

func (p *page) sum(i uint64) uint64 { return i<<40 ^ address(p.data) }

func (t *tree) check() {
	if t.seal != t.sum() {
		integrity.Fail("the index of pages")
	}
}

// failIndex reports damage in a record on the path to page i.
func (t *tree) failIndex(i uint64) {
	integrity.Fail("the index of the pages at %s", t.base+message.Addr(i*size))
}

// stamp is a number with a second, negated copy. Its zero value is 0.
type stamp struct{ value, negated uint64 }

func stampOf(value uint64) stamp { return stamp{value, -value} }

func (s stamp) intact() bool { return s.value == -s.negated }

// Scrub checks up to the given number of existing pages, starting at the offset from, and all records that lead to them. It returns
// the offset at which to continue, unless it has reached the end. It may be called concurrently with other reads.
func (s *Store) Scrub(from uint64, pages int) (next uint64, done bool) {
	defer runtime.KeepAlive(s)
	for i := from / size; i < max(s.end(), s.trackedPages()); i += chunkPages - i%chunkPages {
		if pages <= 0 {
			return i * size, false
		}
		// A chunk counts for a page if it has a record of changes, so that the work is bounded even if its pages are gone.
		tracked := i%chunkPages == 0 && s.checkChanges(i)

		rest := chunkPages - i%chunkPages
		s.tracker.prefetch(&s.tree, i, min(rest, uint64(pages)))
		for k, p := range s.existing(i, rest) {
			if pages == 0 {
				return k * size, false
			}
			s.checkBytes(p, k, 0, size)
			pages--
		}
		if tracked {
			pages--
		}
	}
	return 0, true
}

// Sums iterates over the existing pages in order, with their offsets and their stored checksums. It does not read the pages. Stores
// with equal contents have equal sums. The caller must not modify them.
func (s *Snapshot) Sums() iter.Seq2[uint64, []uint32] {
	return func(yield func(uint64, []uint32) bool) {
		for i, p := range s.existing(0, s.end()) {
			if !yield(i*size, p.sums[:]) {
				return
			}
		}
	}
}

// Flip injects a fault: it inverts a bit, from 0 to 7, of the byte at off, and leaves the checksum as it is. Snapshots that were taken
// earlier stay intact. It reports false if the byte is in no existing page, so that no memory holds it.
func (s *Store) Flip(off uint64, bit int) bool {
	if s.find(off/size) == nil {
		return false
	}
	_, b := s.mutable(off/size, false)
	b[off%size] ^= 1 << bit
	runtime.KeepAlive(s)
	return true
}
