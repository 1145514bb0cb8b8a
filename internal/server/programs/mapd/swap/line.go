//go:build linux

package swap

import (
	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/wait"
)

// Line takes the socket of a line (the one-way connection that a program shares with its children), and serves it until the last
// process has closed it. first is the message that identified it as a line, or nil if the line is from the previous worker.
func (s *Heaps) Line(fd int, first *ctlsock.Message) {
	id := memfile.File(fd).Stat().Ino
	// Let the supervisor keep the socket open across a crash, because a paging program assumes that mapd has exited if its line
	// closes.
	s.host.KeepSwap(keptLine, id, true, fd)
	c, err := ctlsock.Socket(fd)
	admitted := s.lines.Add(1) <= maxHeaps && err == nil
	if admitted && first != nil {
		s.handle(first)
	}

	go func() {
		for admitted {
			q, err := c.Receive()
			if err != nil {
				break
			}
			s.handle(&q)
			q.Close()
		}

		s.lines.Add(-1)
		if c != nil {
			_ = c.Close()
		}
		s.host.KeepSwap(keptLine, id, nil)
	}()
}

// handle executes a message from a line, which may be a duplicate. If it keeps the descriptor, it removes it from q. Where a
// message refers to a heap, its first argument is the heap's ID.
func (s *Heaps) handle(q *ctlsock.Message) {
	switch id := q.Args[0]; {
	case q.Op == ctlsock.Nudge: // the program has changed its table
		s.with(id, (*heap).nudge)
	case q.Op == ctlsock.Notify || q.Op == ctlsock.Asleep: // these concern locks in shared memory
		s.host.Waiting(q)
	case len(q.FDs) != 1: // the cases below need a descriptor, so ignore a message without one
	case q.Op == ctlsock.Announce: // a new program sends its table
		s.add(memfile.File(q.FDs[0]), func(*heap) bool { return !s.host.Leaving() })
	case q.Op == ctlsock.Inherit: // a program that is about to fork sends the child's table
		s.inherit(id, memfile.File(q.FDs[0]))
	case q.Op == ctlsock.Attach: // a program sends its userfaultfd
		s.with(id, func(h *heap) {
			h.attach(q.FDs[0])
			q.FDs = nil
		})
	case q.Op == ctlsock.Connect: // a program sends a socket for requests that need replies
		s.host.ServeSocket(q.FDs[0])
		q.FDs = nil
	}
}

// add begins to track the heap whose table a program has sent. A line carries no replies, so add writes its answer into the
// table's field known. It ignores a file that is not a valid table. prepare runs under s.mu, and refuses the heap by returning
// false.
func (s *Heaps) add(theirs memfile.File, prepare func(*heap) bool) {
	seals, _ := unix.FcntlInt(uintptr(theirs), unix.F_GET_SEALS, 0)
	size := theirs.Stat().Size
	cannotShrink := seals >= 0 && seals&unix.F_SEAL_SHRINK != 0 // otherwise the program could make mapd's accesses raise SIGBUS
	knownSize := size == pageSize || size == tableSize          // only the head, or a whole table
	if !cannotShrink || !knownSize {
		return
	}

	f, err := theirs.Reopen(unix.O_RDWR) // a new open file, so that mapd does not keep the program's lock alive
	if err != nil {
		return
	}
	h, err := s.open(f)
	if err != nil {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.heaps) >= maxHeaps {
		s.reapExited()
	}
	switch {
	case s.heaps[h.id] != nil: // a duplicate
		answer(&h.known, accepted)
	case len(s.heaps) >= maxHeaps || !prepare(h):
		answer(&h.known, refused)
	default:
		s.heaps[h.id] = h
		s.host.KeepSwap(keptTable, h.id, true, int(f))
		h.start()
		answer(&h.known, accepted)
		return
	}
	h.close() // the new mapping of the table is not needed
}

// inherit copies a table for a child that is about to be forked. The parent has paused its evictor.
func (s *Heaps) inherit(id uint64, childFile memfile.File) {
	found := s.with(id, func(parent *heap) {
		parent.mu.Lock()
		defer parent.mu.Unlock()
		s.add(childFile, func(h *heap) bool {
			// Refuse if the child or the parent is not paging, or if the parent's pages are being recalled.
			if h.table == nil || parent.pages() == 0 || parent.recall.Load() != 0 {
				return false
			}
			h.copyFrom(parent)
			return true
		})
	})
	if !found { // refuse the child's table
		s.add(childFile, func(*heap) bool { return false })
	}
}

// copyFrom initializes a child's table with its parent's counters, entries and queued pages. Type head describes the counters.
func (h *heap) copyFrom(parent *heap) {
	// The limits for the resident pages.
	h.keep.Store(parent.keep.Load())
	h.budget.Store(parent.budget.Load())
	// The size of the outbox, the counts of eviction hints and of evicted pages, and the outbox's two ends.
	h.ring.Store(parent.ring.Load())
	h.spent.Store(parent.spent.Load())
	h.left.Store(parent.left.Load())
	h.stored.Store(parent.stored.Load())
	h.queued.Store(parent.queued.Load())
	// The number of the heap's pages, and which page is at each position of the outbox.
	h.top.Store(parent.top.Load())
	h.outboxPages = parent.outboxPages

	var resident, away int64 // away counts the pages that are in the outbox or on other nodes
	for page, e := range parent.all() {
		h.groups[page/groupSize].Store(occupied) // otherwise scans of the table would skip the entry
		h.entries[page].Store(uint64(e))
		switch {
		case e.state() == here:
			resident++
		case e.state() == queued: // copy the page's contents from the parent's outbox
			copy(h.buffer(uint64(e.position())), parent.buffer(uint64(e.position())))
			away++
		case e.remote(): // the child shares the parent's slot (SWAP4)
			away++
		}
	}
	h.resident.Store(resident)
	h.away.Store(uint64(away))
}

// nudge wakes everything that waits for a change in the table.
func (h *heap) nudge() {
	if h.table == nil { // a program that is not paging only needs its budget
		h.updateBudget()
		return
	}
	wait.Signal(h.nudged) // wakes drain
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.progress != nil { // wakes awaitEvictor
		close(h.progress)
		h.progress = nil
	}
}
