package page

import (
	"bytes"
	"iter"
	"runtime"

	"dmalloc/message"
)

const (
	size       = message.PageSize
	chunkPages = 512
	groupPages = 32 // pages that share a record of their last change

	// Max is how many bytes a store addresses.
	Max = message.WindowSize
)

type data [size]byte

var zeros data

// chunk holds 512 pages. It may be changed only by a store of its generation.
type chunk struct {
	gen   uint64
	count int                     // pages that exist
	own   [chunkPages / 64]uint64 // a bit for each page made since gen began, which no snapshot knows
	pages [chunkPages]*data
	// changed has the generation in which each group of pages last changed, or in which the chunk was created.
	changed [chunkPages / groupPages]uint64
}

func (c *chunk) owns(i uint64) bool { return c.own[i/64]&(1<<(i%64)) != 0 }

// Store is the bytes of a window by offset. Its zero value is all zeros, and has its pages in Go's memory. It must not be copied.
type Store struct {
	tracker *tracker // nil: the collector looks after the pages
	id      *byte    // tells stores apart; nil: it had no snapshot yet
	gen     uint64
	shared  bool // a snapshot has top
	top     []*chunk
	count   uint64 // pages that exist
	retired uint64 // pages that were copied or dropped while a snapshot might have them, ever
	changeTracker
}

// Snapshot is a store's bytes at one moment.
type Snapshot struct {
	top []*chunk
	at  Moment
	pin *pin // nil: the collector looks after the pages
}

// Snapshot keeps the bytes as they are now. It changes the store's bookkeeping, so it must not run
// beside reads of the store.
func (s *Store) Snapshot() *Snapshot {
	at, pinned := s.endGeneration()
	return &Snapshot{s.top, at, pinned}
}

func (s *Store) endGeneration() (Moment, *pin) {
	s.gen++
	s.shared = true
	if s.id == nil {
		s.id = new(byte)
	}
	return Moment{s.id, s.gen}, s.tracker.addSnapshot(s.gen)
}

// End says that nobody reads the snapshot any more, so that pages of an arena go back that nothing else has. Those of a snapshot
// that is not ended stay until the collector finds that nobody has it.
func (s *Snapshot) End() {
	s.top = nil
	if s.pin != nil {
		s.pin.tracker.endSnapshot(s.pin.gen)
	}
}

// lender is the book of an arena whose pages the snapshot has; nil: there is none.
func (s *Snapshot) tracker() *tracker {
	if s.pin == nil {
		return nil
	}
	return s.pin.tracker
}

// Moment tells snapshots of one store apart, and says what has changed between two of them.
type Moment struct {
	store *byte  // self of the store
	gen   uint64 // what changes in the store from then on is of this generation, or a later one
}

// Moment is when the snapshot was taken.
func (s *Snapshot) Moment() Moment { return s.at }

// Since counts the pages that exist among n pages from page i on. Both numbers must be multiples of 32. If same is true and the count
// is what it was at an earlier moment, the range has not changed since.
func (s *Snapshot) Since(then Moment, i, n uint64) (count uint64, same bool) {
	same = s.at.store == then.store && then.gen <= s.at.gen
	for end := min(i+n, uint64(len(s.top))*chunkPages); i < end; {
		c, in := s.top[i/chunkPages], i%chunkPages
		step := min(end-i, chunkPages-in)
		switch i += step; {
		case c == nil:
		case step == chunkPages:
			count, same = count+uint64(c.count), same && c.gen < then.gen
		default:
			for k, p := range c.pages[in : in+step] {
				if same = same && c.changed[(in+uint64(k))/groupPages] < then.gen; p != nil {
					count++
				}
			}
		}
	}
	return count, same
}

// Pages lists the existing pages among n pages from page i on, by number. The bytes must not be changed.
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

// Resident is how many bytes the existing pages take.
func (s *Store) Resident() uint64 { return s.count * size }

// Left is how many bytes of pages the store has ever left to snapshots: it copied or dropped them while there might be
// one that has them. What this grew by since a snapshot was taken is what only that snapshot, or an older one, still has.
func (s *Store) Left() uint64 { return s.retired * size }

// find returns page i, nil where it does not exist.
func find(top []*chunk, i uint64) *data {
	if k := i / chunkPages; k < uint64(len(top)) && top[k] != nil {
		return top[k].pages[i%chunkPages]
	}
	return nil
}

// all lists the pages in order. of has them: as long as somebody can reach it, they do not go back to an arena.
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

// All lists the existing pages with their offsets, in order. The bytes must not be changed.
func (s *Snapshot) All() iter.Seq2[uint64, []byte] { return all(s, s.tracker(), s.top) }

// All lists the existing pages with their offsets, in order. The bytes must not be changed.
func (s *Store) All() iter.Seq2[uint64, []byte] { return all(s, s.tracker, s.top) }

// ReadAt fills p. What was never written is zero.
func (s *Store) ReadAt(off uint64, p []byte) {
	readAt(s.tracker, s.top, off, p)
	runtime.KeepAlive(s)
}

// ReadAt fills p with the bytes as they were.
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

// WriteAt writes p, all of it or, where it would leave the window, nothing.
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

func (s *Store) writePage(i, at uint64, p []byte) {
	if isZero(p) {
		s.zeroPage(i, at, uint64(len(p)))
		return
	}
	copy(s.mutable(i, len(p) == size)[at:], p)
}

// Zero makes n bytes zero. Pages of which nothing is left are dropped.
func (s *Store) Zero(off, n uint64) {
	end := uint64(len(s.top)) * chunkPages * size // there is nothing behind it
	if off >= end {
		return
	}
	n = min(n, end-off)
	for n > 0 {
		if s.top[off/(chunkPages*size)] == nil {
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

// zeroPage keeps PAGE1: a page of which nothing is left is dropped.
func (s *Store) zeroPage(i, at, n uint64) {
	page := find(s.top, i)
	if page == nil || n < size && isZero(page[at:at+n]) {
		return
	}
	if isZero(page[at+n:]) && isZero(page[:at]) { // of a whole page nothing is read: it may have to come from a disk
		s.drop(i)
		return
	}
	clear(s.mutable(i, false)[at : at+n])
}

func isZero(p []byte) bool {
	return len(p) == 0 || p[0] == 0 && bytes.Equal(p, zeros[:len(p)])
}

// chunk returns the chunk of page i in the store's own generation, so that the page can be changed.
func (s *Store) chunk(i uint64) *chunk {
	k := i / chunkPages
	if s.shared || uint64(len(s.top)) <= k {
		s.extend(k)
	}
	c := s.top[k]
	switch {
	case c == nil:
		c = &chunk{gen: s.gen}
		for g := range c.changed {
			c.changed[g] = s.gen
		}
	case c.gen != s.gen:
		c = &chunk{gen: s.gen, count: c.count, pages: c.pages, changed: c.changed} // owns no page
	}
	s.top[k], c.changed[i%chunkPages/groupPages] = c, s.gen
	return c
}

// extend makes room for chunk k in a list that no snapshot has.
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

// mutable returns page i to write to, made or copied where need be (PAGE2); all of it is going to be written, or not. It is a
// slice, for to take one of a pointer reads from it, to see that it is not nil; reading first from new memory that is then
// written costs two page faults.
func (s *Store) mutable(i uint64, all bool) []byte {
	s.markChanged(i)
	c, in := s.chunk(i), i%chunkPages
	old := c.pages[in]
	if c.owns(in) && old != nil {
		return old[:]
	}
	if old != nil && s.tracker != nil && s.tracker.noSnapshots() {
		c.own[in/64] |= 1 << (in % 64)
		return old[:]
	}
	page := s.newPage(old, all)
	if old == nil {
		c.count++
		s.count++
	} else {
		s.retire(old, false)
	}
	c.pages[in] = (*data)(page)
	c.own[in/64] |= 1 << (in % 64)
	return page
}

// fresh is a new page with what an old one has, or with zeros; with anything if all of it is going to be written.
func (s *Store) newPage(old *data, all bool) []byte {
	var page []byte
	if s.tracker == nil {
		page = new(data)[:]
	} else if page = s.tracker.arena.Take(); old == nil && !all {
		clear(page)
	}
	if old != nil && !all {
		copy(page, old[:])
	}
	return page
}

// leave gives up a page that the store had.
func (s *Store) retire(p *data, own bool) {
	if !own {
		s.retired++
	}
	if s.tracker != nil {
		s.tracker.drop(p, s.gen, own)
	}
}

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

// Check verifies PAGE1 and PAGE3, for tests and for states that were loaded.
func (s *Store) Check() error {
	var count uint64
	for off, p := range s.All() {
		count++
		if isZero(p) {
			return message.Errorf(message.Internal, "page: PAGE1: the stored page at offset %d contains only zeros", off)
		}
	}
	if count != s.count {
		return message.Errorf(message.Internal, "page: PAGE3: found %d pages, but the counter is %d", count, s.count)
	}
	return nil
}
