//go:build linux

package swap

import (
	"iter"
	"math"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/message"
)

// This file defines the table: the memory file through which a program's evictor and mapd cooperate. It has a head with counters
// and flags, the outbox (a ring buffer of evicted pages that have yet to be stored), and one entry for each page of the heap.
//
// table.h of the C library has the same layout and constants. A program can write anything to its table, so every value that is used
// as an index is checked.

const (
	pageSize  = message.PageSize
	heapPages = message.PrivateSize / pageSize
	groupSize = 512  // entries
	maxRing   = 1024 // pages in the outbox
	evictSize = 64   // pages that the evictor removes at a time
	tableSize = int64(unsafe.Sizeof(table{}))
)

// head is the first page of a table, and all of it for a program that is not paging. Sizes are in pages.
type head struct {
	// The program sets these fields.
	pid  atomic.Uint64
	used atomic.Uint64 // the size of its heap
	keep atomic.Uint64 // its own limit for the resident pages; 0 if it has none
	ring atomic.Uint64 // the size of the outbox
	top  atomic.Uint64 // the pages that are registered with userfaultfd; 0 unless the program is paging

	known, served atomic.Uint64 // mapd's answers, accepted or refused: known to Announce or Inherit, and served to Attach
	away          atomic.Uint64 // the pages that were not resident when Inherit copied the table
	budget        atomic.Uint64 // the limit that the available memory imposes; 0 if unknown
	target        atomic.Uint64 // the evictor works while resident and coming exceed it

	resident, coming atomic.Int64  // pages in the program's memory, except pinned ones, and pages that mapd is about to add
	queued, stored   atomic.Uint64 // positions in the outbox: its pages are those from stored up to queued
	left, discards   atomic.Uint64 // counters of evicted pages, and of discarded ranges

	paused, evicting atomic.Uint64 // nonzero while the program has paused its evictor, and while the evictor is working
	recall, recalled atomic.Uint64 // mapd has started, and has finished, returning all pages to the program

	wakeups, asleep atomic.Uint64 // the evictor's futex, and whether it needs waking
	awaited         atomic.Uint64 // the evictor is to send Nudge after its batch
	textLength      atomic.Uint64 // the length of text, which the evictor writes to standard error
	text            [512]byte

	spent  atomic.Uint64     // counts the ranges that have been added to behind
	behind [16]atomic.Uint64 // ranges to evict first; each has its first page in the low 32 bits, and its length in the high ones

	// base is the heap's address, or 0 for message.PrivateBase. mapd copies it to knownBase, which tells the program that this
	// version of mapd supports the field.
	base, knownBase atomic.Uint64
}

// table is the memory file that a paging program shares with mapd.
type table struct {
	_           [pageSize]byte  // the head
	outboxPages [maxRing]uint32 // the page at each position of the outbox
	groups      [heapPages / groupSize]atomic.Uint32
	outbox      [maxRing * pageSize]byte
	entries     [heapPages]atomic.Uint64
}

// Answers in the head.
const (
	accepted = iota + 1
	refused
)

// The states of a group, which is groupSize consecutive entries. Scans skip unused groups, because merely reading their entries
// would make the kernel allocate memory for that part of the sparse file.
const (
	unused = iota
	_      // no page is resident
	occupied
)

// entry describes a page (SWAP1). Its low 32 bits are a slot or a position in the outbox. The state and the flags follow.
type entry uint64

const (
	absent entry = iota << 32 // in its slot, or zeros
	here                      // resident; its slot has an earlier copy, which may still be current
	queued                    // in the outbox
	pinned                    // resident, and the kernel refused to move it

	filling entry = 1 << 34 // mapd is adding the page
	leaving entry = 1 << 35 // the evictor is removing it
	life    entry = 1 << 36 // three bits count how often the clock may pass before it is evicted

	return1 entry = 1 << 39 // two bits count how often it has returned because it was hot
	returns       = 3 * return1

	stampShift = 41 // the bits from here up are the stamp: head.left/stampUnit when the page was last evicted
	stampUnit  = 16
)

// state returns absent, here, queued or pinned. pinned has both state bits set, so it serves as the mask.
func (e entry) state() entry { return e & pinned }

// position is where in the outbox a queued page is.
func (e entry) position() uint32 { return uint32(e) }

// slot returns 0 if the page has none.
func (e entry) slot() uint32 {
	if e.state() == queued {
		return 0
	}
	return uint32(e)
}

// resident reports whether the page is in the program's memory.
func (e entry) resident() bool { return e.state() == here || e.state() == pinned }

// remote reports whether the page exists only on other nodes.
func (e entry) remote() bool { return e.state() == absent && e.slot() != 0 }

// age returns how many pages have been evicted since this one. left is the current count of evicted pages, head.left.
func (e entry) age(left uint64) uint64 {
	const stampRange = 1 << (64 - stampShift) // stamps wrap around
	elapsed := left/stampUnit - uint64(e>>stampShift)
	return elapsed % stampRange * stampUnit
}

func (t *table) entry(page int) entry { return entry(t.entries[page].Load()) }

// swap changes a page's entry from old to next, and reports whether it was still old.
func (t *table) swap(page int, old, next entry) bool {
	return t.entries[page].CompareAndSwap(uint64(old), uint64(next))
}

// pages returns how many entries the heap has, which is 0 if the program is not paging.
func (h *heap) pages() int {
	if h.table == nil {
		return 0
	}
	return int(min(h.top.Load(), heapPages))
}

// all returns the pages whose entries are not zero.
func (h *heap) all() iter.Seq2[int, entry] {
	return func(yield func(int, entry) bool) {
		for first, top := 0, h.pages(); first < top; first += groupSize {
			if h.groups[first/groupSize].Load() == unused {
				continue
			}
			for page := first; page < min(first+groupSize, top); page++ {
				if e := h.entry(page); e != 0 && !yield(page, e) {
					return
				}
			}
		}
	}
}

// ringSize returns the size of the outbox in pages.
func (h *heap) ringSize() uint64 { return min(max(h.ring.Load(), 1), maxRing) }

// buffer returns the page at a position of the outbox.
func (h *heap) buffer(position uint64) []byte {
	offset := position % h.ringSize() * pageSize
	return h.outbox[offset:][:pageSize]
}

// wake wakes the threads that wait on the low half of a word.
func wake(word *atomic.Uint64) {
	const futexWake = 1
	_, _, _ = unix.RawSyscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(word)), futexWake, math.MaxInt32) // the word is mapped
}

// answer stores a value in the table, and wakes the program's threads that wait for it.
func answer(word *atomic.Uint64, value uint64) {
	word.Store(value)
	wake(word)
}

// wakeEvictor tells the evictor to look for work. It makes a system call only if the evictor is asleep.
func (h *head) wakeEvictor() {
	h.wakeups.Add(1)
	if h.asleep.Swap(0) != 0 {
		wake(&h.wakeups)
	}
}
