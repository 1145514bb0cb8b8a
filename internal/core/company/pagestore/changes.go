package pagestore

import (
	"sync"

	"dmalloc/internal/core/integrity"
)

// This file lets a company ask when pages last changed, with which it validates read-only transactions and large reads.
//
// The store always records the last change of each chunk. It records those of a chunk's pages only from the first question about
// that chunk on, because they take memory. An answer may therefore report a change that did not happen, but never misses one.

// changeTracker records when pages last changed. Its times are upper bounds.
type changeTracker struct {
	begin stamp // when tracking began; earlier changes, such as those in a loaded snapshot, are unknown
	now   stamp // the latest time from SetIndex

	mu      sync.Mutex // lets concurrent readers extend changes; a writer has the store to itself
	changes []chunkChanges
}

// chunkChanges outlives the chunk that it describes, because dropping a chunk's last page is a change too.
type chunkChanges struct {
	last  stamp
	pages *[chunkPages]stamp // nil until the first question
}

// SetIndex sets the logical time, such as a log index, that is recorded for subsequent changes. It must not decrease.
func (m *changeTracker) SetIndex(at uint64) {
	m.start(at)
	m.now = stampOf(at)
}

// start begins the tracking, unless it has begun.
func (m *changeTracker) start(now uint64) {
	if m.begin.time() == 0 {
		m.begin = stampOf(now)
	}
}

// time returns a time that the tracker has recorded. A damaged one could hide a change.
func (s stamp) time() uint64 {
	if !s.intact() {
		integrity.Fail("the record of changed pages")
	}
	return s.value
}

// changesAt returns the record of the chunk that contains a page.
func (m *changeTracker) changesAt(page uint64) *chunkChanges {
	k := int(page / chunkPages)
	if k >= len(m.changes) {
		m.changes = append(m.changes, make([]chunkChanges, k+1-len(m.changes))...)
	}
	return &m.changes[k]
}

func (m *changeTracker) markChanged(page uint64) {
	c := m.changesAt(page)
	c.last = m.now
	if c.pages != nil {
		c.pages[page%chunkPages] = m.now
	}
}

// visitChanges calls f with the time of the last change to each of the n pages starting at first.
func (m *changeTracker) visitChanges(first, n, now uint64, f func(page, at uint64)) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.start(now)
	for page := first; page < first+n; page++ {
		c := m.changesAt(page)
		if c.pages == nil {
			c.pages = new([chunkPages]stamp)
			for i := range c.pages {
				c.pages[i] = c.last
			}
		}
		f(page, max(m.begin.time(), c.pages[page%chunkPages].time()))
	}
}

// trackedPages returns the number of a page from which on no change is recorded.
func (m *changeTracker) trackedPages() uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	return uint64(len(m.changes)) * chunkPages
}

// checkChanges checks the times of the chunk that contains a page, and reports whether it has one for each of its pages.
func (m *changeTracker) checkChanges(page uint64) (detailed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()

	m.begin.time()
	m.now.time()
	c := m.changesAt(page)
	c.last.time()
	if c.pages == nil {
		return false
	}
	for _, at := range c.pages {
		at.time()
	}
	return true
}

// Changed returns an upper bound, at most now, on the time of the last change to the n pages starting at first. It may be called
// concurrently with other reads.
func (m *changeTracker) Changed(first, n, now uint64) (last uint64) {
	m.visitChanges(first, n, now, func(_, at uint64) { last = max(last, at) })
	return last
}

// Run is a series of consecutive pages.
type Run struct{ First, Pages uint64 }

// ChangedSince lists, in order, those of the n pages starting at first for which Changed is since or later.
func (m *changeTracker) ChangedSince(first, n, since, now uint64) (runs []Run) {
	m.visitChanges(first, n, now, func(page, at uint64) {
		last := len(runs) - 1
		switch {
		case at < since:
		case last >= 0 && runs[last].First+runs[last].Pages == page:
			runs[last].Pages++
		default:
			runs = append(runs, Run{First: page, Pages: 1})
		}
	})
	return runs
}
