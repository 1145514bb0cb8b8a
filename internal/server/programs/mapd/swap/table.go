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

// This file defines the table: the memory file through which a program and mapd cooperate. It has these parts:
//
//	head      counters and flags
//	outbox    a ring buffer of evicted pages that mapd has yet to store on other nodes
//	entries   one word for each page of the heap, which says where the page's contents are
//	groups    one word for every groupSize entries, which lets scans skip the unused parts of the heap
//
// The program's evictor moves pages from its memory to the outbox. mapd stores them on other nodes, and brings them back when the
// program faults. The methods of heap below reach the fields directly, because a heap embeds both its *head and its *table.
//
// table.h of the C library has the same layout and constants. A program can write anything to its table, so every value that is
// used as an index is checked.

const (
	pageSize  = message.PageSize
	heapPages = message.PrivateSize / pageSize
	groupSize = 512  // entries
	maxRing   = 1024 // pages in the outbox
	evictSize = 64   // pages that the evictor removes at a time
	tableSize = int64(unsafe.Sizeof(table{}))
)

// head is the first page of a table, and all of it for a program that is not paging. Sizes are in pages.
//
// Three fields limit the resident pages. The program asks for keep, and the free memory allows budget. From the lower of these
// two, mapd computes target, which is the one that the evictor follows (limit.go).
type head struct {
	// The program describes itself in these fields.
	pid  atomic.Uint64
	used atomic.Uint64 // the size of its heap
	keep atomic.Uint64 // its own limit for the resident pages; 0 if it has none
	ring atomic.Uint64 // the size of the outbox
	top  atomic.Uint64 // the pages that are registered with userfaultfd; 0 unless the program is paging

	// A line is one-way, so mapd answers the program's requests (package ctlsock) here, with accepted or refused. The field known
	// answers a request to register this table: Announce for a new heap, or Inherit for a child's copy of its parent's heap. The
	// field served answers Attach, the request to serve the heap's page faults.
	known, served atomic.Uint64
	// mapd sets away in a child's table. It counts the inherited pages that were not resident, which only mapd can supply.
	away atomic.Uint64
	// mapd sets budget to the limit that the free memory imposes. It is 0 until mapd has computed one.
	budget atomic.Uint64
	// mapd sets target to the number of pages, resident or being fetched, above which the evictor works.
	target atomic.Uint64

	// resident counts the pages in the program's memory, except pinned ones; both processes update it. In coming, mapd counts the
	// pages that it is fetching and will soon add.
	resident, coming atomic.Int64
	// The outbox holds the pages at the positions from stored up to queued. The evictor advances queued when it adds a page, and
	// mapd advances stored when other nodes have the page. Positions only grow, and are taken modulo ring.
	queued, stored atomic.Uint64
	// The program counts in left the pages that have left its memory through eviction, and in discards how often it has dropped
	// the contents of a range, as with MADV_DONTNEED. Either may leave slots unused, so a change makes mapd look for those.
	left, discards atomic.Uint64

	// The program sets paused to stop its evictor, for example during a fork. The evictor sets evicting while it works.
	paused, evicting atomic.Uint64
	// A nonzero recall stops the evictor, because all pages are returning to the program. mapd sets recalled when they have.
	recall, recalled atomic.Uint64

	// The evictor sets asleep, and sleeps on the futex wakeups. wakeEvictor increments wakeups, and clears asleep.
	wakeups, asleep atomic.Uint64
	// mapd sets awaited while a fault waits for the evictor, which then sends a Nudge after its batch.
	awaited atomic.Uint64
	// mapd puts a warning in text, and then sets textLength. The evictor prints it to standard error, and clears textLength.
	textLength atomic.Uint64
	text       [512]byte

	// When the program reads through much of its heap sequentially, mapd lists in behind the ranges that it has already passed.
	// The evictor takes those pages first, so that they do not displace the ones in constant use (see dropBehind). behind is a
	// ring buffer, and spent counts the ranges ever added, so the next one goes to behind[spent%16].
	spent  atomic.Uint64
	behind [16]atomic.Uint64 // a range has its first page in the low 32 bits, and its length in the high ones

	// The program sets base to the heap's address, or to 0 for message.PrivateBase. mapd copies it to knownBase, which tells the
	// program that this version of mapd supports the field.
	base, knownBase atomic.Uint64
}

// table is the memory file that a paging program shares with mapd.
type table struct {
	_           [pageSize]byte  // the head
	outboxPages [maxRing]uint32 // for each position of the outbox, the number of the heap page that is there
	groups      [heapPages / groupSize]atomic.Uint32
	outbox      [maxRing * pageSize]byte
	entries     [heapPages]atomic.Uint64
}

// The values of head.known and head.served. Both are 0 until mapd has answered.
const (
	accepted = iota + 1
	refused
)

// The states of a group, which is groupSize consecutive entries. Scans skip unused groups, because merely reading their entries
// would make the kernel allocate memory for that part of the sparse file.
const (
	unused   = iota // none of its pages has been used yet
	_               // vacant: used, but the evictor has met no resident page in it; only the C library sets this state
	occupied        // some of its pages may be resident
)

// entry describes a page (SWAP1). These are its bits:
//
//	0-31    the page's slot, or 0 if it has none; for a queued page, its position in the outbox
//	32-33   state: absent, here, queued or pinned
//	34, 35  the flags filling and leaving, with which a process claims the page (SWAP2)
//	36-38   lives: how many more passes of the evictor's clock the page survives
//	39-40   returns: how often the page was needed again soon after its eviction; after two, mapd stops fetching its neighbors
//	41-63   stamp: when the page was last evicted, as head.left/stampUnit
type entry uint64

const (
	absent entry = iota << 32 // in its slot, or zeros
	here                      // resident; its slot has an earlier copy, which may still be current
	queued                    // in the outbox
	pinned                    // resident, and the kernel refused to move it

	filling entry = 1 << 34 // mapd is adding the page
	leaving entry = 1 << 35 // the evictor is removing it
	life    entry = 1 << 36 // the value 1 in the counter of lives

	return1 entry = 1 << 39     // the value 1 in the counter of returns
	returns       = 3 * return1 // the mask of that counter

	stampShift = 41 // the lowest bit of the stamp
	stampUnit  = 16 // evicted pages for each step of the stamp
)

// state returns absent, here, queued or pinned. pinned has both state bits set, so it serves as the mask.
func (e entry) state() entry { return e & pinned }

// position is where in the outbox a queued page is.
func (e entry) position() uint32 { return uint32(e) }

// slot returns the slot in which other nodes store the page, or 0 if it has none.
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
