package cache

import (
	"sync/atomic"
	"unsafe"

	"dmalloc/message"
)

// This file is the lock-free path of a read. c.tables has the published images of each company's pages. im.find returns the range
// of valid bytes in an image that contains the wanted ones, if there is one; such a range belongs to a single block.

// maxPages is the most pages that one read or write can touch.
const maxPages = message.MaxData/message.PageSize + 1

// locate returns the company of an address, and its page number in that company's window.
func locate(a message.Addr) (company message.CompanyID, number uint64, ok bool) {
	company, ok = a.Company()
	if !ok {
		return 0, 0, false
	}
	return company, uint64(a-company.Base()) / message.PageSize, true
}

// bounds is locate for a range of size bytes. The range must be non-empty and within one window.
func bounds(a message.Addr, size uint64) (company message.CompanyID, first, last uint64, ok bool) {
	company, first, ok = locate(a)
	if !ok || size == 0 || size > uint64(company.Limit()-a) {
		return 0, 0, 0, false
	}
	return company, first, (uint64(a-company.Base()) + size - 1) / message.PageSize, true
}

// Read fills p with the cached bytes at a, and reports whether it succeeded. All of the bytes must belong to one block. After a
// miss, the contents of p are undefined. Read does not allocate and takes no lock.
//
// txn is zero, unless the block is a part of an allocation that spans companies (see message.PartOf). In that case, a is the
// address at which the part is stored, and txn is the transaction that created the allocation.
func (c *Cache) Read(a message.Addr, txn message.Txn, p []byte, now Clock) bool {
	size := uint64(len(p))
	company, first, last, ok := bounds(a, size)
	if !ok || last-first >= maxPages {
		return false
	}

	if first == last {
		ok = c.readOne(company, first, a, txn, p, now)
	} else {
		ok = c.readMany(company, first, last, a, txn, p, now)
	}

	count := &c.counts[stripe(p)] // one of several counters, so that concurrent readers do not contend
	if ok {
		count.hits.Add(1)
	} else {
		count.misses.Add(1)
	}
	return ok
}

// readOne is Read for bytes within a single page.
func (c *Cache) readOne(
	company message.CompanyID,
	number uint64,
	a message.Addr,
	txn message.Txn,
	p []byte,
	now Clock,
) bool {
	im := c.tables[company].get(number)
	if im == nil {
		return false
	}
	from := uint64(a)
	part := im.find(from, from+uint64(len(p)))
	if part == nil || part.txn != txn {
		return false
	}

	if !im.copyTo(p, from%message.PageSize) { // CACHE10
		return false
	}
	c.touch(im.page)
	return now() < im.lease.until // the clock is read after the copy, in case the process was paused (CACHE4)
}

// readMany is Read for bytes in several pages. It looks the images up again after copying, to detect a concurrent write.
func (c *Cache) readMany(
	company message.CompanyID,
	first, last uint64,
	a message.Addr,
	txn message.Txn,
	p []byte,
	now Clock,
) bool {
	t := &c.tables[company]
	var array [maxPages]*image // on the stack, so that Read does not allocate
	seen := array[:last-first+1]
	if !t.copyPages(seen, first, a, txn, p) || !t.unchanged(seen, first) {
		return false
	}

	end := now() // the clock is read after the copy, in case the process was paused (CACHE4)
	for _, im := range seen {
		if end >= im.lease.until {
			return false
		}
		c.touch(im.page)
	}
	return true
}

// copyPages copies the bytes at a into p from the pages starting at first, and records the images that it used in seen.
func (t *table) copyPages(seen []*image, first uint64, a message.Addr, txn message.Txn, p []byte) bool {
	var block message.Addr
	from := uint64(a)
	for i := range seen {
		im := t.get(first + uint64(i))
		if im == nil {
			return false
		}
		at := from % message.PageSize
		size := min(uint64(len(p)), message.PageSize-at)
		part := im.find(from, from+size)
		if part == nil || part.txn != txn {
			return false
		}
		if i > 0 && part.block != block { // a read never spans two allocations (CACHE3)
			return false
		}

		if !im.copyTo(p[:size], at) { // CACHE10
			return false
		}
		seen[i] = im
		block = part.block
		from = from + size
		p = p[size:]
	}
	return true
}

// unchanged reports whether all images in seen are still published. A hidden image is published again only if its page did not
// change. A true result therefore means that all were current at one instant after the last of them was looked up.
func (t *table) unchanged(seen []*image, first uint64) bool {
	for i, im := range seen {
		if t.get(first+uint64(i)) != im {
			return false
		}
	}
	return true
}

// touch records a use of p, for the LRU order. useClock is a counter, not a time. Only fills advance it, so most reads store
// nothing here, and readers do not contend for the CPU cache line.
func (c *Cache) touch(p *page) {
	if now := c.useClock.Load(); p.used.Load() != now {
		p.used.Store(now)
	}
}

// stripes is the number of counters over which concurrent readers spread their counts.
const stripes = 64

// readCounter counts hits and misses. It is padded to avoid false sharing.
type readCounter struct {
	hits, misses atomic.Uint64
	_            [128 - 16]byte
}

// stripe chooses a counter by the address of the buffer, because concurrent readers have different buffers.
func stripe(p []byte) uintptr {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(p)))
	return (at>>6 ^ at>>12) % stripes // mixes the numbers of the buffer's 64-byte cache line and of its 4 KiB page
}
