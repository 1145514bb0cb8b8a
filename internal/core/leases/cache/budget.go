package cache

import (
	"container/heap"

	"dmalloc/message"
)

// This file keeps the cache within its memory budget, and has its statistics and its consistency check.

// lruHeap is a min-heap of the evictable pages, ordered by last use. Readers update page.used without the lock, so a page's
// heapKey may be out of date. Use times only increase, so a root whose key is current is the least recently used page.
type lruHeap struct{ pages []*page }

func (r *lruHeap) Len() int { return len(r.pages) }

// Less orders pages by last use. The company and the page number break a tie, so that the order is deterministic.
func (r *lruHeap) Less(i, j int) bool {
	a, b := r.pages[i], r.pages[j]
	if a.heapKey != b.heapKey {
		return a.heapKey < b.heapKey
	}
	if a.lease.lease.Company != b.lease.lease.Company {
		return a.lease.lease.Company < b.lease.lease.Company
	}
	return a.number < b.number
}

func (r *lruHeap) Swap(i, j int) {
	r.pages[i], r.pages[j] = r.pages[j], r.pages[i]
	r.pages[i].heapIndex, r.pages[j].heapIndex = i, j
}

func (r *lruHeap) Push(x any) {
	p := x.(*page)
	p.heapIndex = len(r.pages)
	r.pages = append(r.pages, p)
}

func (r *lruHeap) Pop() any {
	last := len(r.pages) - 1
	p := r.pages[last]
	r.pages[last] = nil
	r.pages = r.pages[:last]
	p.heapIndex = -1
	return p
}

// insert adds p, unless it is already in the heap. A page outside the heap has the heapIndex -1.
func (r *lruHeap) insert(p *page) {
	if p.heapIndex < 0 {
		p.heapKey = p.used.Load()
		heap.Push(r, p)
	}
}

func (r *lruHeap) remove(p *page) {
	if p.heapIndex >= 0 {
		heap.Remove(r, p.heapIndex)
	}
}

// oldest returns the least recently used page without removing it, or nil if the heap is empty.
func (r *lruHeap) oldest() *page {
	for len(r.pages) > 0 {
		p := r.pages[0]
		used := p.used.Load()
		if used == p.heapKey {
			return p
		}
		// A reader has used the page since it was put in its place. Move it, and look at the new root.
		p.heapKey = used
		heap.Fix(r, 0)
	}
	return nil
}

// makeRoom evicts clean pages until more bytes fit within the budget, and reports whether they fit (CACHE6).
func (c *Cache) makeRoom(more uint64) bool {
	for c.bytes+more > c.budget {
		p := c.clean.oldest() // c.clean is the lruHeap
		if p == nil {
			return false
		}
		c.setImage(p, nil)
		c.reconcile(p) // hides the page from readers, and takes it out of c.clean
		c.evictions++
	}
	return true
}

// SetBudget sets the size limit of the cache, and evicts clean pages immediately. If that is not enough, it returns pieces to
// flush, and Flushed evicts their pages.
func (c *Cache) SetBudget(bytes uint64) (pieces []DirtyRange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.budget = bytes
	if c.makeRoom(0) { // evicting clean pages was enough
		return nil
	}
	return c.flushExcess() // the least recently used dirty pages
}

// Stats describes the contents of a cache, and its activity since it was created.
type Stats struct {
	Budget    uint64 // size limit in bytes
	Bytes     uint64 // current size, including metadata
	Pages     uint64
	Dirty     uint64 // bytes that have not been flushed
	Leases    uint64
	Hits      uint64
	Misses    uint64
	Evictions uint64
	Lost      uint64 // bytes that were absorbed but could not be flushed
}

// Stats returns the current statistics.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := Stats{Budget: c.budget, Bytes: c.bytes, Pages: c.pages, Evictions: c.evictions, Lost: c.lost}
	for i := range c.companies {
		for _, h := range c.companies[i].leases {
			s.Leases++
			for _, p := range h.dirty {
				s.Dirty += p.dirty.bytes() + p.flushing.bytes()
			}
		}
	}
	for i := range c.counts { // readers spread their counts over several counters
		s.Hits += c.counts[i].hits.Load()
		s.Misses += c.counts[i].misses.Load()
	}
	return s
}

// Check verifies the invariants of the package comment that depend only on the current state.
func (c *Cache) Check() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	var pages, bytes uint64
	for i := range c.companies {
		if err := c.checkCompany(message.CompanyID(i), &pages, &bytes); err != nil {
			return err
		}
	}

	var leases int64
	for i := range c.companies {
		leases += int64(len(c.companies[i].leases))
	}

	if leases != c.leaseCount.Load() {
		return message.Errorf(message.Internal, "cache: found %d leases, but the counter is %d", leases, c.leaseCount.Load())
	}
	if pages != c.pages || bytes != c.bytes {
		return message.Errorf(message.Internal, "cache: found %d pages with %d bytes, but the counters are %d and %d",
			pages, bytes, c.pages, c.bytes)
	}
	return nil
}

// checkCompany verifies the leases and pages of one company, and adds their number and size to pages and bytes.
func (c *Cache) checkCompany(id message.CompanyID, pages, bytes *uint64) error {
	t := &c.tables[id] // the radix tree in which readers look up images
	seen := uint64(0)  // pages that readers can see
	for i, h := range c.companies[id].leases {
		if i > 0 && c.companies[id].leases[i-1].last >= h.first {
			previous := c.companies[id].leases[i-1]
			return message.Errorf(message.Internal, "cache: leases %d and %d of company %s overlap",
				previous.lease.Token, h.lease.Token, id)
		}
		for n, p := range h.pages {
			published := t.get(n)
			if rule := c.brokenRule(h, n, p, published); rule != "" {
				return message.Errorf(message.Internal, "cache: %s: page %#x of company %s under lease %d",
					rule, p.number, id, p.lease.lease.Token)
			}
			if p.image != nil {
				*pages++
				*bytes += p.image.cost()
			}
			if published != nil {
				seen++
			}
		}
	}

	images, nodes := t.size()
	if images != seen {
		return message.Errorf(message.Internal, "cache: CACHE1: readers see %d pages of company %s, of which %d are not covered by a lease",
			images, id, images-seen)
	}
	*bytes += nodes * nodeBytes
	return nil
}

// brokenRule returns the name of an invariant that p violates, or "". p is stored as page n of lease h, and published is the image
// that readers see of that page.
func (c *Cache) brokenRule(h *heldLease, n uint64, p *page, published *image) string {
	// Derive what must hold from the page's own state, as reconcile does. p.writes has the write-throughs in flight.
	visible := p.image != nil && len(p.writes) == 0 && !h.closing
	dirty := len(p.dirty) > 0 || len(p.flushing) > 0
	evictable := visible && !dirty
	inHeap := p.heapIndex >= 0
	inLease := p.lease == h && h.first <= n && n <= h.last

	// The conditions of a case, which commas separate, are the different ways to violate that invariant.
	switch {
	case n != p.number || !inLease || h.gone:
		return "misplaced page"
	case (published != nil) != visible, visible && published != p.image:
		return "CACHE1"
	case p.image != nil && (p.image.lease != h || p.image.page != p):
		return "CACHE2"
	case inHeap != evictable, inHeap && c.clean.pages[p.heapIndex] != p, p.image == nil && len(p.dirty) > 0:
		return "CACHE6"
	case (h.dirty[n] == p) != dirty, !p.dirty.sorted(), !p.flushing.sorted():
		return "CACHE8"
	}
	return ""
}

// size counts the images and the nodes of a table.
func (t *table) size() (images, nodes uint64) {
	for i := range t.branches {
		b := t.branches[i].Load()
		if b == nil {
			continue
		}
		nodes++
		for j := range b.leaves {
			l := b.leaves[j].Load()
			if l == nil {
				continue
			}
			nodes++
			for k := range l.images {
				if l.images[k].Load() != nil {
					images++
				}
			}
		}
	}
	return images, nodes
}
