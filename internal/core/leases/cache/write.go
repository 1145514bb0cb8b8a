package cache

import (
	"encoding/binary"
	"time"

	"dmalloc/message"
)

// This file handles write-through: a write that goes to the company's log before it changes the cache. Begin adds the write to
// p.writes of each of its pages, and End removes it. c.reconcile hides a page from readers while it has such a write, and
// publishes it again afterward. co.markChanged makes the fills of a page that are in flight fail (CACHE5).

// Outcome is the result of a write or flush that was sent to the log.
type Outcome uint8

const (
	Written Outcome = iota // applied
	Refused                // not applied, and never will be
	Fenced                 // not applied, because the lease has ended
	Unknown                // may have been applied, or may be applied until the lease ends
)

// Write is a WRITE, CAS or ADD that goes through the log under a lease. Its pages are hidden from readers until End.
type Write struct {
	Token    uint64
	lease    *heldLease // nil after End
	from, to uint64     // the addresses [from, to)
}

// Begin starts a write-through of size bytes at a. The caller must first flush the returned pieces, then send the message with
// w.Token, and always call End. It must not send the message unless every piece was written.
//
// If wait is true, the pages have a flush pending or too many writes are in flight, and the caller must try again when that has
// changed. Otherwise, a nil w means that there is no suitable lease, and the message is sent without a token.
func (c *Cache) Begin(a message.Addr, size uint64, now time.Duration) (w *Write, pieces []DirtyRange, wait bool) {
	company, first, last, ok := bounds(a, size)
	if !ok || last-first >= maxPages {
		return nil, nil, false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[company]
	h := co.covering(first, last)
	if h == nil || !h.exclusive() || now >= h.until {
		return nil, nil, false
	}

	if c.activeWrites >= MaxWrites {
		return nil, nil, true
	}
	for n := first; n <= last; n++ {
		p := h.pages[n]
		if p == nil {
			continue
		}
		// Dirty bytes must be flushed before this write, but flushRange skips a page that has another write in flight. A page has
		// both if the flush that preceded that other write was refused.
		flushBlocked := len(p.dirty) > 0 && len(p.writes) > 0
		if len(p.flushing) > 0 || flushBlocked {
			return nil, nil, true // CACHE8
		}
	}

	pieces = c.flushRange(h, first, last)
	w = &Write{Token: h.lease.Token, lease: h, from: uint64(a), to: uint64(a) + size}
	c.activeWrites++
	for n := first; n <= last; n++ {
		p := h.entry(n)
		for _, other := range p.writes {
			// The holder cannot tell in which order the log applies overlapping writes. So it marks the page as invalid, and End
			// discards its contents after the last of them.
			overlaps := w.from < other.to && other.from < w.to
			p.invalid = p.invalid || overlaps
		}
		p.writes = append(p.writes, w)
		co.markChanged(n)
		c.reconcile(p)
	}
	return w, pieces, false
}

// End completes a write that Begin started, and returns the dirty ranges that are lost, as when the write was fenced. If the
// outcome is Written, bytes must be the new contents, which for CAS and ADD is the resulting value. After Unknown, the write may
// still be applied, so its pages are not served for the rest of the lease. Requesting the lease again makes them usable.
func (c *Cache) End(w *Write, outcome Outcome, bytes []byte) []Range {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := w.lease
	if h == nil {
		return nil // already ended
	}
	w.lease = nil
	c.activeWrites--
	if h.gone { // the lease has been dropped meanwhile, with all of its pages
		return nil
	}
	if outcome == Fenced {
		return c.recordLost(c.drop(h))
	}

	if outcome == Written && uint64(len(bytes)) != w.to-w.from {
		outcome = Unknown // the write was applied, but the cache cannot tell what it left behind
	}

	// Take the write off each of its pages, and apply its outcome there.
	var lost []span
	co := &c.companies[h.lease.Company]
	base := uint64(h.lease.Company.Base())
	first := (w.from - base) / message.PageSize
	last := (w.to - 1 - base) / message.PageSize
	for n := first; n <= last; n++ {
		p := h.pages[n] // a page is not removed while a write is in flight
		for i := range p.writes {
			if p.writes[i] == w {
				p.writes = append(p.writes[:i:i], p.writes[i+1:]...)
				break
			}
		}
		co.markChanged(n)
		switch outcome {
		case Written:
			c.overlay(p, w.from, bytes)
		case Unknown:
			p.invalid, p.inDoubt = true, true // inDoubt keeps the page from being filled again under this lease
		}
		if p.invalid && len(p.writes) == 0 {
			lost = append(lost, c.invalidate(p)...)
		}
	}

	// Publish the pages only after all are updated, so that readers cannot see a partial write; see readMany.
	for n := first; n <= last; n++ {
		if p := h.pages[n]; p != nil {
			c.reconcile(p)
		}
	}

	c.dropIfClean(h) // a closing lease ends once it has nothing left to flush
	c.makeRoom(0)    // pages may have become evictable while the cache was over its budget
	return c.recordLost(lost)
}

// overlay replaces the image of p with a copy that includes the part of a write that falls within the page.
func (c *Cache) overlay(p *page, at uint64, bytes []byte) {
	if p.image == nil { // the page is not cached
		return
	}
	start := p.lease.address(p.number)
	from := max(at, start)
	to := min(at+uint64(len(bytes)), start+message.PageSize)
	// The segments stay as they are, because a write does not say which block it is in. Bytes outside them are never served.
	im := &image{data: new(data), segments: p.image.segments, lease: p.lease, page: p, parity: p.image.parity}
	*im.data = *p.image.data
	im.store(from-start, bytes[from-at:to-at])
	c.setImage(p, im)
}

// invalidate discards the contents of p, and returns the dirty spans that are lost.
func (c *Cache) invalidate(p *page) (lost []span) {
	lost = p.dirty
	p.invalid = false
	p.dirty = nil
	c.setImage(p, nil)
	return lost
}

// WrittenBytes returns the bytes that a successful WRITE, ADD or CAS has left at its address. m is the request.
func WrittenBytes(m, reply *message.Message) []byte {
	switch {
	case m.Op == message.WRITE:
		return m.Data
	case m.Op == message.ADD: // the reply has the word's old value, and m.Value is the addend
		return binary.LittleEndian.AppendUint64(nil, reply.WordReply().Old+m.Value)
	case reply.WordReply().Changed: // a CAS that swapped
		return binary.LittleEndian.AppendUint64(nil, m.CASRequest().New)
	}
	return binary.LittleEndian.AppendUint64(nil, reply.WordReply().Old) // a CAS whose comparison failed
}
