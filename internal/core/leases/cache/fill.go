package cache

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Fill is a fetch of whole pages into the cache. It stays valid until the pages or their lease change. The READ must carry Token,
// which lets a holder read the pages of its own lease.
type Fill struct {
	Token   uint64
	Address message.Addr // page-aligned, as is Size
	Size    uint64
	lease   *heldLease
	version uint64 // company.version when the fill began
}

// Extent is a live block, as reported by its company. Txn is zero unless the block is a part of an allocation that spans
// companies.
type Extent struct {
	Address message.Addr
	Size    uint64
	Txn     message.Txn
}

// BeginFill starts a fill of the pages of a range. It fails if no single usable lease covers them all, or if a write to one of them is
// in flight. The caller must send the READ after BeginFill returns, so that the reply is at least as new as the lease.
func (c *Cache) BeginFill(a message.Addr, size uint64) (Fill, bool) {
	company, first, last, ok := bounds(a, size) // first and last are page numbers
	if !ok || last-first >= maxPages {          // an invalid range, or more than one READ can carry
		return Fill{}, false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	co := &c.companies[company]
	h := co.covering(first, last)
	if h == nil {
		return Fill{}, false
	}
	for n := first; n <= last; n++ {
		if p := h.pages[n]; p != nil && p.contentsUnknown() {
			return Fill{}, false
		}
	}

	return Fill{
		Token:   h.lease.Token,
		Address: message.Addr(h.address(first)),
		Size:    (last - first + 1) * message.PageSize,
		lease:   h,
		version: co.version,
	}, true
}

// mayChange reports whether a write to p is in flight, or is in doubt and may be applied until the lease ends.
func (p *page) mayChange() bool { return p.inDoubt || len(p.writes) > 0 }

// contentsUnknown reports whether a READ of p could return bytes that are about to be replaced. A page that is being flushed but has
// no image was invalidated, and its contents are unknown until the flush completes.
func (p *page) contentsUnknown() bool {
	return p.mayChange() || (p.image == nil && len(p.flushing) > 0)
}

// EndFill caches the bytes at a that the READ for f returned. live lists the blocks that were allocated at the time of the READ;
// bytes outside them are discarded. EndFill reports whether every page was cached.
//
// Under a write-back lease the cache can be newer than the READ. The caller must therefore answer its client with a subsequent
// Read, not with the fetched bytes.
func (c *Cache) EndFill(f Fill, a message.Addr, bytes []byte, live []Extent) bool {
	company, first, last, ok := bounds(a, uint64(len(bytes)))
	// The bytes must be a valid range within the one that BeginFill returned. f.lease is nil if BeginFill failed.
	if !ok || f.lease == nil || a < f.Address || uint64(a-f.Address)+uint64(len(bytes)) > f.Size {
		return false
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	h := f.lease
	if h.closing || h.gone || h.lease.Company != company {
		return false
	}

	c.useClock.Add(1) // the filled pages become the most recently used ones
	for n := first; n <= last; n++ {
		if !c.fill(f, n, uint64(a), bytes, live) {
			ok = false
		}
	}
	return ok
}

// fill caches the part of bytes, which start at the address at, that falls within page n. It reports whether it did.
func (c *Cache) fill(f Fill, n, at uint64, bytes []byte, live []Extent) bool {
	h := f.lease
	p := h.pages[n]
	// changed has the company's version at the last change of each page. Several pages share an element.
	changedSinceBegin := c.companies[h.lease.Company].changed[n%changeSlots] > f.version
	if changedSinceBegin || (p != nil && p.mayChange()) {
		return false // the fetched bytes may be out of date (LEASE17)
	}

	from := max(at, h.address(n))
	to := min(at+uint64(len(bytes)), h.address(n)+message.PageSize)
	var old *image
	if p != nil {
		c.discardIfDamaged(p)
		old = p.image
	}
	im := merged(old, span{from, to}, bytes[from-at:to-at], live)
	if im == nil {
		return false
	}

	// Make room for the growth. c.clean holds the pages that may be evicted.
	more := im.cost()
	if old != nil {
		c.clean.remove(p) // makeRoom must not evict this page
		more -= old.cost()
	}
	if !c.makeRoom(more + 2*nodeBytes) { // the table may need a new branch and a new leaf
		if p != nil {
			c.reconcile(p) // puts the page back into c.clean
		}
		return false
	}

	// Install and publish the image.
	p = h.entry(n) // creates the page if it is new
	p.used.Store(c.useClock.Load())
	im.lease = h
	im.page = p
	c.setImage(p, im)
	c.reconcile(p)
	return true
}

// merged returns a copy of old, which may be nil, with the fetched bytes added where old has none. x is the address range of
// bytes, and only the parts of it that are in the live blocks are added. merged returns nil if the live blocks conflict with old
// or overlap each other.
//
// The segments of an image are the ranges in which it has valid bytes. Each belongs to one block.
func merged(old *image, x span, bytes []byte, live []Extent) *image {
	im := &image{data: new(data)}
	var have []segment
	if old != nil {
		*im.data = *old.data
		im.parity = old.parity
		have = old.segments
	}

	// Copy the bytes of each live block into the gaps between the old segments.
	all := slices.Clone(have)
	for _, e := range live {
		part := span{max(x.from, uint64(e.Address)), min(x.to, uint64(e.Address)+e.Size)}
		if e.Size > message.WindowSize || part.from >= part.to { // the block's size is impossible, or it is outside x
			continue
		}
		gaps := spans{part}
		for _, k := range have {
			overlaps := k.from < part.to && part.from < k.to
			sameBlock := k.block == e.Address && k.txn == e.Txn
			if overlaps && !sameBlock {
				return nil
			}
			gaps = gaps.remove(span{k.from, k.to})
		}
		for _, g := range gaps {
			im.store(g.from%message.PageSize, bytes[g.from-x.from:g.to-x.from])
			all = append(all, segment{g.from, g.to, e.Address, e.Txn})
		}
	}

	// Sort the segments, and merge the adjacent ones of each block.
	slices.SortFunc(all, func(a, b segment) int { return cmp.Compare(a.from, b.from) })
	for _, k := range all {
		last := len(im.segments) - 1
		switch {
		case last >= 0 && k.from < im.segments[last].to: // two of the live blocks overlap
			return nil
		case last >= 0 && k.continues(im.segments[last]):
			im.segments[last].to = k.to
		default:
			im.segments = append(im.segments, k)
		}
	}
	return im
}
