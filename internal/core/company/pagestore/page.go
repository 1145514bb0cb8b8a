package pagestore

import (
	"bytes"
	"iter"
	"runtime"
	"slices"

	"dmalloc/message"
)

// A store is a tree of three levels: the slice top points to chunks, and each chunk points to its pages. A snapshot shares the
// whole tree with the store, and starts a new generation. A later write copies only the path to its page. Each level has its own
// test for whether it is still shared:
//
//	level  is shared if                   is copied by
//	top    Store.shared is set            extend
//	chunk  its gen is not the store's     Store.chunk
//	page   its bit in chunk.own is clear  mutable
//
// The generations also tell what has changed between two snapshots (Since), which lets a caller skip the unchanged ranges.
//
// A store or a snapshot that becomes unreachable returns its pages to the arena. The calls of runtime.KeepAlive prevent that
// while a method is still using the pages.

const (
	size       = message.PageSize
	chunkPages = 512
	groupPages = 32 // pages that share a record of their last change

	// Max is the size of a store's address range in bytes.
	Max = message.WindowSize
)

// data is the contents of a page.
type data [size]byte

var zeros data

// chunk holds 512 pages. It may be modified only while the store is in generation gen.
type chunk struct {
	gen   uint64
	count int                     // pages that exist
	own   [chunkPages / 64]uint64 // bitmap of the pages that no snapshot shares
	pages [chunkPages]*data
	// changed has the generation in which each group of pages last changed, or in which the chunk was created.
	changed [chunkPages / groupPages]uint64
}

// owns reports whether page i of the chunk is known to be in no snapshot, so that it may be modified in place.
func (c *chunk) owns(i uint64) bool { return c.own[i/64]&(1<<(i%64)) != 0 }

// Store holds the bytes of a window, addressed by offset. The zero Store contains only zeros, and allocates pages on the Go heap.
// A Store must not be copied.
type Store struct {
	tracker *tracker // returns unused pages to the arena (arena.go); nil without an arena
	id      *byte    // a pointer that identifies this store in a Moment; nil until the first snapshot
	gen     uint64   // the current generation; each snapshot starts a new one
	shared  bool     // top is shared with a snapshot
	top     []*chunk // top[k] has the pages from k*chunkPages on; nil if none of them exists
	count   uint64   // pages that exist
	retired uint64   // total pages copied or dropped while a snapshot might share them

	changeTracker // for Changed (changes.go), which is independent of snapshots and of Since
}

// Snapshot is an immutable view of a store at one point in time.
type Snapshot struct {
	top []*chunk
	at  Moment
	pin *pin // keeps the snapshot's pages from returning to the arena; nil without an arena
}

// Snapshot returns a snapshot of the current contents. It modifies the store's metadata, so it must not run concurrently with
// reads of the store.
func (s *Store) Snapshot() *Snapshot {
	at, pinned := s.endGeneration()
	return &Snapshot{s.top, at, pinned}
}

// endGeneration starts a new generation, in which all existing chunks count as shared. It returns the moment and the pin of the
// snapshot that shares them.
func (s *Store) endGeneration() (Moment, *pin) {
	s.gen++
	s.shared = true
	if s.id == nil {
		s.id = new(byte)
	}
	return Moment{s.id, s.gen}, s.tracker.addSnapshot(s.gen)
}

// End releases the snapshot, which must not be read afterward, and returns the pages that are no longer needed to the arena. If
// End is not called, they stay allocated until the snapshot is garbage collected.
func (s *Snapshot) End() {
	s.top = nil
	if s.pin != nil {
		s.pin.tracker.endSnapshot(s.pin.gen)
	}
}

// tracker returns the tracker of the snapshot's pages, or nil if the store has no arena.
func (s *Snapshot) tracker() *tracker {
	if s.pin == nil {
		return nil
	}
	return s.pin.tracker
}

// Without returns a view of the snapshot that lacks the n pages starting at page i. It is valid until s ends.
func (s *Snapshot) Without(i, n uint64) *Snapshot {
	view := &Snapshot{slices.Clone(s.top), s.at, s.pin}
	for end := min(i+n, uint64(len(s.top))*chunkPages); i < end; i++ {
		if k := i / chunkPages; find(s.top, i) != nil {
			if view.top[k] == s.top[k] { // copy the chunk before its first change, because s still uses it
				view.top[k] = new(*s.top[k])
			}
			view.top[k].pages[i%chunkPages] = nil
			view.top[k].count--
		}
	}
	return view
}

// Moment identifies a snapshot of a store. Since uses it to find what has changed between two snapshots.
type Moment struct {
	store *byte  // Store.id
	gen   uint64 // changes after the snapshot have this generation or a later one
}

// Moment returns the point at which the snapshot was taken.
func (s *Snapshot) Moment() Moment { return s.at }

// Since compares the n pages starting at page i with an earlier snapshot, whose Moment is then. Both i and n must be multiples of
// groupPages. count is how many of the pages exist, and same reports that none has a change recorded since then.
//
// same alone does not prove that the range is unchanged, because a chunk that has lost all of its pages is removed together with
// its record of changes. The caller must also check that count is what it was in the earlier snapshot.
func (s *Snapshot) Since(then Moment, i, n uint64) (count uint64, same bool) {
	same = s.at.store == then.store && then.gen <= s.at.gen
	for end := min(i+n, uint64(len(s.top))*chunkPages); i < end; {
		c, in := s.top[i/chunkPages], i%chunkPages // the chunk of page i, and the page's index within it
		step := min(end-i, chunkPages-in)          // the pages of the range that are in this chunk
		i += step

		switch {
		case c == nil: // no pages, and no record of changes
		case step == chunkPages: // the whole chunk, whose generation is that of its last change
			count += uint64(c.count)
			same = same && c.gen < then.gen
		default:
			for k, p := range c.pages[in : in+step] {
				group := (in + uint64(k)) / groupPages
				same = same && c.changed[group] < then.gen
				if p != nil {
					count++
				}
			}
		}
	}
	return count, same
}

// Pages iterates over the existing pages among the n pages starting at page i, with their numbers. The caller must not modify the
// bytes.
func (s *Snapshot) Pages(i, n uint64) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		defer runtime.KeepAlive(s)
		s.tracker().prefetch(s.top, i, n)
		for k := i; k < i+n; k++ {
			if p := find(s.top, k); p != nil && !yield(k, p[:]) {
				return
			}
		}
	}
}

// Resident returns the total size of the existing pages.
func (s *Store) Resident() uint64 { return s.count * size }

// Retired returns the total size of the pages that the store has ever copied or dropped while a snapshot might share them. Its
// growth since a snapshot was taken is the memory that only that snapshot, or an older one, still holds.
func (s *Store) Retired() uint64 { return s.retired * size }

// find returns page i, or nil if it does not exist.
func find(top []*chunk, i uint64) *data {
	if k := i / chunkPages; k < uint64(len(top)) && top[k] != nil {
		return top[k].pages[i%chunkPages]
	}
	return nil
}

// all iterates over the pages in order. It keeps source, the Store or Snapshot that holds them, alive so that they are not
// returned to the arena during the iteration.
func all(source any, b *tracker, top []*chunk) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		defer runtime.KeepAlive(source)
		for k, c := range top {
			if c == nil {
				continue
			}
			b.prefetch(top, uint64(k)*chunkPages, chunkPages)
			for i, p := range c.pages {
				if p != nil && !yield((uint64(k)*chunkPages+uint64(i))*size, p[:]) {
					return
				}
			}
		}
	}
}

// All iterates over the existing pages in order, with their offsets. The caller must not modify the bytes.
func (s *Snapshot) All() iter.Seq2[uint64, []byte] { return all(s, s.tracker(), s.top) }

// All iterates over the existing pages in order, with their offsets. The caller must not modify the bytes.
func (s *Store) All() iter.Seq2[uint64, []byte] { return all(s, s.tracker, s.top) }

// ReadAt fills p with the bytes at off. Bytes that were never written are zero.
func (s *Store) ReadAt(off uint64, p []byte) {
	readAt(s.tracker, s.top, off, p)
	runtime.KeepAlive(s)
}

// ReadAt fills p with the bytes that were at off when the snapshot was taken.
func (s *Snapshot) ReadAt(off uint64, p []byte) {
	readAt(s.tracker(), s.top, off, p)
	runtime.KeepAlive(s)
}

func readAt(b *tracker, top []*chunk, off uint64, p []byte) {
	if b != nil {
		b.prefetch(top, off/size, uint64(len(p))/size)
	}

	for len(p) > 0 {
		at := off % size
		n := min(uint64(len(p)), size-at)
		if page := find(top, off/size); page != nil {
			copy(p[:n], page[at:])
		} else {
			clear(p[:n])
		}
		p, off = p[n:], off+n
	}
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
	copy(s.mutable(i, len(p) == size)[at:], p)
}

// Zero clears n bytes at off, and drops the pages that become all zeros.
func (s *Store) Zero(off, n uint64) {
	end := uint64(len(s.top)) * chunkPages * size // no pages exist beyond this offset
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
	page := find(s.top, i)
	if page == nil {
		return
	}
	if n < size && isZero(page[at:at+n]) { // nothing changes
		return
	}

	// Drop the page if its other bytes are zero. This reads nothing of a page that is cleared entirely, which might need disk I/O.
	if isZero(page[at+n:]) && isZero(page[:at]) {
		s.drop(i)
		return
	}
	clear(s.mutable(i, false)[at : at+n]) // false: the rest of the page must keep its contents
}

func isZero(p []byte) bool {
	if len(p) == 0 {
		return true
	}
	return p[0] == 0 && bytes.Equal(p, zeros[:len(p)])
}

// chunk returns the chunk of page i for modification. It creates the chunk, or copies it if it is from an older generation. It
// also records that the page's group has changed.
func (s *Store) chunk(i uint64) *chunk {
	k := i / chunkPages
	if s.shared || uint64(len(s.top)) <= k {
		s.extend(k)
	}

	c := s.top[k]
	switch {
	case c == nil:
		// An earlier chunk may have had pages here, so all groups count as changed now.
		c = &chunk{gen: s.gen}
		for g := range c.changed {
			c.changed[g] = s.gen
		}
	case c.gen != s.gen:
		c = &chunk{gen: s.gen, count: c.count, pages: c.pages, changed: c.changed} // owns no page
	}
	s.top[k] = c
	c.changed[i%chunkPages/groupPages] = s.gen
	return c
}

// extend copies top if a snapshot shares it, and grows it to include chunk k.
func (s *Store) extend(k uint64) {
	if s.shared {
		s.top = append([]*chunk(nil), s.top...)
		s.shared = false
	}
	for uint64(len(s.top)) <= k {
		s.top = append(s.top, nil)
	}
	if s.tracker != nil {
		s.tracker.setTop(s.top)
	}
}

// mutable returns page i for writing, and creates or copies it if necessary (PAGESTORE2). whole means that the caller will overwrite
// the whole page.
//
// The result is a slice and not a *data, to save a page fault. Slicing an array pointer reads from it as a nil check, and reading
// new memory before writing it costs two page faults instead of one.
func (s *Store) mutable(i uint64, whole bool) []byte {
	s.markChanged(i) // for Changed (changes.go)
	c, in := s.chunk(i), i%chunkPages
	old := c.pages[in]
	if c.owns(in) && old != nil {
		return old[:]
	}
	if old != nil && s.tracker != nil && s.tracker.noSnapshots() { // the snapshots that shared it have ended
		c.own[in/64] |= 1 << (in % 64)
		return old[:]
	}

	page := s.newPage(old, whole)
	if old == nil {
		c.count++
		s.count++
	} else {
		s.retire(old, false) // false: a snapshot may share the old page
	}
	c.pages[in] = (*data)(page)
	c.own[in/64] |= 1 << (in % 64)
	return page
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
	c, in := s.chunk(i), i%chunkPages
	s.retire(c.pages[in], c.owns(in))
	c.pages[in] = nil
	c.count--
	s.count--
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
