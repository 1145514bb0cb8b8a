package pagestore

import (
	"iter"
	"math/bits"
	"runtime"
	"slices"
)

// Snapshot is an immutable view of a store at one point in time.
type Snapshot struct {
	tree
	id  *byte // Store.id
	pin *pin  // keeps the snapshot's pages from returning to the arena; nil without an arena
}

// Snapshot returns a snapshot of the current contents. It modifies the store's metadata, so it must not run concurrently with
// reads of the store.
func (s *Store) Snapshot() *Snapshot { return new(s.endGeneration()) }

// endGeneration starts a new generation, in which all that exists counts as shared. It returns the snapshot that shares it.
func (s *Store) endGeneration() Snapshot {
	s.check()
	s.gen++
	s.seal = s.sum()
	if s.id == nil {
		s.id = new(byte)
	}
	return Snapshot{s.tree, s.id, s.tracker.addSnapshot(s.gen)}
}

// End releases the snapshot, which must not be read afterward, and returns the pages that are no longer needed to the arena. If
// End is not called, they stay allocated until the snapshot is garbage collected.
func (s *Snapshot) End() {
	s.tree = tree{}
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
	s.check()
	view := *s
	view.top = slices.Clone(s.top)
	view.seal = view.sum()
	for i := range s.existing(i, n) {
		// Chunks and groups are copied before their first change, because s still uses them.
		k := i / chunkPages
		if view.top[k] == s.top[k] {
			view.top[k] = new(*s.top[k])
		}
		g := view.groupOf(view.top[k], i)
		if g.exist == s.groupOf(s.top[k], i).exist {
			g.pages = slices.Clone(g.pages)
			g.seal = g.sum(i)
		}
		view.remove(view.top[k], g, i)
	}
	return &view
}

// Moment identifies a snapshot of a store. Since uses it to find what has changed between two snapshots.
type Moment struct {
	store *byte // Store.id
	gen   stamp // changes after the snapshot have this generation or a later one
}

// Moment returns the point at which the snapshot was taken.
func (s *Snapshot) Moment() Moment {
	s.check()
	return Moment{s.id, stampOf(s.gen)}
}

// Since compares the n pages starting at page i with an earlier snapshot, whose Moment is then. Both i and n must be multiples of
// groupPages. count is how many of the pages exist, and same reports that none has a change recorded since then.
//
// same alone does not prove that the range is unchanged, because a chunk that has lost all of its pages is removed together with
// its record of changes. The caller must also check that count is what it was in the earlier snapshot.
func (s *Snapshot) Since(then Moment, i, n uint64) (count uint64, same bool) {
	since := then.gen.value
	same = s.id == then.store && then.gen.intact() && since <= s.gen
	for end := min(i+n, s.end()); i < end; {
		c := s.chunkOf(i)
		step := min(end-i, chunkPages-i%chunkPages) // the pages of the range that are in this chunk

		switch {
		case c == nil: // no pages, and no record of changes
		case step == chunkPages: // the whole chunk, whose generation is that of its last change
			count += c.count
			same = same && c.gen < since
		default:
			for k := i; k < i+step; k += groupPages {
				g := s.groupOf(c, k)
				count += uint64(bits.OnesCount32(g.exist))
				same = same && g.changed < since
			}
		}
		i += step
	}
	return count, same
}

// Pages iterates over the existing pages among the n pages starting at page i, with their numbers. The caller must not modify the
// bytes.
func (s *Snapshot) Pages(i, n uint64) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		defer runtime.KeepAlive(s)
		s.tracker().prefetch(&s.tree, i, n)
		for k, p := range s.existing(i, n) {
			s.checkBytes(p, k, 0, size)
			if !yield(k, p.data[:]) {
				return
			}
		}
	}
}

// All iterates over the existing pages in order, with their offsets. The caller must not modify the bytes.
func (s *Snapshot) All() iter.Seq2[uint64, []byte] { return s.all(s, s.tracker()) }

// ReadAt fills p with the bytes that were at off when the snapshot was taken.
func (s *Snapshot) ReadAt(off uint64, p []byte) {
	s.readAt(s.tracker(), off, p)
	runtime.KeepAlive(s)
}
