package company

import (
	"dmalloc/block"
	"dmalloc/message"
)

// The capacity is enforced in pages as well as bytes, because memory exists in whole pages: 256 allocations of 16 bytes may occupy
// one page or 256. It is checked when addresses are allocated, so a write never runs out of space.
//
// An allocation must therefore pass three limits: the bytes that are left (bytesLeft), the pages that are left (pagesLeft) and, since
// the index of keys takes memory too, the pages that the keys leave (leftByKeys, in keyspace.go).

const pageMask = message.PageSize - 1

// pageBytes returns the bytes of all pages that overlap an extent backed here. No other page can exist (COMPANY3). That is the window,
// without its entirely free pages (Space.Whole) and without the addresses whose bytes other companies store (unbacked).
func (c *Company) pageBytes() uint64 { return c.cfg.windowSize() - c.space.Whole() - c.unbacked }

// pageBudget returns the capacity, rounded up to whole pages.
func (c *Company) pageBudget() uint64 { return (c.cfg.Capacity + pageMask) &^ pageMask }

// remaining returns limit - used, or 0 if used exceeds the limit.
func remaining(limit, used uint64) uint64 { return limit - min(limit, used) }

// pagesLeft is how many bytes of pages may still come into use, if keys are ignored.
func (c *Company) pagesLeft() uint64 { return remaining(c.pageBudget(), c.pageBytes()) }

// bytesLeft is how much of the capacity is not allocated, if keys are ignored. c.charged is the sum of the footprints backed
// here.
func (c *Company) bytesLeft() uint64 { return remaining(c.cfg.Capacity, c.charged) }

// fitsPages reports whether an extent fits into the capacity, if keys are ignored. Its footprint must fit into the bytes that are
// left, and the entirely free pages that it would begin to use (Space.Opens) into the pages that are left.
func (c *Company) fitsPages(size uint64) bool {
	f := block.Footprint(size)
	return f <= c.bytesLeft() && c.space.Opens(f) <= c.pagesLeft()/message.PageSize
}

// fits reports whether an allocation fits into the capacity. Unlike fitsPages, it also counts the memory of the keys.
func (c *Company) fits(e *entry, size uint64) bool {
	if !c.fitsPages(size) {
		return false
	}
	if c.tables.keyBytes == 0 { // there are no keys
		return true
	}
	return !c.overCapacity(e.rules) && c.space.Opens(block.Footprint(size)) <= c.leftByKeys(e.rules)/message.PageSize
}

// largestAllocation returns the largest size for which a MALLOC would succeed now. Every smaller size would succeed, too.
func (c *Company) largestAllocation(rules *rules) uint64 {
	if c.overCapacity(rules) {
		return 0
	}

	// The size is limited by the unused capacity, by the largest free range, and by the pages that may still come into use.
	size := min(c.bytesLeft(), c.space.Largest())
	newPages := min(c.pagesLeft(), c.leftByKeys(rules)&^pageMask) // in bytes
	if newPages == 0 {
		// The allocation must fit into a gap in the pages that are already in use. Between is the largest such gap.
		return min(size, c.space.Between()) &^ (message.Alignment - 1)
	}
	if size >= message.PageSize { // from one page on, footprints are whole pages
		return min(size, newPages) &^ pageMask
	}
	return size &^ (message.Alignment - 1)
}

// ClampCapacity is the capacity that CAPACITY would set now: at most the window, and at least the pages in use. Values may occupy
// pages beyond the present capacity (the reserve, KEYS3), but those do not raise it.
func (c *Company) ClampCapacity(to uint64) uint64 {
	return c.clampCapacity(latestRules, to)
}

func (c *Company) clampCapacity(rules *rules, to uint64) uint64 {
	minPages := c.pageBytes()
	if rules.capacityExcludesReserve {
		minPages = min(minPages, c.pageBudget())
	}
	return max(min(to, c.cfg.windowSize()), minPages)
}

// capacity applies CAPACITY. Allocations stay, so the capacity never drops below their pages. Value is the new capacity.
func (c *Company) capacity(e *entry, m *message.Message) Result {
	to := c.clampCapacity(e.rules, m.Value)
	if to != c.cfg.Capacity {
		c.cfg.Capacity = to
		c.log(e, m, 0, to)
	}
	return Result{Value: to}
}
