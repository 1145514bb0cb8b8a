//go:build linux

package mapd

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/core/programs/readahead"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// This file serves the page faults of programs in a shared memory. A program first gets a claim, which is a descriptor of the
// memory's file with a lock on one byte. The lock shows mapd that the program still uses the memory (MAPD3). The program then
// maps the file, and passes mapd its userfaultfd. For each fault, mapd:
//
//  1. resumes the thread at once if the node has the page with the required permission;
//  2. otherwise requests the page, and registers a waiter, which resumes the thread when the page arrives;
//  3. prefetches the pages that the program is likely to need next.
//
// Pages are numbered from the start of the memory. m.want requests pages from other nodes without waiting, m.usable reports
// whether the node has one with a given permission, and m.allow maps it into a program. A waiter and a pin are explained in
// wait.go. All state of a memory is guarded by one lock, which m.do takes.

const (
	maxClaims   = 4096                 // per memory
	sweepLimit  = 64                   // a routine sweep stops after finding this many claims in use
	maxWindow   = 128                  // the most pages that readAhead prefetches at a time
	busyWindow  = 32                   // replaces maxWindow while other nodes take pages, so as not to take those that they use
	minBlock    = 16                   // the smallest block of pages that prefetchAround and extendsWrites consider
	maxPrefetch = 4 * coherence.MaxRun // the largest block for prefetchAround; MaxRun is the most pages in one message
)

// claimRecord is the part of a claim that the supervisor saves for the next worker.
type claimRecord struct {
	ID     uint64 // the offset of the locked byte in the file (MAPD3)
	Memory message.Addr
	Pid    int
	Handle bool // the program has opened a handle, so the lock is on the memory's inode file instead of its pages file
	Inode  bool // this is not a claim: the record only passes the inode file to the next worker, in place of a userfaultfd

	// The rest is zero until the program has mapped the memory, and has sent its userfaultfd.
	Start        uint64        // the address of the program's mapping
	First, Pages int           // the first mapped page, and the number of them
	Watched      time.Duration // when the program mapped them
	Poisoned     []int         // lost pages, whose accesses raise SIGBUS
}

// claim is a program's reference to a shared memory: its open file, and its mapping of that file.
type claim struct {
	claimRecord
	uffd    uffd.FD // the program's userfaultfd, through which mapd resolves its faults
	unroute func()  // stops the delivery of its faults; nil until the program has mapped the memory

	reads, writes readahead.Tracker     // detect sequential scans
	waited        map[int]time.Duration // the time spent in faults, for each part of the memory of ctlsock.WaitUnit bytes
}

// addressRange returns the program's addresses for those of the given pages that it has mapped.
func (c *claim) addressRange(first, n int) (start, size uint64) {
	from, to := max(first, c.First), min(first+n, c.First+c.Pages)
	return c.Start + uint64(from-c.First)*pageSize, uint64(max(to-from, 0)) * pageSize
}

// wake resumes all of the program's threads that are blocked in a fault on this mapping.
func (c *claim) wake() {
	if c.Pages > 0 {
		c.uffd.Wake(c.addressRange(c.First, c.Pages))
	}
}

// claim creates a claim for a program, and returns the reply to its Open. The reply has a descriptor of the memory's pages or,
// with the flag Handle, of its inode file.
func (m *memory) claim(pid int, flags uint64) (a ctlsock.Message, err error) {
	if len(m.claims) >= maxClaims {
		m.sweep(maxClaims) // tests every claim, and drops those that are no longer in use
		if len(m.claims) >= maxClaims {
			err = message.Errorf(message.OutOfMemory, "the memory at %s is already open or mapped %d times on this node, which is the limit; close or unmap some of these", m.Address, maxClaims)
			if flags&ctlsock.Handle != 0 {
				err = ctlsock.WithErrno{Err: err, Errno: unix.EMFILE}
			}
			return a, err
		}
	}

	c := &claim{claimRecord: claimRecord{
		ID:     rand.Uint64() >> 2, // below 1<<62, so that it is a valid file offset, and differs from any inodeID
		Memory: m.Address,
		Pid:    pid,
		Handle: flags&ctlsock.Handle != 0,
	}}
	var f memfile.File
	if c.Handle {
		f, err = m.openHandle(flags&ctlsock.ReadOnly != 0)
	} else {
		f, err = m.pages.Reopen(unix.O_RDWR)
	}
	if err != nil {
		return a, err
	}
	if err := ctlsock.Lock(int(f), c.ID, unix.F_WRLCK); err != nil {
		f.Close()
		return a, err
	}

	m.saveClaim(c)
	m.adopt(c)
	// These are the results of Open. The program names the claim by its ID in later requests.
	return ctlsock.Message{
		Args: [6]uint64{uint64(m.Address), m.Token, m.Size, c.ID, uint64(pid)},
		FDs:  []int{int(f)},
	}, nil
}

// saveClaim saves a claim with the supervisor, together with its userfaultfd if the program has mapped the memory.
func (m *memory) saveClaim(c *claim) {
	if c.Pages > 0 {
		m.w.keep(keptClaim, c.ID, c.claimRecord, int(c.uffd))
	} else {
		m.w.keep(keptClaim, c.ID, c.claimRecord)
	}
}

// adopt starts to serve a claim. It wakes the program's threads, so that faults which a previous worker had read occur again.
func (m *memory) adopt(c *claim) {
	if c.Inode { // not a real claim: its descriptor is the inode file, which the previous worker has left
		m.inode = memfile.File(c.uffd)
		_ = unix.Flock(int(m.inode), unix.LOCK_UN) // the previous worker may have died while flocked held the lock
		return
	}

	m.claims[c.ID] = c
	m.used = time.Now()
	if c.Pages == 0 { // the program has not mapped the memory yet, so there are no faults
		return
	}

	c.waited = map[int]time.Duration{}
	route := &faultRoute{
		Start: c.Start,
		Size:  uint64(c.Pages) * pageSize,
		Since: c.Watched,
		Handle: func(f uffd.Fault) {
			m.w.Expect() // busy-poll briefly, because the reply with the page should follow soon
			m.do(func() {
				if c.Pages > 0 { // otherwise the claim was dropped
					m.fault(c, f)
				}
			})
		},
	}
	c.uffd, c.unroute = m.w.faults.Add(c.uffd, route)
	c.wake()
}

// claimRecords returns the records of the memory's claims, in no particular order.
func (m *memory) claimRecords() (all []claimRecord) {
	for _, c := range m.claims {
		all = append(all, c.claimRecord)
	}
	return all
}

// sweep drops the claims of programs that have exited or closed the memory. It tests claims in random order, and stops once it
// has found limit of them still in use, because each test makes the kernel search all locks of the file.
func (m *memory) sweep(limit int) {
	for _, c := range m.claims {
		file := m.pages
		if c.Handle {
			file = m.inode
		}
		if !ctlsock.Locked(int(file), c.ID) {
			m.dropClaim(c)
			continue
		}
		limit--
		if limit == 0 {
			return
		}
	}
}

// dropClaim forgets a claim and its waiters, also in the supervisor.
func (m *memory) dropClaim(c *claim) {
	m.waiters = slices.DeleteFunc(m.waiters, func(w *waiter) bool { return w.claim == c })
	if c.unroute != nil {
		c.unroute()
	}
	c.Pages = 0 // makes a fault that is already on its way be ignored; see adopt
	delete(m.claims, c.ID)
	m.w.keep(keptClaim, c.ID, nil)
}

// programs lists the programs on this node that use the memory, each once.
func (m *memory) programs() (all []message.Program) {
	m.sweep(sweepLimit)
	for _, c := range m.claims {
		all = append(all, message.Program{Node: m.w.self.Node, Pid: c.Pid})
	}
	slices.SortFunc(all, func(a, b message.Program) int { return cmp.Compare(a.Pid, b.Pid) })
	all = slices.Compact(all)
	for i := range all {
		all[i].Name = processName(all[i].Pid)
	}
	return all
}

// fault handles a page fault. It resumes the thread immediately, or when the page has arrived.
//
// If nodes compete for a page, it could be taken away again before the thread has run. So a contended page is pinned for
// stat.PinTime once it arrives. If a thread keeps losing neighboring pages (it is thrashing), fault fetches and pins all n of
// them together. Usually n is 1 and stat.PinTime is 0, and nothing is pinned.
func (m *memory) fault(c *claim, f uffd.Fault) {
	page := c.First + int((f.Address-c.Start)/pageSize)
	if !m.has(page) { // truncated since the fault; when the thread retries, the kernel raises SIGBUS
		c.wake()
		return
	}
	if m.usable(page, f.Write) {
		m.allow(c, page)
		return
	}
	alreadyWaiting := slices.ContainsFunc(m.waiters, func(w *waiter) bool {
		return w.claim == c && w.covers(page) && w.write == f.Write && w.thread != 0 // thread is 0 for a waiter of retryPoisoned
	})
	if alreadyWaiting {
		return // a signal interrupted the thread, or another thread waits for the same page
	}

	// A trigger is a page that readAhead has left out of a prefetch. If that prefetch was for writing, the program will probably
	// write this page too, even if it reads it first. Counting the fault as a read would prefetch the next pages read-only, and
	// each of them would fault again at its first write.
	if c.writes.IsTrigger(page) {
		f.Write = true
	}
	if len(m.links) == 0 && !m.Sparse { // no other node uses the memory, and its pages come from the log
		m.prefetchAround(page, f.Write)
	}

	// The statistics decide whether to fetch contended neighbors along with the page, and how long to pin them (contention.go).
	began := time.Now()
	alreadyWanted := m.holder.Wanted(page) // a request for the page is in flight
	stat := m.stats.Record(page, c.Pid, f, began)
	first, n := m.stats.Range(page, f.Write && len(m.lost) == 0, began) // just the page, unless it is thrashing

	// Release the thread's pins on these and higher pages. A thread that waits then pins only lower pages, which prevents a
	// deadlock between nodes, and still lets an instruction that spans two pages get both.
	m.release(func(h *pagePin) bool { return h.thread == f.Thread && h.first+h.n > first })
	pin := &pagePin{first: first, n: n, write: f.Write, thread: f.Thread}
	w := &waiter{claim: c, thread: f.Thread, first: first, n: n, write: f.Write}
	pin.growing = n > 1 // pin each of several pages as it arrives, so that it is still here when the last one does
	if pin.growing {
		w.pin = pin
	}

	// then runs when the pages have arrived, or cannot. It resumes the thread, and pins the pages so that the thread can use
	// them.
	w.then = func(err error) {
		if m.locked && stat.PinTime > 0 { // m.locked: programs keep locks in this memory
			m.w.board.Pinning.Store(1) // asks the next thread that sleeps on a lock to tell mapd, which can then end its pin early
		}
		switch {
		case err == nil:
			m.allow(c, first)
			stat.Arrived(began)
			c.waited[page*pageSize/ctlsock.WaitUnit] += time.Since(began)
		case !m.has(page): // truncated in the meantime
			c.wake()
		case n == 1: // the page is lost
			m.poison(c, page, err)
		}
		if n > 1 { // if one of the pages is lost, the thread faults again for its own page only
			c.wake()
		}

		pin.growing = false
		if n > 1 || stat.PinTime > 0 {
			m.pin(pin, stat.PinTime)
		}
	}
	m.wait(w)

	if !alreadyWanted && stat.PinTime == 0 { // the neighbors of a contended page are likely to be in use, too
		m.readAhead(c, page, f.Write)
	}
}

// readAhead prefetches the pages that follow a fault, if the fault is part of a scan (a series of faults at a constant
// distance). It leaves out one of those pages, the trigger. mapd sees only faults, so it is the fault on the trigger that shows
// how far the program has come, and starts the next prefetch.
//
// Write faults have a separate tracker. If a program writes pages that were prefetched for reading, that tracker requests write
// access to them in large batches.
func (m *memory) readAhead(c *claim, page int, write bool) {
	scans := &c.reads
	if write {
		// A page that is prefetched for writing is lost if this machine fails, even if no program has used it. So take that risk
		// only for a job's heap, or next to pages that the node already writes.
		if !m.jobs && !m.extendsWrites(page) { // m.jobs: the memory is a job's heap
			return
		}
		scans = &c.writes
	}

	window := maxWindow
	if time.Since(m.lostRun) < time.Second { // another node has recently taken several pages at once
		window = busyWindow
	}
	// The tracker returns a plan: p.Count pages from p.First, at distances of p.Stride. Count is 0 unless it sees a scan.
	p := scans.Miss(page, window)
	if p.Count > 0 {
		m.scanner = c // allowPrefetched maps the pages for this claim
	}

	// Request the planned pages except for the trigger. Adjacent pages are requested as two ranges, one on each side of it.
	switch p.Stride {
	case 1:
		m.want(p.First, p.Trigger-p.First, write)
		m.want(p.Trigger+1, p.First+p.Count-p.Trigger-1, write)
	case -1: // the scan runs backward, so p.First is the highest page
		m.want(p.Trigger+1, p.First-p.Trigger, write)
		m.want(p.First-p.Count+1, p.Trigger-(p.First-p.Count+1), write)
	default: // Pages omits the trigger
		for page := range p.Pages() {
			m.want(page, 1, write)
		}
	}
}

// extendsWrites reports whether the node may write all of the minBlock pages before a page, or all of those after it.
func (m *memory) extendsWrites(page int) bool {
	writable := func(first int) bool {
		if first < 0 || first+minBlock > len(m.table) {
			return false
		}
		unwritable := func(e coherence.Entry) bool { return !e.State().Allows(true) }
		return !slices.ContainsFunc(m.table[first:first+minBlock], unwritable)
	}
	return writable(page-minBlock) || writable(page+1)
}

// allowPrefetched is called when pages have arrived, starting at first. If nothing waits for them, they were prefetched, and it
// maps them for the program that is scanning. That costs much less than the fault that it saves.
func (m *memory) allowPrefetched(first int) {
	awaited := slices.ContainsFunc(m.waiters, func(w *waiter) bool { return w.covers(first) })
	if m.scanner != nil && !awaited && m.usable(first, false) {
		m.allow(m.scanner, first)
	}
}

// waits returns how long the program has spent in faults on each unit of ctlsock.WaitUnit bytes.
func (r request) waits() map[int]time.Duration {
	sums := map[int]time.Duration{}
	r.m.do(func() {
		for _, c := range r.m.claims {
			for unit, d := range c.waited {
				if c.Pid == r.pid {
					sums[unit] += d
				}
			}
		}
	})
	return sums
}

// waitedUnits answers WaitedUnits, with a list of the given length.
func (r request) waitedUnits(length uint64) (a ctlsock.Message) {
	const pairSize = 16
	a.Data = make([]byte, pairSize*min(length, ctlsock.MaxData/pairSize))

	waits := r.waits()
	units := slices.Sorted(maps.Keys(waits))
	for i, unit := range units[:min(len(units), len(a.Data)/pairSize)] {
		order.PutUint64(a.Data[pairSize*i:], uint64(unit))
		order.PutUint64(a.Data[pairSize*i+8:], uint64(waits[unit]))
	}
	a.Args[0] = uint64(len(units))
	return a
}

// prefetchAround speeds up a program that fills a new memory in any order but ascending. The first use of a page takes an entry
// in the Raft log, so it is much cheaper to request many pages at once.
//
// It tries aligned blocks around the page, from the largest size down. It requests the first block of n pages for which the node
// already has n/4 pages, in that block and the one before it. The caller has checked that no other node could want the pages.
func (m *memory) prefetchAround(page int, write bool) {
	for n := maxPrefetch; n >= minBlock; n /= 4 {
		first := page / n * n
		present := 0
		for _, e := range m.table[max(first-n, 0):min(first+n, len(m.table))] {
			if e.State().Allows(write) {
				present++
			}
		}
		if present >= n/4 {
			m.want(first, n, write)
			return
		}
	}
}

// allow gives a program access to a page, and to the following pages that have the same permission.
func (m *memory) allow(c *claim, page int) {
	write := m.usable(page, true)
	n := 1
	for n < coherence.MaxRun && page+n < len(m.table) && m.usable(page+n, false) && m.usable(page+n, true) == write {
		n++
	}
	if start, size := c.addressRange(page, n); size > 0 {
		c.uffd.Allow(start, size, write)
	}
}

// poison makes the program's accesses to a lost page raise SIGBUS. The program is told why for the first such page only.
func (m *memory) poison(c *claim, page int, why error) {
	if len(c.Poisoned) == 0 {
		warnProcess(c.Pid, why.Error())
	}
	c.Poisoned = append(c.Poisoned, page)
	m.saveClaim(c)
	start, _ := c.addressRange(page, 1)
	c.uffd.Poison(start)
}

// retryPoisoned tries again to fetch the poisoned pages. Accesses to them cause no faults, so nothing else would.
func (m *memory) retryPoisoned() {
	m.waiters = slices.DeleteFunc(m.waiters, (*waiter).isPoisonRetry)
	for _, c := range m.claims {
		for _, page := range c.Poisoned {
			retry := &waiter{claim: c, first: page, n: 1}
			retry.then = func(err error) {
				if err == nil && ctlsock.Locked(int(m.pages), c.ID) { // the page is back, and the program still has its claim
					m.allow(c, page)
					c.Poisoned = slices.DeleteFunc(c.Poisoned, func(p int) bool { return p == page })
					m.saveClaim(c)
				}
			}
			m.waiters = append(m.waiters, retry)
		}
	}
}
