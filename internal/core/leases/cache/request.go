package cache

import (
	"slices"

	"dmalloc/message"
)

// LeaseRequest is a LEASE request in flight. Before the reply arrives, the leader may already have granted it and so ended this
// node's older leases. A flush under one of those would be fenced.
type LeaseRequest struct {
	company     message.CompanyID
	first, last uint64 // pages that the new lease may cover
}

// BeginRequest registers a request for a lease on the pages that hold size bytes at a. A size of 0 means the block at a. Only the leader
// knows where that ends, so the request then counts for all following pages. No write to these pages is absorbed until EndRequest
// is called (CACHE9).
func (c *Cache) BeginRequest(a message.Addr, size uint64) *LeaseRequest {
	if size == 0 {
		if company, ok := a.Company(); ok {
			size = uint64(company.Limit() - a)
		}
	}
	company, first, last, ok := bounds(a, size)
	if !ok {
		return &LeaseRequest{} // the leader will reject the range
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	q := &LeaseRequest{company, first, last}
	co := &c.companies[company]
	co.requests = append(co.requests, q)
	return q
}

// ReadyToRequest reports whether the LEASE for q may be sent, which requires that none of its pages is dirty or being flushed. If not, the
// caller must flush the returned pieces, if any, and call ReadyToRequest again when the state has changed.
func (c *Cache) ReadyToRequest(q *LeaseRequest) (pieces []DirtyRange, ready bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ready = true
	for _, h := range c.companies[q.company].overlapping(q.first, q.last) {
		pieces = append(pieces, c.flushRange(h, q.first, q.last)...)
		ready = ready && h.unwritten(q.first, q.last) == 0 // also counts flushes that were already in flight
	}
	return pieces, ready
}

// EndRequest ends a request. If its outcome is not known, the existing leases on its pages may have been replaced, so they stop
// absorbing writes.
func (c *Cache) EndRequest(q *LeaseRequest, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[q.company]
	co.requests = slices.DeleteFunc(co.requests, func(x *LeaseRequest) bool { return x == q })
	if !known {
		for _, h := range co.overlapping(q.first, q.last) {
			h.maybeReplaced = true
		}
	}
}

// requested reports whether a lease request in flight may cover any page from first to last.
func (co *company) requested(first, last uint64) bool {
	return slices.ContainsFunc(co.requests, func(q *LeaseRequest) bool { return q.first <= last && first <= q.last })
}

// Requesting reports whether a lease request in flight may cover any page of the range.
func (c *Cache) Requesting(a message.Addr, size uint64) bool {
	company, first, last, ok := bounds(a, size)
	if !ok {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.companies[company].requested(first, last)
}
