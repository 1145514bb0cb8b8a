package cache

import (
	"sync/atomic"
	"time"

	"dmalloc/message"
)

// fanout is the number of children of a table node. Three levels cover all pages of a window.
const fanout = 256

// nodeBytes is the size of a branch or leaf, which has an 8-byte pointer for each child.
const nodeBytes = fanout * 8

// data is the bytes of one page.
type data [message.PageSize]byte

// image is an immutable version of a page, as readers see it (CACHE2).
type image struct {
	data     *data
	segments []segment  // sorted and disjoint; adjacent segments of one block are merged
	lease    *heldLease // the lease under which it is cached; readers check its expiry
	page     *page      // readers record their use in it

	parity [message.PageSize / lineSize]byte // of each line of data (parity.go)
}

// segment is a range of an image that holds valid bytes of one live block. Reads are served only from segments.
type segment struct {
	from, to uint64       // addresses
	block    message.Addr // the block's first address
	txn      message.Txn  // zero, unless the block is a part of an allocation that spans companies
}

// continues reports whether s starts where previous ends, and belongs to the same block.
func (s segment) continues(previous segment) bool {
	return s.from == previous.to && s.block == previous.block && s.txn == previous.txn
}

// find returns the segment that contains all of [from, to), or nil.
func (im *image) find(from, to uint64) *segment {
	low, high := 0, len(im.segments)
	for low < high { // find the first segment that ends after from
		if mid := (low + high) / 2; im.segments[mid].to <= from {
			low = mid + 1
		} else {
			high = mid
		}
	}
	if low == len(im.segments) || im.segments[low].from > from || im.segments[low].to < to {
		return nil
	}
	return &im.segments[low]
}

// cost returns the bytes that the image and its page's metadata count against the budget.
func (im *image) cost() uint64 {
	const (
		pageOverhead = 384 // the image and page structs, and their map and heap entries
		segmentBytes = 48
	)
	return message.PageSize + pageOverhead + segmentBytes*uint64(len(im.segments))
}

// table is a radix tree from page numbers in one window to images. It has three levels, and each uses one byte of the page number:
//
//	table.branches[high byte] ─▶ branch.leaves[middle byte] ─▶ leaf.images[low byte]
//
// Reads need no lock. Writes and the count fields are guarded by Cache.mu.
type table struct {
	branches [fanout]atomic.Pointer[branch]
}

type branch struct {
	leaves [fanout]atomic.Pointer[leaf]
	count  int // the number of leaves that are not nil
}

type leaf struct {
	images [fanout]atomic.Pointer[image]
	count  int // the number of images that are not nil
}

// get returns the image of page n, or nil.
func (t *table) get(n uint64) *image {
	b := t.branches[n/fanout/fanout%fanout].Load()
	if b == nil {
		return nil
	}
	l := b.leaves[n/fanout%fanout].Load()
	if l == nil {
		return nil
	}
	return l.images[n%fanout].Load()
}

// set stores im, which may be nil, as page n, and returns the change in the number of nodes. An empty node is unlinked and never
// reused, so a reader that is still in it finds nothing.
func (t *table) set(n uint64, im *image) (grown int) {
	branchSlot := &t.branches[n/fanout/fanout%fanout]
	b := branchSlot.Load()
	if b == nil {
		if im == nil {
			return 0
		}
		b = new(branch)
		branchSlot.Store(b)
		grown++
	}

	leafSlot := &b.leaves[n/fanout%fanout]
	l := leafSlot.Load()
	if l == nil {
		if im == nil {
			return grown
		}
		l = new(leaf)
		leafSlot.Store(l)
		b.count++
		grown++
	}

	// Store the image, and count the leaf's images.
	old := l.images[n%fanout].Load()
	if old == im {
		return grown
	}
	l.images[n%fanout].Store(im)
	switch {
	case old == nil:
		l.count++
	case im == nil:
		l.count--
	}

	// Unlink the nodes that have become empty.
	if l.count == 0 {
		leafSlot.Store(nil)
		b.count--
		grown--
	}
	if b.count == 0 {
		branchSlot.Store(nil)
		grown--
	}
	return grown
}

// Clock returns the time since an arbitrary start. It must keep counting while the machine is suspended.
type Clock func() time.Duration
