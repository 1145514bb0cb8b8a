package pagestore

import (
	"bytes"
	"iter"
	"runtime"
	"slices"
	"unsafe"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// A store is a tree (tree.go): the slice top points to chunks, and the groups of each chunk point to its pages. A snapshot shares the
// whole tree with the store, and starts a new generation. A later write copies only the path to its page. Each level has its own
// test for whether it is still shared:
//
//	level            is shared if                        is copied by
//	top              topGen is not the store's gen       extend
//	chunk            its gen is not the store's          ownChunk
//	a group's list   its changed is not the store's gen  ownGroup
//	page             its bit in group.own is clear       mutable
//
// The generations also tell what has changed between two snapshots (Since), which lets a caller skip the unchanged ranges.
//
// A store or a snapshot that becomes unreachable returns its pages to the arena. The calls of runtime.KeepAlive prevent that
// while a method is still using the pages.

// Store holds the bytes of a window, addressed by offset. The zero Store contains only zeros, and allocates pages on the Go heap.
// A Store must not be copied.
type Store struct {
	tree
	tracker *tracker // returns unused pages to the arena (arena.go); nil without an arena
	id      *byte    // a pointer that identifies this store in a Moment; nil until the first snapshot
	retired uint64   // total pages copied or dropped while a snapshot might share them

	staged [sectorBytes]byte // where a write assembles the bytes whose CRC it needs

	changeTracker // for Changed (changes.go), which is independent of snapshots and of Since
}

// Resident returns the total size of the existing pages.
func (s *Store) Resident() uint64 {
	s.check()
	return s.count * size
}

// Retired returns the total size of the pages that the store has ever copied or dropped while a snapshot might share them. Its
// growth since a snapshot was taken is the memory that only that snapshot, or an older one, still holds.
func (s *Store) Retired() uint64 { return s.retired * size }

// All iterates over the existing pages in order, with their offsets. The caller must not modify the bytes.
func (s *Store) All() iter.Seq2[uint64, []byte] { return s.all(s, s.tracker) }

// ReadAt fills p with the bytes at off. Bytes that were never written are zero.
func (s *Store) ReadAt(off uint64, p []byte) {
	s.readAt(s.tracker, off, p)
	runtime.KeepAlive(s)
}

// WriteAt writes p at off. If p does not fit in the window, it writes nothing and returns an error.
func (s *Store) WriteAt(off uint64, p []byte) error {
	if off > Max || uint64(len(p)) > Max-off {
		return message.Errorf(message.OutOfBounds, "%d bytes at offset %d do not fit in a window of %d bytes", len(p), off, uint64(Max))
	}

	for len(p) > 0 {
		at := off % size
		n := min(uint64(len(p)), size-at)
		s.writePage(off/size, at, p[:n])
		p, off = p[n:], off+n
	}
	runtime.KeepAlive(s)
	return nil
}

// writePage writes p at the offset at in page i. Zeros go through zeroPage, so that they never create a page (PAGESTORE1).
func (s *Store) writePage(i, at uint64, p []byte) {
	if isZero(p) {
		s.zeroPage(i, at, uint64(len(p)))
		return
	}
	s.update(i, at, p)
}

// update writes p at the offset at in page i, and updates the checksums.
func (s *Store) update(i, at uint64, p []byte) {
	page, b := s.mutable(i, len(p) == size)
	for from, rest := at, p; len(rest) > 0; {
		n := min(uint64(len(rest)), sectorBytes-from%sectorBytes)
		sum := &page.sums[from/sectorBytes]
		if n == sectorBytes {
			copy(s.staged[:], rest) // the CRC would make the caller's slice escape to the heap
			*sum = sectorSum(integrity.Sum(s.staged[:]), i, from)
		} else {
			*sum ^= s.sumChange(from, b[from:from+n], rest[:n])
		}
		from, rest = from+n, rest[n:]
	}
	copy(b[at:], p)
}

// Zero clears n bytes at off, and drops the pages that become all zeros.
func (s *Store) Zero(off, n uint64) {
	end := s.end() * size // no pages exist beyond this offset
	if off >= end {
		return
	}

	n = min(n, end-off)
	for n > 0 {
		if s.top[off/(chunkPages*size)] == nil { // a chunk that does not exist is zero already, so skip to its end
			skip := min(n, chunkPages*size-off%(chunkPages*size))
			off, n = off+skip, n-skip
			continue
		}

		at := off % size
		part := min(n, size-at)
		s.zeroPage(off/size, at, part)
		off, n = off+part, n-part
	}
}

// zeroPage clears n bytes of page i, and drops the page if it becomes all zeros (PAGESTORE1).
func (s *Store) zeroPage(i, at, n uint64) {
	page := s.find(i)
	if page == nil {
		return
	}
	if n < size && s.hasZeros(page, i, at, at+n) { // nothing changes
		return
	}

	// Drop the page if its other bytes are zero. This reads nothing of a page that is cleared entirely, which might need disk I/O.
	if s.hasZeros(page, i, at+n, size) && s.hasZeros(page, i, 0, at) {
		s.drop(i)
		return
	}
	s.update(i, at, zeros[:n])
}

// hasZeros reports whether the bytes [from, to) of page i are all zero. It checks the sectors on which the answer rests.
func (s *Store) hasZeros(p *page, i, from, to uint64) bool {
	for from < to {
		n := min(to-from, sectorBytes-from%sectorBytes)
		zero := isZero(p.data[from : from+n])
		s.checkBytes(p, i, from, n)
		if !zero {
			return false
		}
		from += n
	}
	return true
}

func isZero(p []byte) bool {
	if len(p) == 0 {
		return true
	}
	return p[0] == 0 && bytes.Equal(p, zeros[:len(p)])
}

// ownChunk returns the chunk of page i for modification. It creates the chunk, or copies it if it is from an older generation.
func (s *Store) ownChunk(i uint64) *chunk {
	c, k := s.chunkOf(i), i/chunkPages
	if s.topGen != s.gen || uint64(len(s.top)) <= k {
		s.extend(k)
	}

	switch {
	case c == nil:
		// An earlier chunk may have had pages here, so all groups count as changed now.
		c = new(chunk)
		for n := range c.groups {
			g := &c.groups[n]
			g.changed = s.gen
			g.seal = g.sum(k*chunkPages + uint64(n)*groupPages)
		}
	case c.gen != s.gen:
		c = new(*c)
	default:
		return c
	}
	c.gen = s.gen
	c.seal = c.sum(i)
	s.top[k] = c
	return c
}

// ownGroup returns the chunk and the group of page i for modification, and records that the group has changed.
func (s *Store) ownGroup(i uint64) (*chunk, *group) {
	c := s.ownChunk(i)
	g := s.groupOf(c, i)
	if g.changed != s.gen {
		*g = group{exist: g.exist, changed: s.gen, pages: slices.Clone(g.pages)} // owns no page
		g.seal = g.sum(i)
	}
	return c, g
}

// extend copies top if a snapshot shares it, and grows it to include chunk k.
func (s *Store) extend(k uint64) {
	if s.topGen != s.gen {
		s.top = append([]*chunk(nil), s.top...)
		s.topGen = s.gen
	}
	for uint64(len(s.top)) <= k {
		s.top = append(s.top, nil)
	}
	s.seal = s.sum()
	if s.tracker != nil {
		s.tracker.setTree(s.tree)
	}
}

// mutable returns page i and its bytes for writing, and creates or copies it if necessary (PAGESTORE2). whole means that the caller
// will overwrite the whole page. A copy keeps the checksums of the original, so any damage stays visible.
//
// The bytes are a slice and not a *data, because slicing an array pointer reads from it as a nil check. That costs a cache miss, or
// a second page fault if the memory is new.
func (s *Store) mutable(i uint64, whole bool) (*page, []byte) {
	s.markChanged(i) // for Changed (changes.go)
	c, g := s.ownGroup(i)
	p := s.pageOf(g, i)
	if p == nil {
		p = s.insert(c, g, i)
	}
	if g.own&bitOf(i) != 0 {
		return p, unsafe.Slice((*byte)(unsafe.Pointer(p.data)), size)
	}

	g.own |= bitOf(i)
	g.seal = g.sum(i)
	old := p.data
	if old != nil && s.tracker != nil && s.tracker.noSnapshots() { // the snapshots that shared it have ended
		return p, old[:]
	}

	b := s.newPage(old, whole)
	if old != nil {
		s.retire(old, false) // false: a snapshot may share the old page
	}
	p.data = (*data)(b)
	p.seal = p.sum(i)
	return p, b
}

// insert adds page i to its chunk and its group, with the checksums of zeros, but without memory for its bytes.
func (t *tree) insert(c *chunk, g *group, i uint64) *page {
	if n := len(g.pages); n == cap(g.pages) { // grow in small steps, because doubling could waste 1% of the memory
		g.pages = append(slices.Grow([]page(nil), n+min(n+1, 4)), g.pages...)
	}
	at := g.position(i)
	g.pages = slices.Insert(g.pages, at, page{sums: zeroSums(i)})
	g.exist |= bitOf(i)
	c.count++
	t.count++
	g.seal = g.sum(i)
	c.seal = c.sum(i)
	t.seal = t.sum()
	return &g.pages[at]
}

// remove deletes page i from its chunk and its group.
func (t *tree) remove(c *chunk, g *group, i uint64) {
	at := g.position(i)
	g.pages = slices.Delete(g.pages, at, at+1)
	if len(g.pages) < cap(g.pages)/2 { // release a list that is mostly unused
		g.pages = slices.Clone(g.pages)
	}
	g.exist &^= bitOf(i)
	g.own &^= bitOf(i)
	c.count--
	t.count--
	g.seal = g.sum(i)
	c.seal = c.sum(i)
	t.seal = t.sum()
}

// newPage allocates a page that holds a copy of old, or zeros if old is nil. If whole is true, its contents are undefined.
func (s *Store) newPage(old *data, whole bool) []byte {
	var page []byte
	if s.tracker == nil {
		page = new(data)[:]
	} else {
		page = s.tracker.arena.Take()
		if old == nil && !whole {
			clear(page)
		}
	}

	if old != nil && !whole {
		copy(page, old[:])
	}
	return page
}

// retire disposes of a page that the store no longer uses. own means that no snapshot shares it.
func (s *Store) retire(p *data, own bool) {
	if !own {
		s.retired++
	}
	if s.tracker != nil {
		s.tracker.drop(p, s.gen, own)
	}
}

// drop removes page i, which must exist, and its chunk if that becomes empty.
func (s *Store) drop(i uint64) {
	s.markChanged(i)
	c, g := s.ownGroup(i)
	old, own := s.pageOf(g, i).data, g.own&bitOf(i) != 0
	s.remove(c, g, i)
	s.retire(old, own)
	if c.count == 0 {
		s.top[i/chunkPages] = nil
	}
}

// Check verifies PAGESTORE1 and PAGESTORE3. It is used in tests and after a state is loaded.
func (s *Store) Check() error {
	var count uint64
	for off, p := range s.All() {
		count++
		if isZero(p) {
			return message.Errorf(message.Internal, "page: PAGESTORE1: the stored page at offset %d contains only zeros", off)
		}
	}
	if count != s.count {
		return message.Errorf(message.Internal, "page: PAGESTORE3: found %d pages, but the counter is %d", count, s.count)
	}
	return nil
}
