package coherence

import (
	"slices"

	"dmalloc/message"
)

// This file has what the home does only for a sparse mapping (COHERENCE10). Such a mapping has up to 2^30 pages, and the log stores
// none of them. A page is blank until the home first grants it, and is then touched (and dirty) until a member discards it.

// pagesOf returns the number of pages that programs can address in a mapping.
func pagesOf(m *message.Mapping) int {
	if m.Sparse() {
		return int(m.Span / message.PageSize)
	}
	return m.Pages()
}

// unitOf returns the unit that contains a page. A sparse mapping has only one.
func unitOf(m *message.Mapping, page int) int {
	if m.Sparse() {
		return 0
	}
	return page / m.UnitPages()
}

func (p pageInfo) isTouched() bool { return p.holders != 0 || p.lost }

// inheritSparse takes over from the previous home which pages may have been touched. Without one, any page may have been.
func (h *Home) inheritSparse(previous *Home) {
	if previous == nil {
		h.pages.rest.dirty = true
		return
	}

	h.pages.rest.dirty = previous.pages.rest.dirty
	for first, end := range previous.pages.extents(0, h.pages.count) {
		for i := first; i < end; i++ {
			h.pages.at(i).dirty = previous.pages.get(i).dirty
		}
	}
}

// recoverSparse ends the recovery. A page without a record is blank, unless an absent member may have touched it (COHERENCE6).
func (h *Home) recoverSparse() {
	lost := h.pages.rest.dirty && len(h.m.Absent()) > 0
	h.pages.rest = pageInfo{dirty: lost, lost: lost}
	h.touched = h.pages.countIf(0, h.pages.count, func(p pageInfo) bool { return p.holders != 0 })
}

// Touched returns the number of pages that the members have, and whether a request waits because that has reached the quota.
func (h *Home) Touched() (pages int, starved bool) { return h.touched, h.starved }

// TouchedRun returns how many consecutive pages, from first on and at most n, are touched and not about to be discarded.
func (h *Home) TouchedRun(first, n int) int {
	n = min(n, h.pagesBeforeDiscards(first))
	for i := range n {
		if !h.pages.get(first + i).isTouched() {
			return i
		}
	}
	return n
}

// SetQuota sets the number of pages that may be touched. It is 0 at the start of each epoch.
func (h *Home) SetQuota(pages int) {
	h.quota = pages
	h.advance()
}

// blankGrant returns the most pages to grant for a request that begins with a blank page. It is 0 if the request must wait for
// a higher quota.
func (h *Home) blankGrant(r pageRun) int {
	several := min(max(r.n, firstUse), h.pages.count-r.first)
	if !h.m.Sparse() {
		return several
	}

	// Each page is charged, so a program that touches pages far apart gets only those.
	allowed := max(h.quota-h.touched, 0)
	continues := r.first > 0 && h.pages.get(r.first-1).isTouched()
	if !continues {
		return min(r.n, allowed)
	}
	return min(several, allowed)
}

// discard is a member's pending request to make pages blank.
type discard struct {
	pageRun
	from    int    // index into the mapping's Members
	id      uint64 // for the reply
	erasing bool   // the members have been sent Erase
	erased  bool   // all of them have acknowledged it
}

// maxDiscardChunks limits the touched pages of one discard. Freeing gigabytes at once could make a member miss its lease.
const maxDiscardChunks = 32

// queueDiscard accepts a Discard message, for as many of its pages as one discard may have.
func (h *Home) queueDiscard(from int, m Message) {
	d := &discard{pageRun: pageRun{m.First, m.Pages}, from: from, id: m.Stamp}
	chunks := 0
	for first := range h.pages.extents(m.First, m.First+m.Pages) {
		if chunks == maxDiscardChunks {
			d.n = first - d.first
			break
		}
		chunks++
	}
	h.discards = append(h.discards, d)
}

// pagesBeforeDiscards returns how many pages, from first on, are outside the pending discards. Only those may be granted.
func (h *Home) pagesBeforeDiscards(first int) int {
	n := h.pages.count - first
	for _, d := range h.discards {
		if first < d.first+d.n {
			n = min(n, max(d.first-first, 0))
		}
	}
	return n
}

// advanceDiscards runs the discards as far as they can go, and answers those that are complete.
func (h *Home) advanceDiscards() {
	h.discards = slices.DeleteFunc(h.discards, func(d *discard) bool {
		complete := h.runDiscard(d)
		if complete {
			h.send(1<<d.from, Message{Kind: Flushed, Stamp: d.id, First: d.first + d.n})
		}
		return complete
	})
}

// runDiscard takes the next step of a discard, and reports whether it is complete.
func (h *Home) runDiscard(d *discard) bool {
	end := d.first + d.n
	switch {
	case d.erasing:
		return d.erased
	case h.transferring(d.first, end):
		return false
	case !h.pages.rest.lost && h.pages.countIf(d.first, end, pageInfo.isTouched) == 0:
		return true
	case len(h.m.Absent()) > 0: // an absent member could bring old contents back, so wait for an epoch with it
		return false
	}

	// Any member may have a spare, so all of them get Erase. The pending discard keeps the pages from being granted meanwhile.
	d.erasing = true
	t := &transfer{pageRun: pageRun{d.first, d.n}, stamp: h.nextStamp()}
	h.transfers[d.first] = t
	erase := Message{Kind: Erase, First: d.first, Pages: d.n, Write: true}
	h.sendAndAwait(t, h.present, erase, func([]byte) {
		h.touched -= h.pages.countIf(d.first, end, pageInfo.isTouched)
		for first, end := range h.pages.extents(d.first, end) {
			for i := first; i < end; i++ {
				*h.pages.at(i) = pageInfo{}
			}
		}
		delete(h.transfers, d.first)
		d.erased = true
	})
	return false
}
