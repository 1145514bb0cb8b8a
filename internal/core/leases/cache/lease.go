package cache

import (
	"maps"
	"slices"
	"time"

	"dmalloc/message"
)

// This file handles the start and the end of a lease.
//
// Granted starts a lease, which may replace older leases of this node on the same pages. A lease ends in one of two ways. An
// orderly end (Revoke, Release, Expire) marks it as closing: it serves no more reads, and is dropped once its dirty bytes have
// been flushed. An abrupt end (Abandon, Drop, DropGeneration) drops it at once, so its dirty bytes are lost.
//
// Messages can overtake each other, so a REVOKE may arrive before the grant of the same lease. The cache therefore remembers the
// tokens of ended leases (company.forbid), and Granted rejects a lease with such a token.
//
// Whoever changes the state of a page then calls c.reconcile, which publishes or hides the page accordingly, and updates the
// lease's set of dirty pages.

const (
	driftDivisor = 100                   // the holder gives up 1/100 of a lease's length, to allow for clock drift
	safetyMargin = 20 * time.Millisecond // and this much in addition
)

// Until returns the time at which the holder must stop using a lease that it requested at the time sent. That is slightly before
// the lease's length has passed, so that the holder always stops before the leader expires the lease (LEASE11).
func Until(sent time.Duration, lengthMS uint64) time.Duration {
	length := time.Duration(min(lengthMS, message.MaxLease)) * time.Millisecond
	return sent + length - length/driftDivisor - safetyMargin
}

// Granted installs a lease that the leader has granted, and reports whether it is usable. sent is the time of the first attempt
// to request it. If the lease is not usable, the caller should release it, unless it has already told the leader to end it.
//
// The new lease replaces this node's older leases on its pages. If an older lease is still usable and lies within the new one,
// the new one inherits its cached pages. They are up to date, because the older lease was in force until the grant and kept other
// nodes from writing.
//
// Only a write-back lease can inherit dirty bytes. Granted returns the dirty bytes that are not inherited as lost. Normally
// there are none, because the caller flushes them before it requests the lease (see BeginRequest and ReadyToRequest).
func (c *Cache) Granted(l message.Lease, sent, now time.Duration) (ok bool, lost []Range) {
	company, first, last, valid := bounds(l.Address, l.Size) // first and last are page numbers in that company
	aligned := l.Address%message.PageSize == 0 && l.Size%message.PageSize == 0
	validRange := valid && company == l.Company && aligned
	validMode := l.Mode == "r" || l.Mode == "w" // shared or exclusive
	if !validRange || !validMode || l.Token == 0 {
		return false, nil
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[company]
	old := slices.Clone(co.overlapping(first, last)) // a copy, because drop deletes from co.leases
	for _, o := range old {
		if o.lease.Token == l.Token {
			return !o.closing, nil // a duplicate reply
		}
		if o.lease.Token > l.Token {
			return false, nil // a late reply: a newer lease has already replaced l
		}
	}

	h := &heldLease{
		lease: l,
		first: first,
		last:  last,
		until: Until(sent, l.LengthMS),
		pages: map[uint64]*page{},
		dirty: map[uint64]*page{},
		moved: map[uint64]bool{},
	}
	alreadyEnded := co.forbidden(first, last, l.Token) // for example, by a REVOKE that overtook this grant
	withinLimit := len(co.leases)-len(old) < MaxLeases*max(co.weight, 1)
	usable := now < h.until && !alreadyEnded && withinLimit

	// Drop the older leases even if the new one is unusable, because the leader ended them when it granted the new one.
	var lostSpans []span
	for _, o := range old {
		oldUsable := now < o.until && !o.closing
		covered := first <= o.first && o.last <= last
		if usable && oldUsable && covered {
			c.inherit(h, o)
		}
		lostSpans = append(lostSpans, c.drop(o)...)
	}

	if usable {
		i := co.find(first)
		co.leases = slices.Insert(co.leases, i, h)
		c.leaseCount.Add(1)
		for _, n := range slices.Sorted(maps.Keys(h.pages)) {
			c.reconcile(h.pages[n]) // publishes the inherited page under the new lease
		}
	}
	return usable, c.recordLost(lostSpans)
}

// inherit moves the cached pages of the old lease o to the new lease h.
//
// Bytes that are being flushed become dirty again, so that they are flushed once more under h. The flush in flight carries the
// token of o, which the grant of h has ended. The company will therefore reject that flush, unless it has already applied it.
func (c *Cache) inherit(h, o *heldLease) {
	for _, n := range slices.Sorted(maps.Keys(o.pages)) {
		p := o.pages[n]
		dirty := len(p.dirty) > 0 || len(p.flushing) > 0
		contentsKnown := p.image != nil && len(p.writes) == 0
		if !contentsKnown || (dirty && !h.absorbs()) { // the page stays with o, and is dropped with it
			continue
		}

		for _, x := range p.flushing {
			p.dirty = p.dirty.add(x)
		}
		p.flushing = nil
		p.lease = h
		im := *p.image // images are immutable (CACHE2), so changing the lease requires a copy
		im.lease = h
		c.setImage(p, &im)
		h.pages[n] = p
		delete(o.pages, n)
		delete(o.dirty, n)
		o.moved[n] = true // so that Flushed does not report the page as lost if the flush under o fails
	}
}

// drop ends a lease immediately, and returns its dirty bytes, which are lost. The result omits bytes whose flush is in flight,
// because that flush may still succeed. If it fails, Flushed reports them as lost. drop also forbids the lease's token (CACHE7).
func (c *Cache) drop(h *heldLease) (lost []span) {
	if h.gone {
		return nil
	}
	co := &c.companies[h.lease.Company]
	h.closing, h.gone = true, true
	for _, n := range slices.Sorted(maps.Keys(h.pages)) {
		p := h.pages[n]
		lost = append(lost, p.dirty...)
		p.dirty = nil
		p.flushing = nil
		p.writes = nil
		p.inDoubt = false
		c.setImage(p, nil)
		c.reconcile(p)
	}

	if i := slices.Index(co.leases, h); i >= 0 {
		co.leases = slices.Delete(co.leases, i, i+1)
		c.leaseCount.Add(-1)
	}
	co.forbid(h.first, h.last, h.lease.Token)
	return lost
}

// beginClose marks a lease as closing, discards its clean pages, and returns the pieces to flush. It drops the lease if nothing
// is dirty.
func (c *Cache) beginClose(h *heldLease) []DirtyRange {
	h.closing = true
	for _, n := range slices.Sorted(maps.Keys(h.pages)) {
		p := h.pages[n]
		if len(p.dirty) == 0 && len(p.flushing) == 0 { // the others keep their images, which hold the bytes to flush
			c.setImage(p, nil)
		}
		c.reconcile(p)
	}
	pieces := c.flushRange(h, h.first, h.last)
	c.dropIfClean(h)
	return pieces
}

// dropIfClean drops a closing lease that has no dirty pages left.
func (c *Cache) dropIfClean(h *heldLease) {
	if h.closing && !h.gone && len(h.dirty) == 0 {
		c.drop(h)
	}
}

// affectedBy returns the held leases that must end when l ends, together with the company of l and its range of pages. They are
// the leases that overlap l and whose token is not higher. Older leases are included because the leader may have replaced them
// with l, although the grant of l has not arrived here yet (LEASE15).
//
// If l has no valid range, it is taken to cover the whole company. co is nil if l names no company that can have leases.
func (c *Cache) affectedBy(l message.Lease) (co *company, first, last uint64, all []*heldLease) {
	if l.Company == 0 || l.Company > message.MaxCompany { // company 0 is the directory, which has no pages
		return nil, 0, 0, nil
	}
	first, last = 0, message.WindowSize/message.PageSize-1
	if company, leaseFirst, leaseLast, ok := bounds(l.Address, l.Size); ok && company == l.Company {
		first, last = leaseFirst, leaseLast
	}
	co = &c.companies[l.Company]
	for _, h := range co.overlapping(first, last) {
		if h.lease.Token <= l.Token {
			all = append(all, h)
		}
	}
	return co, first, last, all
}

// Revoke permanently stops the use of a lease, even if its grant has not arrived yet (LEASE15). From then on, its token is used
// only to flush dirty bytes. The caller must flush the returned pieces, and may reply to the REVOKE once Gone returns true. Only
// the company, token and range of l matter.
func (c *Cache) Revoke(l message.Lease) (pieces []DirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	co, first, last, all := c.affectedBy(l)
	if co == nil {
		return nil
	}
	co.forbid(first, last, l.Token)
	for _, h := range all {
		pieces = append(pieces, c.beginClose(h)...)
	}
	return pieces
}

// Release is Revoke for a lease that this node gives up voluntarily. The caller must flush the pieces before it sends RELEASE.
func (c *Cache) Release(l message.Lease) []DirtyRange { return c.Revoke(l) }

// Gone reports whether a lease is not held, or no longer held, so that none of its bytes are dirty or being flushed.
func (c *Cache) Gone(l message.Lease) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	_, _, _, all := c.affectedBy(l)
	return len(all) == 0
}

// Abandon ends a lease without flushing it, and returns the ranges that are lost. Unlike Revoke, it acts only on leases that are
// held, and does not guard against a grant that is yet to arrive.
func (c *Cache) Abandon(l message.Lease) []Range {
	c.mu.Lock()
	defer c.mu.Unlock()
	var lost []span
	_, _, _, all := c.affectedBy(l)
	for _, h := range all {
		lost = append(lost, c.drop(h)...)
	}
	return c.recordLost(lost)
}

// Drop ends all leases without flushing them, as the start of a new session does, and returns the ranges that are lost.
func (c *Cache) Drop() []Range {
	c.mu.Lock()
	defer c.mu.Unlock()
	var lost []span
	for i := range c.companies {
		for _, h := range slices.Clone(c.companies[i].leases) {
			lost = append(lost, c.drop(h)...)
		}
	}
	return c.recordLost(lost)
}

// DropGeneration permanently ends all leases of a company with tokens up to token, including those whose grants have not arrived
// yet, and returns the ranges that are lost. It is called when a restore or a recovery has replaced the company's state, which
// starts a new generation. The new state may know neither these leases nor the writes that were made under them.
func (c *Cache) DropGeneration(id message.CompanyID, token uint64) []Range {
	if id > message.MaxCompany {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[id]
	co.floor = max(co.floor, token) // forbids these tokens for all pages
	var lost []span
	for _, h := range slices.Clone(co.leases) {
		if h.lease.Token <= token {
			lost = append(lost, c.drop(h)...)
		}
	}
	return c.recordLost(lost)
}

// Expire stops the use of expired leases. It returns their dirty bytes as pieces for a last attempt to flush them, which succeeds
// if the company still accepts the token.
func (c *Cache) Expire(now time.Duration) (pieces []DirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.companies {
		for _, h := range slices.Clone(c.companies[i].leases) {
			if !h.closing && now >= h.until {
				pieces = append(pieces, c.beginClose(h)...)
			}
		}
	}
	return pieces
}

// Held returns the usable leases with their remaining times, sorted by address.
func (c *Cache) Held(now time.Duration) (all []message.Lease) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			if l := h.lease; !h.closing && now < h.until {
				l.LeftMS = uint64((h.until - now) / time.Millisecond)
				all = append(all, l)
			}
		}
	}
	return all
}

// Any reports whether the node holds any lease. It takes no lock, because a node usually holds no lease.
func (c *Cache) Any() bool { return c.leaseCount.Load() > 0 }

// At returns the usable lease that covers address a.
func (c *Cache) At(a message.Addr, now time.Duration) (message.Lease, bool) {
	company, n, ok := locate(a)
	if !ok || !c.Any() {
		return message.Lease{}, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.companies[company].covering(n, n)
	if h == nil || now >= h.until {
		return message.Lease{}, false
	}
	l := h.lease
	l.LeftMS = uint64((h.until - now) / time.Millisecond)
	return l, true
}

// SetWeight records that a company takes the data of weight companies, so that the node may use as many leases in it as it could
// in those.
func (c *Cache) SetWeight(company message.CompanyID, weight int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.companies[company].weight = weight
}
