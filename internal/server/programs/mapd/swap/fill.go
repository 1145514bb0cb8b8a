//go:build linux

package swap

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/nonblock"
	"dmalloc/internal/sys/uffd"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file serves the page faults in a private heap. Each page has an entry in the heap's table, which says whether the page is
// on other nodes, in the outbox, or all zeros. For each fault:
//
//  1. fault chooses further pages to prefetch, and plan groups the pages into jobs.
//  2. Each job runs in its own goroutine. It fetches its pages if they are remote, and waits until the heap's limit admits them.
//  3. install copies the pages into the program with userfaultfd, which resumes the thread, and marks the entries as resident.
//
// The table's head and the bits of an entry are described in table.go. A heap embeds both, so h.coming, h.entry and h.swap (a
// compare-and-swap of an entry) refer to memory that the program shares. h.s is the state of all heaps on this node. A page is
// hot if the program needs it again soon after its eviction.

const (
	jobPages    = 64          // the most pages in one job
	maxInFlight = 4096        // pages of one heap that are being fetched
	fetchTime   = time.Minute // how long a fault waits for unreachable nodes

	// How many passes of the evictor's clock a newly installed page survives.
	coldLives, hotLives = 1, 7
)

var zeros [jobPages * pageSize]byte

// job fetches and installs pages of a heap. They are all zeros, or all stored on the same nodes, or a single page in the outbox.
type job struct {
	// These four slices have one element for each page.
	pages   []int
	entries []entry  // as they were when the job was made; a page whose entry has changed is skipped
	slots   []uint32 // the numbers under which other nodes store the pages
	stored  []slot   // the checksum and the nodes of each

	demand bool   // the job has only the page of the fault; a thread waits for it, and gets SIGBUS if it is lost
	hot    bool   // its pages were missed soon after their eviction
	random bool   // it fetches a demanded page, and nothing is prefetched with it, so only its latency matters
	buffer []byte // receives the contents of remote pages
}

// jobs recycles jobs together with their buffers.
var jobs = sync.Pool{New: func() any { return new(job) }}

// canAdd reports whether a page can be fetched together with the job's pages. e is its entry, and x says where it is stored. A
// page in the outbox has the state queued instead of absent, so it always gets a job of its own.
func (j *job) canAdd(e entry, x slot) bool {
	if len(j.pages) >= jobPages || j.stored[0].nodes() != x.nodes() {
		return false
	}
	first := j.entries[0]
	return first.remote() == e.remote() && e.state() == absent && first.state() == absent
}

// address returns the address of a page in the program.
func (h *heap) address(page int) uint64 {
	return cmp.Or(h.knownBase.Load(), uint64(message.PrivateBase)) + uint64(page)*pageSize
}

// attach takes the program's userfaultfd, and starts to serve its faults.
func (h *heap) attach(fd int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.faults != nil || h.table == nil || h.ctx.Err() != nil { // a duplicate, or the heap is not paging or has ended
		_ = unix.Close(fd)
	} else {
		h.s.host.KeepSwap(keptFaults, h.id, true, fd) // keeps fd for the process that replaces this one after a crash
		h.uffd = uffd.FD(fd)
		h.faults = os.NewFile(uintptr(fd), "userfaultfd")
		h.setTarget()
		// A previous worker may have read faults without serving them. Wake all threads, so that these faults occur again. The
		// range extends past the heap, because faults also occur there (see fault).
		h.uffd.Wake(h.address(0), 2*message.PrivateSize)
		h.users.Go(h.readFaults)
	}
	answer(&h.served, accepted) // the program waits for this answer in its table
}

// readFaults handles the program's faults until the heap is closed.
func (h *heap) readFaults() {
	uffd.ReadFaults(nonblock.Wrap(h.faults), func(f uffd.Fault) {
		h.fault(f.Address / pageSize * pageSize)
	})
}

// fault handles a page fault. It resumes the thread, or starts the jobs that will.
func (h *heap) fault(at uint64) {
	// A fault beyond the heap is in the evictor's staging area. It occurs when the program calls mlockall, and zeros satisfy it.
	if at-h.address(0) >= message.PrivateSize {
		_, _ = h.uffd.Copy(at, zeros[:pageSize])
		h.uffd.Wake(at, pageSize)
		return
	}

	page := int((at - h.address(0)) / pageSize)
	h.mu.Lock()
	defer h.mu.Unlock()

	// Wait while the evictor is removing this page, or too many pages are being fetched.
	var e entry
	ready := func() bool {
		e = h.entry(page)
		return e&leaving == 0 && len(h.fetching) < maxInFlight // leaving is the flag that the evictor sets meanwhile
	}
	for !ready() {
		if !h.awaitEvictor(ready) {
			return
		}
	}

	if h.fetching[page] {
		return // the job that has the page will wake the thread
	}
	if e.resident() { // the fault is stale, or the program has dropped the page with a raw system call
		const hot = false
		h.install([]int{page}, []entry{e}, zeros[:pageSize], hot)
		return
	}

	// Make one job for the page that the thread demands, and further ones for the pages that are predicted to follow.
	p := h.predict(page, e)
	all := h.plan([]int{page}, p.hot)
	if len(all) == 0 { // the entry has just changed
		h.uffd.Wake(at, pageSize)
		return
	}
	demanded := all[0]
	demanded.random = e.remote() && len(p.ahead) == 0
	if demanded.random {
		h.s.host.Expect() // busy-poll for the reply
	}
	demanded.demand = true
	if int(h.coming.Load()) < h.capacity()/4 { // prefetch only while the pages in flight take a small part of the limit
		all = append(all, h.plan(p.ahead, p.hot)...)
	}

	// Start the demanded job last, because the scheduler runs the newest goroutine first.
	for i := range all {
		j := all[(i+1)%len(all)]
		h.users.Go(func() { h.run(j) })
	}
}

// plan creates jobs for those of the pages that are neither resident nor being fetched, and counts them as in flight (h.fetching
// and h.coming). The caller holds h.mu.
func (h *heap) plan(pages []int, hot bool) (all []*job) {
	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	for _, page := range pages {
		e := h.entry(page)
		if e.resident() || h.fetching[page] {
			continue
		}

		x := h.s.slot(e.slot())
		i := slices.IndexFunc(all, func(j *job) bool { return j.canAdd(e, x) })
		if i < 0 {
			j := jobs.Get().(*job)
			*j = job{
				pages:   j.pages[:0],
				entries: j.entries[:0],
				slots:   j.slots[:0],
				stored:  j.stored[:0],
				buffer:  j.buffer,
				hot:     hot,
			}
			i = len(all)
			all = append(all, j)
		}

		j := all[i]
		j.pages = append(j.pages, page)
		j.entries = append(j.entries, e)
		j.slots = append(j.slots, e.slot())
		j.stored = append(j.stored, x)
		h.fetching[page] = true
		h.coming.Add(1)
	}
	return all
}

// run fetches and installs the pages of a job. Threads that wait for a page that it could not install repeat their faults.
func (h *heap) run(j *job) {
	defer jobs.Put(j)
	if j.pages[0] > j.pages[len(j.pages)-1] { // install is faster for ascending pages, which it copies in one system call
		slices.Reverse(j.pages)
		slices.Reverse(j.entries)
		slices.Reverse(j.slots)
		slices.Reverse(j.stored)
	}

	// The first entry tells the source of all the job's pages: zeros, other nodes, or the outbox (queued). A page in the outbox
	// needs no fetch; its data is located further down, under h.mu.
	data := zeros[:len(j.pages)*pageSize]
	e := j.entries[0]
	fetched := true
	if e.remote() {
		j.buffer = slices.Grow(j.buffer[:0], len(data))[:len(data)]
		data = j.buffer
		fetched = h.fetch(j)
	}

	h.mu.Lock()
	if fetched {
		h.admit(len(j.pages)) // waits until the heap's limit allows them
	}
	if e.state() == queued { // the page is still in the outbox
		data = h.buffer(uint64(e.position()))
	}
	for _, page := range j.pages {
		delete(h.fetching, page)
	}
	if fetched {
		if j.random {
			h.s.host.Expect() // busy-poll for the next fault
		}
		h.install(j.pages, j.entries, data, j.hot)
	} else {
		h.abandon(j)
	}

	h.coming.Add(-int64(len(j.pages)))
	h.makeRoom() // wakes the evictor if the heap is above its target
	h.mu.Unlock()
}

// fetch reads a job's pages into its buffer, and reports whether it succeeded. It tries a prefetch only once. If a thread waits
// for the page, it keeps trying until the page is certainly lost, or for fetchTime.
func (h *heap) fetch(j *job) bool {
	first := j.stored[0].nodes() // for the message
	end := time.Now().Add(fetchTime)
	for {
		ok, final := h.s.load(j.slots, j.stored, j.buffer) // final: trying again is useless
		// A changed entry means that the page is no longer needed from this slot.
		if ok || !j.demand || h.entry(j.pages[0]) != j.entries[0] {
			return ok
		}

		h.s.mu.Lock()
		if x := h.s.slot(j.slots[0]); x != j.stored[0] && x.sum() == j.stored[0].sum() { // a repair may have added a node
			j.stored[0] = x
			final = false
		}
		h.s.mu.Unlock()

		if final || time.Now().After(end) {
			h.warn("lost", fmt.Sprintf("pages of this program's heap at %#x are lost: the machines that stored them are down or unreachable (nodes %v)", h.address(j.pages[0]), first.list()))
			return false
		}
		if !wait.Sleep(h.ctx, 50*time.Millisecond) {
			return false
		}
	}
}

// abandon ends a job whose pages could not be fetched. If a thread waits for the page, it poisons the page, so that the thread
// gets SIGBUS.
func (h *heap) abandon(j *job) {
	page, e := j.pages[0], j.entries[0]
	if j.demand && h.swap(page, e, e|filling) { // the flag keeps the evictor away (SWAP2)
		h.uffd.Poison(h.address(page))
		h.swap(page, e|filling, e)
	}
	for _, page := range j.pages {
		h.uffd.Wake(h.address(page), pageSize)
	}
}

// install copies data into those pages whose entries are unchanged, and wakes the threads that wait for any of them. entries has
// the entry that the caller saw for each page. install works on one run of consecutive pages at a time: it claims them with the
// flag filling, copies their contents, and has settle release them.
func (h *heap) install(pages []int, entries []entry, data []byte, hot bool) {
	for i := 0; i < len(pages); {
		// Mark a run of consecutive pages as filling (SWAP2). It ends before the first entry that has changed.
		n := 0
		for ; i+n < len(pages) && pages[i+n] == pages[i]+n; n++ {
			h.groups[pages[i+n]/groupSize].CompareAndSwap(unused, occupied) // scans of the table skip unused groups
			if !h.swap(pages[i+n], entries[i+n], entries[i+n]|filling) {
				break
			}
		}
		if n == 0 { // this page's entry has changed, so skip it
			h.uffd.Wake(h.address(pages[i]), pageSize)
			i++
		}

		// Copy the run, in one call if the kernel allows it.
		end := i + n
		step := n // pages for each call
		for i < end {
			chunk := data[i*pageSize:][:min(step, end-i)*pageSize]
			size, err := h.uffd.Copy(h.address(pages[i]), chunk)
			if err == unix.ENOENT && step > 1 { // the program has split the mapping
				step = 1
				continue
			}

			handled := max(size/pageSize, 1) // the pages that were copied, or the one that has failed
			// If the kernel says that the page exists, mark it as resident. The exception is a page whose entry is 0 (zeros),
			// because the program may be in the middle of discarding it.
			alreadyPresent := err == unix.EEXIST && entries[i] != 0
			h.settle(pages[i], entries[i:][:handled], size > 0 || alreadyPresent, hot)
			if size == 0 {
				h.uffd.Wake(h.address(pages[i]), pageSize)
			}
			i += handled
		}
	}
}

// settle rewrites the entries of consecutive pages without the flag filling. If present is set, it marks the pages as resident. A
// hot page gets more lives, so that the evictor spares it for longer, and its count of returns increases.
func (h *heap) settle(first int, entries []entry, present bool, hot bool) {
	var added int64
	for i, e := range entries {
		if present && (e.state() == absent || e.state() == queued) {
			// The new entry has the state here and coldLives lives, and keeps the slot and the count of returns. life and return1
			// are the lowest bits of those two counters.
			e = here | entry(e.slot()) | (e & returns) | (coldLives * life)
			if hot {
				extraLives := (hotLives - coldLives) * life
				oneReturn := min(returns-(e&returns), return1) // the counter saturates
				e += extraLives + oneReturn
			}
			added++
		}
		h.entries[first+i].Store(uint64(e))
		if group := &h.groups[(first+i)/groupSize]; group.Load() != occupied {
			group.Store(occupied)
		}
	}
	h.resident.Add(added)
}

// recallPages makes one attempt to return all evicted pages to the program. Once none remains that could still be fetched, it
// sets h.recalled, which tells the program that it no longer needs mapd.
func (h *heap) recallPages() {
	if h.recalled.Load() != 0 {
		return
	}

	var pages []int
	batch := maxWindow
	if h.recalling.IsZero() {
		h.recalling = time.Now()
	} else {
		batch = 1 // after the first attempt, fetch each page alone, because one lost page would fail its whole job
	}

	fetchBatch := func() {
		h.mu.Lock()
		var all []*job
		if h.faults != nil {
			all = h.plan(pages, false) // not hot
		}
		h.mu.Unlock()
		var running sync.WaitGroup
		for _, j := range all {
			running.Go(func() { h.run(j) })
		}
		running.Wait()
		pages = pages[:0]
	}

	for page, e := range h.all() {
		if e.remote() || e.state() == queued {
			pages = append(pages, page)
			if len(pages) == batch {
				fetchBatch()
			}
		}
	}
	fetchBatch()
	// The recall is complete only when the evictor has stopped, and no page is left to bring back. A program that is not paging
	// needs no answer.
	if h.evicting.Load() != 0 || h.pages() == 0 {
		return
	}

	h.s.mu.Lock()
	defer h.s.mu.Unlock()
	for _, e := range h.all() {
		if e.state() == queued {
			return
		}
		// Keep trying for a page that some node may still have, but only for fetchTime.
		recoverable := e.remote() && h.s.slot(e.slot()).nodes() != 0
		if recoverable && time.Since(h.recalling) < fetchTime {
			return
		}
	}
	h.recalled.Store(1)
	h.wakeEvictor()
}
