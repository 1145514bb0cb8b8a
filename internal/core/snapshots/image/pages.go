package image

import "dmalloc/internal/core/company/pagestore"

// Hashing all pages for every snapshot would be slow. This file therefore remembers the name of each subtree that it has written,
// and reuses the name if the subtree's pages have not changed. A pagestore.Moment is a point in the history of a company's
// memory. s.Since(then, first, n) counts the pages that exist among the n pages from first, and reports whether none of them was
// modified after the moment then. A subtree of height h covers pagesPerSlot(h+1) pages.

// WrittenPages remembers the trees that WritePages has produced. Its zero value means that there are none.
type WrittenPages struct{ trees map[position]writtenTree }

// position identifies a subtree of the address window.
type position struct {
	height int
	first  uint64 // its first page
}

// writtenTree is a subtree as it was last written.
type writtenTree struct {
	name  Name
	pages uint64           // the number of its pages
	at    pagestore.Moment // when it was written
}

// WritePages writes the pages of a snapshot as a tree, and counts them. The root is nil if there are none. If the caller passes
// the same WrittenPages each time, WritePages skips the subtrees that have not changed since an earlier call. Its cost is then
// proportional to the changes.
func WritePages(sink Sink, s *pagestore.Snapshot, written *WrittenPages) (root *Name, count uint64, err error) {
	if written.trees == nil {
		written.trees = map[position]writtenTree{}
	}

	m := NewMemory(sink)
	m.onTree = func(height int, first uint64, name Name) { // remembers each tree that m writes, for the next call
		pages, _ := s.Since(s.Moment(), first, pagesPerSlot(height+1)) // used only to count the pages in the range
		written.trees[position{height, first}] = writtenTree{name, pages, s.Moment()}
	}
	if err := written.add(m, s, position{MaxHeight - 1, 0}); err != nil {
		return nil, 0, err
	}

	name, nonEmpty, err := m.End()
	if err != nil || !nonEmpty {
		return nil, 0, err
	}
	count, _ = s.Since(s.Moment(), 0, pagesPerSlot(MaxHeight)) // counts all pages
	return &name, count, nil
}

// add passes the pages of one subtree to m: as a whole by its old name if it is unchanged, and otherwise child by child.
func (w *WrittenPages) add(m *Memory, s *pagestore.Snapshot, at position) error {
	old := w.trees[at]
	count, same := s.Since(old.at, at.first, pagesPerSlot(at.height+1))
	if count == 0 {
		delete(w.trees, at)
		return nil
	}

	// Since cannot see that pages were removed, so the counts must be compared too.
	unchanged := same && count == old.pages
	// The height of the root depends on the last page, so the higher trees that could become the root are not reused.
	mayBecomeRoot := at.first == 0 && at.height != 0
	if unchanged && !mayBecomeRoot {
		// Reuse fails if the sink no longer has the tree. It is then written again below.
		if reused, err := m.reuse(at.height, at.first, old.name); reused || err != nil {
			return err
		}
	}

	if at.height == 0 {
		for i, p := range s.Pages(at.first, width) {
			if err := m.Page(i, p); err != nil {
				return err
			}
		}
		return nil
	}
	for i := range uint64(width) {
		child := position{height: at.height - 1, first: at.first + i*pagesPerSlot(at.height)}
		if err := w.add(m, s, child); err != nil {
			return err
		}
	}
	return nil
}
