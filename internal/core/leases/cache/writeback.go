package cache

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"dmalloc/message"
)

// This file handles write-back. A written byte of a page p passes through these states:
//
//	       Buffer             Flush, NextFlush                Flushed(Written)
//	clean ────────▶ p.dirty ───────────────────▶ p.flushing ──────────────────▶ clean
//	                   ▲        Flushed(Refused)      │       Flushed(Fenced or Unknown)
//	                   └──────────────────────────────┴───────────────────────▶ lost, and the lease ends
//
// Buffer changes only the cache. A flush returns the bytes as pieces, which the caller sends. p.writes is something else: the
// page's write-throughs in flight (write.go). After each change, c.reconcile publishes the page if readers may see it, and updates
// h.dirty, the pages of the lease h that have dirty or flushing bytes.

// BufferResult is the result of an attempt to buffer a write in the cache.
type BufferResult uint8

const (
	// NotBuffered means that nothing changed. The write must go through the log.
	NotBuffered BufferResult = iota
	// Buffered means that the write is in the cache, and may be acknowledged as buffered.
	Buffered
	// Late means that the write is in the cache, but the lease expired meanwhile. Once it has been flushed, it may be
	// acknowledged as a write through the log. If the flush loses it, it did not take effect.
	Late
)

// Buffer buffers a write of bytes at a. It requires an exclusive write-back lease, and the bytes that the write replaces must be
// cached. txn identifies the allocation if it spans companies, and is zero otherwise, as in Read.
func (c *Cache) Buffer(a message.Addr, txn message.Txn, bytes []byte, now Clock) BufferResult {
	return c.BufferIfLeasedBy(math.MaxUint64, a, txn, bytes, now)
}

// BufferIfLeasedBy is like Buffer, but requires a lease that was granted at or before the given log index. It compares the
// lease's token with the index, because a token is never below the log index of its grant.
//
// A write whose address comes from a name passes the index at which the name was looked up. An allocation cannot be freed while
// its pages are leased, so under such a lease the name still refers to the same allocation.
func (c *Cache) BufferIfLeasedBy(index uint64, a message.Addr, txn message.Txn, bytes []byte, now Clock) BufferResult {
	company, first, last, ok := bounds(a, uint64(len(bytes)))
	if !ok || last-first >= maxPages { // first and last are page numbers
		return NotBuffered
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[company]
	h := co.covering(first, last)
	if h == nil || h.lease.Token > index {
		return NotBuffered
	}
	// A LEASE request that is in flight, or whose outcome is unknown, may already have ended this lease (CACHE9).
	absorbsWrites := h.absorbs() && !h.maybeReplaced && !co.requested(first, last)
	if !absorbsWrites || !h.canOverwrite(first, last, uint64(a), uint64(len(bytes)), txn) || now() >= h.until {
		return NotBuffered
	}

	if first != last { // readers must not see a partial write; see readMany
		for n := first; n <= last; n++ {
			c.hide(h.pages[n])
		}
	}
	for n := first; n <= last; n++ {
		p := h.pages[n]
		co.markChanged(n)              // a fill in flight now has outdated bytes (CACHE5)
		c.overlay(p, uint64(a), bytes) // gives the page a new image with the written bytes
		start := h.address(n)
		from := max(uint64(a), start)
		to := min(uint64(a)+uint64(len(bytes)), start+message.PageSize)
		p.dirty = p.dirty.add(span{from, to})
		c.touch(p)
	}
	for n := first; n <= last; n++ {
		c.reconcile(h.pages[n])
	}

	if now() >= h.until { // read the clock again, because the process may have been paused since the first check
		return Late
	}
	return Buffered
}

// canOverwrite reports whether all size bytes at the address from are cached, intact and in one block, and no write to their pages
// is in flight. first and last are the numbers of those pages.
func (h *heldLease) canOverwrite(first, last, from, size uint64, txn message.Txn) bool {
	to := from + size
	var block message.Addr
	for n := first; n <= last; n++ {
		p := h.pages[n]
		if p == nil || p.image == nil || len(p.writes) > 0 {
			return false
		}
		start := h.address(n)
		x := span{max(from, start), min(to, start+message.PageSize)}
		part := p.image.find(x.from, x.to)
		if part == nil || part.txn != txn || !p.image.intact(x.from-start, x.to-x.from) {
			return false
		}
		if n > first && part.block != block {
			return false
		}
		block = part.block
	}
	return true
}

// DirtyRange is a range of dirty bytes to flush. The caller sends it as a WRITE with the token, and with the flag PartOf if Txn is not
// zero. It retries the same request until the outcome is known, and must always call Flushed.
type DirtyRange struct {
	Company message.CompanyID
	Token   uint64
	Address message.Addr
	Txn     message.Txn
	Data    []byte
	Damaged bool // Data has changed in memory, and must not be sent; the outcome is Fenced, because it is lost (CACHE10)
	lease   *heldLease
}

func (p *DirtyRange) span() span {
	return span{uint64(p.Address), uint64(p.Address) + uint64(len(p.Data))}
}

// Flush starts flushing the dirty pages of a range, and returns the pieces to send. It skips pages that have a flush or a write
// in flight.
func (c *Cache) Flush(a message.Addr, size uint64) (pieces []DirtyRange) {
	company, first, last, ok := bounds(a, size)
	if !ok {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.companies[company].overlapping(first, last) {
		pieces = append(pieces, c.flushRange(h, first, last)...)
	}
	return pieces
}

// FlushAll is Flush for all pages.
func (c *Cache) FlushAll() (pieces []DirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			pieces = append(pieces, c.flushRange(h, h.first, h.last)...)
		}
	}
	return pieces
}

// Unwritten returns the number of bytes that are dirty or being flushed in the pages of a range. A sync of the range is complete
// when it is 0.
func (c *Cache) Unwritten(a message.Addr, size uint64) (n uint64) {
	company, first, last, ok := bounds(a, size)
	if !ok {
		return 0
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, h := range c.companies[company].overlapping(first, last) {
		n += h.unwritten(first, last)
	}
	return n
}

// unwritten returns the number of bytes that are dirty or being flushed in pages first to last.
func (h *heldLease) unwritten(first, last uint64) (n uint64) {
	for i, p := range h.dirty {
		if first <= i && i <= last {
			n += p.dirty.bytes() + p.flushing.bytes()
		}
	}
	return n
}

// flushRange starts flushing the dirty pages from first to last (CACHE8). It skips pages with a write in flight, because their
// dirty bytes are older than that write and must not reach the log after it.
func (c *Cache) flushRange(h *heldLease, first, last uint64) (pieces []DirtyRange) {
	if len(h.dirty) == 0 {
		return nil
	}
	var chosen []*page
	for _, n := range slices.Sorted(maps.Keys(h.dirty)) {
		if p := h.dirty[n]; first <= n && n <= last && len(p.writes) == 0 {
			chosen = append(chosen, p)
		}
	}
	return c.flushPages(h, chosen)
}

// flushPages marks the dirty bytes of the chosen pages as being flushed, and returns them as pieces. The pages must belong to h
// and be sorted by number.
func (c *Cache) flushPages(h *heldLease, chosen []*page) (pieces []DirtyRange) {
	var block message.Addr // the block that the last piece belongs to
	for _, p := range chosen {
		if len(p.dirty) == 0 || len(p.flushing) > 0 { // a page has only one flush at a time (CACHE8)
			continue
		}
		// A piece is sent as one WRITE, which must stay within one block. Each segment of the image belongs to one block. So
		// split each dirty span at the ends of the segments, and append a part to the last piece only if it continues that piece
		// in the same block.
		for _, x := range p.dirty {
			for x.from < x.to {
				k := p.image.at(x.from)
				part := span{x.from, min(x.to, k.to)}
				bytes := p.image.data[part.from%message.PageSize:][:part.to-part.from]
				damaged := !p.image.intact(part.from%message.PageSize, part.to-part.from)
				x.from = part.to

				if i := len(pieces) - 1; i >= 0 {
					last := &pieces[i]
					continues := last.span().to == part.from && block == k.block && last.Txn == k.txn && last.Damaged == damaged
					if continues && len(last.Data)+len(bytes) <= MaxPiece {
						last.Data = append(last.Data, bytes...)
						continue
					}
				}
				pieces = append(pieces, DirtyRange{
					Company: h.lease.Company,
					Token:   h.lease.Token,
					Address: message.Addr(part.from),
					Txn:     k.txn,
					Data:    slices.Clone(bytes),
					Damaged: damaged,
					lease:   h,
				})
				block = k.block
			}
		}
		p.flushing, p.dirty = p.dirty, nil
		c.reconcile(p)
	}
	return pieces
}

// at returns the segment that contains an address. Every dirty byte has one.
func (im *image) at(from uint64) *segment { return im.find(from, from+1) }

// Flushed records the outcome of a piece, and returns the ranges that are lost as a result. After Written, the bytes are clean
// unless they have been overwritten since. After Refused, they are dirty again. The caller passes Unknown when it stops retrying;
// this ends the lease, and the caller should release it.
func (c *Cache) Flushed(x DirtyRange, outcome Outcome) []Range {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := x.lease
	if h == nil || len(x.Data) == 0 {
		return nil
	}
	if h.gone { // the lease was dropped during the flush, so bytes that were not written cannot be tried again under it
		if outcome == Written {
			return nil
		}
		return c.recordLost(h.excludeMoved(x.span()))
	}
	if outcome == Fenced || outcome == Unknown {
		return c.recordLost(append(c.drop(h), x.span()))
	}

	// The outcome is Written or Refused. End the flush in each page of the piece.
	var lost []span
	co := &c.companies[h.lease.Company]
	all := x.span()
	first := (all.from - h.address(0)) / message.PageSize
	last := (all.to - 1 - h.address(0)) / message.PageSize
	for n := first; n <= last; n++ {
		p := h.pages[n]
		if p == nil {
			continue
		}
		start := h.address(n)
		part := span{max(all.from, start), min(all.to, start+message.PageSize)}
		p.flushing = p.flushing.remove(part)
		co.markChanged(n) // a fill in flight may have read the page before this flush was applied (CACHE5)
		switch {
		case outcome == Refused && p.image == nil: // a write with an unknown outcome invalidated the page
			lost = append(lost, part)
		case outcome == Refused:
			p.dirty = p.dirty.add(part)
		}
		c.reconcile(p)
	}

	c.dropIfClean(h) // a closing lease ends once it has nothing left to flush
	c.makeRoom(0)    // pages may have become evictable while the cache was over its budget
	return c.recordLost(lost)
}

// excludeMoved returns x without the pages that a newer lease has inherited. Those are still dirty under that lease.
func (h *heldLease) excludeMoved(x span) []span {
	left := spans{x}
	for n := range h.moved {
		left = left.remove(span{h.address(n), h.address(n + 1)})
	}
	return left
}

// NextFlush starts the flushes that are due, and returns their pieces. It flushes leases that are closing, or that expire within
// a quarter of their length or half a second, whichever is longer. If dirty pages take more than half of the budget, it also
// flushes the least recently used ones.
func (c *Cache) NextFlush(now time.Duration) (pieces []DirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			if h.closing || now >= h.flushAt() {
				pieces = append(pieces, c.flushRange(h, h.first, h.last)...)
			}
		}
	}
	return append(pieces, c.flushExcess()...)
}

// flushAt returns the time at which flushing should start, ahead of the lease's expiry.
func (h *heldLease) flushAt() time.Duration {
	return h.until - max(500*time.Millisecond, time.Duration(h.lease.LengthMS)*time.Millisecond/4)
}

// flushExcess starts flushing dirty pages in LRU order, until the remaining ones take at most half of the budget.
func (c *Cache) flushExcess() (pieces []DirtyRange) {
	var all []*page
	var sum uint64
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			for _, p := range h.dirty {
				if p.image != nil && len(p.flushing) == 0 && len(p.writes) == 0 { // the others cannot be flushed now (CACHE8)
					all = append(all, p)
					sum += p.image.cost() + nodeBytes // allows for one node of the radix tree per page
				}
			}
		}
	}
	if sum <= c.budget/2 {
		return nil
	}

	slices.SortFunc(all, func(a, b *page) int {
		return cmp.Or(
			cmp.Compare(a.used.Load(), b.used.Load()),
			cmp.Compare(a.lease.lease.Company, b.lease.lease.Company),
			cmp.Compare(a.number, b.number),
		)
	})

	// Choose the oldest pages, and group them by lease.
	chosen := map[*heldLease][]*page{}
	var order []*heldLease
	for _, p := range all {
		if sum <= c.budget/2 {
			break
		}
		sum -= p.image.cost() + nodeBytes
		if chosen[p.lease] == nil {
			order = append(order, p.lease)
		}
		chosen[p.lease] = append(chosen[p.lease], p)
	}

	for _, h := range order {
		slices.SortFunc(chosen[h], func(a, b *page) int { return cmp.Compare(a.number, b.number) })
		pieces = append(pieces, c.flushPages(h, chosen[h])...)
	}
	return pieces
}

// Next returns the next time at which the passage of time gives Expire or NextFlush work to do, or false if it never will.
func (c *Cache) Next() (at time.Duration, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			if h.closing { // its flush is already due, and it cannot expire again
				continue
			}
			deadline := h.until // a lease with dirty bytes needs attention earlier, to flush them
			for _, p := range h.dirty {
				if len(p.dirty) > 0 {
					deadline = h.flushAt()
					break
				}
			}
			if !ok || deadline < at {
				at, ok = deadline, true
			}
		}
	}
	return at, ok
}
