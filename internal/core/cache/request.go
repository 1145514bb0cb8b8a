package cache

import (
	"slices"

	"dmalloc/message"
)

// Question is a LEASE request in flight. Before the reply arrives, the leader may already have granted it and so ended this
// node's older leases. A flush under one of those would be fenced.
type Question struct {
	company     message.CompanyID
	first, last uint64 // pages that the new lease may cover
}

// Ask registers a request for a lease on the pages that hold size bytes at a. A size of 0 means the block at a. Only the leader
// knows where that ends, so the request then counts for all following pages. No write to these pages is absorbed until Answered
// is called (CACHE9).
func (c *Cache) Ask(a message.Addr, size uint64) *Question {
	if size == 0 {
		if company, ok := a.Company(); ok {
			size = uint64(company.Limit() - a)
		}
	}
	company, first, last, ok := bounds(a, size)
	if !ok {
		return &Question{} // the leader will reject the range
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	q := &Question{company, first, last}
	co := &c.companies[company]
	co.requests = append(co.requests, q)
	return q
}

// Asked reports whether the LEASE for q may be sent, which requires that none of its pages is dirty or being flushed. If not, the
// caller must flush the returned pieces, if any, and call Asked again when the state has changed.
func (c *Cache) Asked(q *Question) (pieces []Piece, ready bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ready = true
	for _, h := range c.companies[q.company].overlapping(q.first, q.last) {
		pieces = append(pieces, c.flushRange(h, q.first, q.last)...)
		ready = ready && h.unwritten(q.first, q.last) == 0
	}
	return pieces, ready
}

// Answered ends a request. If its outcome is not known, the existing leases on its pages may have been replaced, so they stop
// absorbing writes.
func (c *Cache) Answered(q *Question, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[q.company]
	co.requests = slices.DeleteFunc(co.requests, func(x *Question) bool { return x == q })
	if !known {
		for _, h := range co.overlapping(q.first, q.last) {
			h.maybeReplaced = true
		}
	}
}

// requested reports whether a lease request in flight may cover any page from first to last.
func (co *company) requested(first, last uint64) bool {
	return slices.ContainsFunc(co.requests, func(q *Question) bool { return q.first <= last && first <= q.last })
}

// Asking reports whether a lease request in flight may cover any page of the range.
func (c *Cache) Asking(a message.Addr, size uint64) bool {
	company, first, last, ok := bounds(a, size)
	if !ok {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.companies[company].requested(first, last)
}
