package pagestore

import (
	"iter"
	"math/bits"
	"runtime"

	"dmalloc/message"
)

// This file defines the tree that a store shares with its snapshots, and reads it. Every step down the tree checks what it finds
// (guard.go).

const (
	size        = message.PageSize
	sectorBytes = 512 // bytes that share a checksum
	groupPages  = 32
	chunkPages  = 512

	// Max is the size of a store's address range in bytes.
	Max = message.WindowSize
)

// tree is the contents of a store or of a snapshot.
type tree struct {
	base  message.Addr // the address of offset 0, by which damage is reported
	top   []*chunk     // top[k] has the pages from k*chunkPages on; nil if none of them exists
	count uint64       // pages that exist
	// gen is the store's current generation, or the one that a snapshot has started. topGen is the one in which top was copied.
	gen, topGen uint64
	seal        uint64
}

// chunk holds 512 pages. It may be modified only while the store is in generation gen.
type chunk struct {
	gen    uint64
	count  uint64 // pages that exist
	seal   uint64
	groups [chunkPages / groupPages]group
}

// group holds 32 pages. It lists only those that exist, so that a sparse store pays for no others.
type group struct {
	exist   uint32 // bitmap of the pages that exist
	own     uint32 // bitmap of the pages that no snapshot shares; valid only in the generation changed
	changed uint64 // the generation in which a page last changed, or in which the chunk was created
	pages   []page // one for each bit of exist, in order
	seal    uint64
}

// page is a page that exists.
type page struct {
	data *data
	seal uint64
	sums pageSums
}

// data is the contents of a page.
type data [size]byte

// pageSums has a checksum for each sector of a page: see sectorSum.
type pageSums [size / sectorBytes]uint32

// bitOf returns the bit of page i in the bitmaps of its group.
func bitOf(i uint64) uint32 { return 1 << (i % groupPages) }

// position returns where page i is in g.pages, or where it would be inserted.
func (g *group) position(i uint64) int { return bits.OnesCount32(g.exist & (bitOf(i) - 1)) }

// end returns the number of a page from which on none exists.
func (t *tree) end() uint64 {
	t.check()
	return uint64(len(t.top)) * chunkPages
}

// chunkOf returns the chunk of page i, or nil if it has no pages.
func (t *tree) chunkOf(i uint64) *chunk {
	if i >= t.end() {
		return nil
	}
	c := t.top[i/chunkPages]
	if c != nil && c.seal != c.sum(i) {
		t.failIndex(i)
	}
	return c
}

// groupOf returns the group of page i, whose chunk is c.
func (t *tree) groupOf(c *chunk, i uint64) *group {
	g := &c.groups[i%chunkPages/groupPages]
	if g.seal != g.sum(i) {
		t.failIndex(i)
	}
	return g
}

// pageOf returns page i, whose group is g, or nil if it does not exist.
func (t *tree) pageOf(g *group, i uint64) *page {
	if g.exist&bitOf(i) == 0 {
		return nil
	}
	p := &g.pages[g.position(i)]
	if p.seal != p.sum(i) {
		t.failIndex(i)
	}
	return p
}

// find returns page i, or nil if it does not exist. It does not read or check the page's bytes.
func (t *tree) find(i uint64) *page {
	c := t.chunkOf(i)
	if c == nil {
		return nil
	}
	return t.pageOf(t.groupOf(c, i), i)
}

// existing iterates over the existing pages among the n pages starting at page i, with their numbers. It does not read or check
// their bytes.
func (t *tree) existing(i, n uint64) iter.Seq2[uint64, *page] {
	return func(yield func(uint64, *page) bool) {
		for i, end := i, min(i+n, t.end()); i < end; {
			c := t.chunkOf(i)
			if c == nil {
				i += chunkPages - i%chunkPages
				continue
			}

			g := t.groupOf(c, i)
			for groupEnd := min(end, i+groupPages-i%groupPages); i < groupEnd; i++ {
				if p := t.pageOf(g, i); p != nil && !yield(i, p) {
					return
				}
			}
		}
	}
}

// all iterates over the pages in order, with their offsets. It keeps source, the Store or Snapshot that holds them, alive so that
// they are not returned to the arena during the iteration.
func (t *tree) all(source any, b *tracker) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		defer runtime.KeepAlive(source)
		for first := uint64(0); first < t.end(); first += chunkPages {
			b.prefetch(t, first, chunkPages)
			for i, p := range t.existing(first, chunkPages) {
				t.checkBytes(p, i, 0, size)
				if !yield(i*size, p.data[:]) {
					return
				}
			}
		}
	}
}

func (t *tree) readAt(b *tracker, off uint64, p []byte) {
	if b != nil {
		b.prefetch(t, off/size, uint64(len(p))/size)
	}

	for len(p) > 0 {
		i, at := off/size, off%size
		n := min(uint64(len(p)), size-at)
		if page := t.find(i); page != nil {
			// The check follows the copy, so that it also sees a bit that flips between the two.
			copy(p[:n], page.data[at:])
			t.checkBytes(page, i, at, n)
		} else {
			clear(p[:n])
		}
		p, off = p[n:], off+n
	}
}
