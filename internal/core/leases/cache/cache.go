package cache

import (
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// This file declares the cache's state. It has two views of the same pages:
//
//	under Cache.mu   Cache ─▶ company ─▶ heldLease ─▶ page ─▶ image    everything that is known about a page
//	without a lock   Cache ─▶ table ────────────────────────▶ image    only the images that readers may see
//
// A method changes a page in the first view, and then calls reconcile, which brings the second view up to date.

const (
	// MaxLeases is the most leases that a node uses at once in one company, times its weight. Granted rejects any more.
	MaxLeases = 16384
	// MaxWrites is the most writes in flight. Begin tells further ones to wait.
	MaxWrites = 4096
	// MaxPiece is the maximum size of a piece in bytes.
	MaxPiece = 256 << 10
	// changeSlots is the size of the hash table in which a company records when its pages last changed.
	changeSlots = 256
	// maxFloors is the most page ranges that have their own token floor (CACHE7).
	maxFloors = 512
)

// Cache holds a node's leases and the pages cached under them. Create one with New.
type Cache struct {
	// OnDiscard, if set, is told of each clean page that is discarded because it is damaged. It must not call the cache.
	OnDiscard func(page message.Addr)

	tables     [message.MaxCompany + 1]table // for each company, the images that readers see, by page number
	useClock   atomic.Uint64                 // logical clock for LRU order; each fill advances it
	counts     [stripes]readCounter          // hits and misses, spread over several counters so that readers do not contend
	leaseCount atomic.Int64                  // the number of leases in all companies, which Any reads without mu

	mu           sync.Mutex // guards everything below
	companies    [message.MaxCompany + 1]company
	budget       uint64  // the limit for the field bytes (CACHE6)
	bytes        uint64  // the memory of all images, and of the radix trees in tables
	pages        uint64  // the number of pages that have an image
	clean        lruHeap // the pages that may be evicted: those that are visible and not dirty
	activeWrites int     // the number of write-throughs between Begin and End
	evictions    uint64  // the number of pages evicted so far
	lost         uint64  // the number of dirty bytes discarded so far
}

// company holds this node's leases in one company.
type company struct {
	leases []*heldLease // sorted by page; they do not overlap
	weight int          // see SetWeight; 0 counts as 1

	// These record the tokens that must not be used again (CACHE7). forbid adds to them, and forbidden consults both.
	floors []floor // each applies to its own range of pages; sorted by token
	floor  uint64  // applies to all pages: this token and all lower ones are forbidden

	// A fill notes version when it begins, and is discarded if changed has a higher one for its page when it ends (CACHE5).
	version uint64              // incremented on every change to a page (LEASE17)
	changed [changeSlots]uint64 // indexed by page number modulo changeSlots: version of the last change

	requests []*LeaseRequest // LEASE requests in flight
}

// floor forbids token, and all lower tokens, for pages first to last (LEASE15).
type floor struct{ first, last, token uint64 }

// heldLease is a lease that this node holds, with its cached pages.
type heldLease struct {
	lease       message.Lease    // as the leader granted it
	first, last uint64           // the pages that it covers, inclusive
	until       time.Duration    // when the holder must stop using it (LEASE11)
	pages       map[uint64]*page // the pages that have any state, by number
	dirty       map[uint64]*page // the subset of pages with bytes that are dirty or being flushed; reconcile maintains it

	// The lease's state, as drawn in doc.go. It is usable while both are false.
	closing bool // it is used only to flush its dirty bytes
	gone    bool // it has been dropped; closing is then set too

	// A newer lease of this node replaces this one if they overlap.
	maybeReplaced bool            // a LEASE request with an unknown outcome may have done so, so it absorbs no writes (CACHE9)
	moved         map[uint64]bool // the numbers of the pages that the newer lease has inherited
}

func (h *heldLease) exclusive() bool { return h.lease.Mode == "w" }

// absorbs reports whether the lease allows writes to be buffered.
func (h *heldLease) absorbs() bool { return h.exclusive() && h.lease.WriteBack }

// page is the mutable state of a cached page.
type page struct {
	number uint64
	used   atomic.Uint64 // Cache.useClock at the last use; readers set it without a lock
	lease  *heldLease
	image  *image // nil if no bytes are cached; visible to readers as CACHE1 allows

	// Write-through (write.go).
	writes  []*Write // the writes in flight; the page is hidden while there are any
	invalid bool     // writes overlapped, or one had an unknown outcome, so the image is discarded when the last write ends
	inDoubt bool     // a write with an unknown outcome may still be applied, so the page is not filled again under this lease

	// Write-back (writeback.go). A span is a range of addresses.
	dirty    spans // the bytes that are buffered, and not yet being flushed
	flushing spans // the bytes that have been handed out as pieces, until Flushed learns the outcome

	// Eviction (budget.go).
	heapKey   uint64 // a possibly outdated value of used, by which Cache.clean orders the page
	heapIndex int    // the position in Cache.clean, or -1
}

// Range is a contiguous range of bytes.
type Range struct {
	Address message.Addr
	Size    uint64
}

// New returns a cache that holds up to budget bytes.
func New(budget uint64) *Cache { return &Cache{budget: budget} }

// find returns the index of the first lease that ends at or after page n.
func (co *company) find(n uint64) int {
	low, high := 0, len(co.leases)
	for low < high {
		if mid := (low + high) / 2; co.leases[mid].last < n {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// overlapping returns the leases that cover any page from first to last.
func (co *company) overlapping(first, last uint64) []*heldLease {
	i := co.find(first)
	j := i
	for j < len(co.leases) && co.leases[j].first <= last {
		j++
	}
	return co.leases[i:j]
}

// covering returns the usable lease that covers all pages from first to last, or nil.
func (co *company) covering(first, last uint64) *heldLease {
	i := co.find(first)
	if i == len(co.leases) {
		return nil
	}
	if h := co.leases[i]; h.first <= first && last <= h.last && !h.closing {
		return h
	}
	return nil
}

// markChanged records a change to page n. Pages share slots, which bounds the memory spent on pages that are not cached. A
// collision only discards a fill, which is then requested again.
func (co *company) markChanged(n uint64) {
	co.version++
	co.changed[n%changeSlots] = co.version
}

// forbid prevents token and lower tokens from being used again for pages first to last (CACHE7). If there are too many floors,
// the lowest one is extended to all pages: it becomes co.floor. Tokens increase, so the only additional grants that this rejects
// are long overdue.
func (co *company) forbid(first, last, token uint64) {
	if token <= co.floor {
		return
	}

	// Drop the floors that the new one makes redundant.
	kept := co.floors[:0]
	for _, f := range co.floors {
		redundant := f.token <= token && first <= f.first && f.last <= last
		if !redundant {
			kept = append(kept, f)
		}
	}

	// Insert the new floor in token order.
	i := len(kept)
	for i > 0 && kept[i-1].token > token {
		i--
	}
	kept = append(kept, floor{})
	copy(kept[i+1:], kept[i:])
	kept[i] = floor{first, last, token}

	if len(kept) > maxFloors {
		co.floor = kept[0].token
		kept = append(kept[:0], kept[1:]...)
	}
	co.floors = kept
}

// forbidden reports whether token is forbidden for any page from first to last.
func (co *company) forbidden(first, last, token uint64) bool {
	if token <= co.floor {
		return true
	}
	for _, f := range co.floors {
		if f.token >= token && f.first <= last && first <= f.last {
			return true
		}
	}
	return false
}

// entry returns the state of page n, and creates it if necessary.
func (h *heldLease) entry(n uint64) *page {
	p := h.pages[n]
	if p == nil {
		p = &page{number: n, lease: h, heapIndex: -1}
		h.pages[n] = p
	}
	return p
}

// setImage replaces the image of p and updates the size counters. The caller must then call reconcile.
func (c *Cache) setImage(p *page, im *image) {
	if p.image != nil {
		c.bytes -= p.image.cost()
		c.pages--
	}
	p.image = im
	if im != nil {
		c.bytes += im.cost()
		c.pages++
	}
}

// hide makes p invisible to readers.
func (c *Cache) hide(p *page) { c.publish(p, nil) }

// publish makes im, which may be nil, the image that readers see of p.
func (c *Cache) publish(p *page, im *image) {
	grown := c.tables[p.lease.lease.Company].set(p.number, im) // the change in the number of the table's nodes
	c.bytes += uint64(grown * nodeBytes)                       // unsigned wraparound makes a negative value subtract
}

// reconcile updates everything that derives from the state of p: its visibility to readers (CACHE1), whether it is evictable
// (CACHE6), and its lease's set of dirty pages. It removes p from its lease if p has no state left.
func (c *Cache) reconcile(p *page) {
	h := p.lease
	visible := p.image != nil && len(p.writes) == 0 && !h.closing && !h.gone
	if visible {
		c.publish(p, p.image)
	} else {
		c.hide(p)
	}

	dirty := len(p.dirty) > 0 || len(p.flushing) > 0
	if visible && !dirty {
		c.clean.insert(p)
	} else {
		c.clean.remove(p)
	}

	if dirty {
		h.dirty[p.number] = p
	} else {
		delete(h.dirty, p.number)
	}

	if p.image == nil && len(p.writes) == 0 && !dirty && !p.inDoubt { // a page in doubt stays, so that fills see the flag
		delete(h.pages, p.number)
	}
}

// address returns the address of page n of the lease's company.
func (h *heldLease) address(n uint64) uint64 {
	return uint64(h.lease.Company.Base()) + n*message.PageSize
}

// recordLost merges lost spans into Ranges for the caller, and adds them to the count of lost bytes.
func (c *Cache) recordLost(all []span) (out []Range) {
	for _, x := range join(all) { // join sorts them, and merges those that touch
		out = append(out, Range{message.Addr(x.from), x.to - x.from})
		c.lost += x.to - x.from
	}
	return out
}
