package sim

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"dmalloc/internal/core/leases/cache"
	"dmalloc/message"
)

// holder is a node's side of the leases that it holds. It models what package holder does around package cache.
//
//	client ──▶ read:  copy the bytes ─▶ check the clock ─▶ reply; after a miss, READ with the token ─▶ fill the cache ─▶ try again
//	       ──▶ write: Begin ─▶ flush dirty bytes ─▶ WRITE with the token ─▶ End ─▶ reply; or, with write-back, Buffer ─▶ reply
//	leader ──▶ relinquish: Revoke ─▶ flush dirty bytes ─▶ wait until Gone ─▶ reply
//
// Begin, End, Buffer, Revoke and Gone are methods of the cache, which does no I/O. It returns the dirty ranges ("pieces") that
// the holder must write back. h.flush sends them to the log. It and the rest of the write path are in holderwrite.go.
//
// If the holder cannot serve a request, it says so immediately, and the client sends the request to the leader with the same
// sequence number.
type holder struct {
	n         *node
	cache     *cache.Cache
	session   uint64                                 // identifies the node's process to the companies; see node.session
	maxIndex  map[message.CompanyID]uint64           // by company, the highest log index in any reply
	running   map[requestID][]func(*message.Message) // for each write in progress, its reply function and those of its duplicates
	tried     map[requestID]bool                     // the writes that were offered to the cache; true once it has absorbed one
	releasing []pendingRelease                       // leases to release once their dirty data is written back
	syncing   []pendingSync                          // clients' requests to write a cell back, which wait until it is clean
	released  []message.Lease                        // released leases, whose writes must not be lost any more
	ticked    time.Duration                          // when tick was last called; only a planted bug uses it
	ticks     int                                    // calls of tick
}

// requestID identifies a request across its retries.
type requestID struct {
	client message.ClientID
	seq    uint64
}

// pendingRelease is a lease that is being given up. gone is called when that is complete.
type pendingRelease struct {
	l    message.Lease
	gone func()
}

// pendingSync is a sync of a cell that has not been acknowledged yet.
type pendingSync struct {
	x     *cell
	began int64 // stamp
}

// leaseHolder returns the node's holder, creating it on first use.
func (n *node) leaseHolder() *holder {
	if n.holder == nil {
		n.holder = &holder{
			n:        n,
			cache:    cache.New(1 << 20),
			session:  n.session(),
			running:  map[requestID][]func(*message.Message){},
			tried:    map[requestID]bool{},
			maxIndex: map[message.CompanyID]uint64{},
		}
	}
	return n.holder
}

// session returns a number that increases with every start of the node's process.
func (n *node) session() uint64 { return n.incarnation<<32 | n.starts }

// die handles the end of the process: cached writes that were not written back are lost.
func (h *holder) die() {
	for _, x := range h.n.w.shared {
		h.recordLoss(x)
	}
}

// clock returns the holder's time. With a planted bug, it stops while the process is frozen.
func (h *holder) clock() time.Duration {
	if h.n.w.cfg.planted == leaseOutlivesClock {
		return h.n.clock() - time.Duration(h.n.frozenFor*leaseClockRate)*time.Millisecond
	}
	return h.n.clock()
}

// observeIndex records the log index of a reply, which may be nil.
func (h *holder) observeIndex(id message.CompanyID, a *message.Message) {
	if a != nil {
		h.maxIndex[id] = max(h.maxIndex[id], a.Index)
	}
}

// do sends the holder's own request for a range, through its node's session. If m has a transaction ID, the range is in a part
// of a spanning allocation.
func (h *holder) do(id message.CompanyID, m *message.Message, timeout int64, end func(a *message.Message, sent bool)) {
	if !m.Txn.IsZero() {
		m.Flags |= message.PartOf
	}
	h.n.self.do(id, m, timeout, func(a *message.Message, sent bool) {
		h.observeIndex(id, a)
		end(a, sent)
	})
}

// requestLease requests a lease on a cell's page or, if all is set, on the rest of its block.
func (n *node) requestLease(x *cell, exclusive, writeBack, all bool, length uint64) {
	h := n.leaseHolder()
	m := message.New(message.LEASE)
	m.Address = x.at
	m.Size = 8
	m.Txn = x.txn
	m.Final = n.id      // the holder
	m.Value = h.session // the holder's process
	m.Length = length   // the lease's duration in milliseconds
	if all {
		m.Size = 0 // means the rest of the block
	}
	mode := "r"
	if exclusive {
		m.Flags |= message.Exclusive
		mode = "w"
	}
	if writeBack {
		m.Flags |= message.WriteBack
	}

	// Register the request with the cache, and send it once the range is clean, unless the process has restarted meanwhile.
	q := h.cache.BeginRequest(m.Address, m.Size)
	h.flushForLease(q, 0, func(ready bool) {
		if ready && n.holder == h {
			h.lease(x, m, mode, q)
		} else {
			h.cache.EndRequest(q, true) // the outcome is known, because nothing was sent
		}
	})
}

// flushForLease writes back the dirty data in the range of a new lease request (CACHE9), and calls then once the range is clean.
// If that takes more than 20 retries, it calls then with false.
func (h *holder) flushForLease(q *cache.LeaseRequest, try int, then func(ready bool)) {
	pieces, ready := h.cache.ReadyToRequest(q)
	if len(pieces) > 0 {
		h.flush(pieces, func(bool) {})
		_, ready = h.cache.ReadyToRequest(q) // the flush has changed the cache's state
	}
	if ready || try == 20 {
		then(ready)
		return
	}
	h.n.later(10, func() { h.flushForLease(q, try+1, then) })
}

// lease sends the LEASE request, and starts using the lease if it is granted.
func (h *holder) lease(x *cell, m *message.Message, mode string, q *cache.LeaseRequest) {
	n, w := h.n, h.n.w
	writeBack := m.Flags&message.WriteBack != 0
	sent := h.clock() // the holder counts the lease's length from before the request, and so from earlier than the leader does
	h.do(x.company, m, backgroundTimeout, func(a *message.Message, _ bool) {
		defer func() { h.cache.EndRequest(q, a != nil) }() // without a reply, the outcome is unknown
		if !succeeded(a) {
			return
		}

		l := message.Lease{
			Company:   x.company,
			Address:   a.Address,
			Size:      a.Size,
			Mode:      mode,
			Token:     a.Token,
			Holder:    n.id,
			Session:   h.session,
			LengthMS:  a.Length,
			WriteBack: writeBack,
		}
		if w.cfg.planted == leaseOutlivesClock {
			sent = h.clock()
		}
		ok, lost := h.cache.Granted(l, sent, h.clock())
		h.recordLosses(lost) // cached writes that the cache has had to give up
		if !ok {             // the cache cannot use the lease
			h.release(l)
			return
		}

		w.count(statLeaseUsed)
		w.trace(traceLease, uint64(w.now), uint64(n.id), a.Token)
		w.say(w.leaseSubject(l), "node %s uses a lease (mode %s) in company %s with token %d, for %d ms",
			n.id, mode, x.company, a.Token, a.Length)
		h.relabel(l) // the simulator's records of cached writes in this range now belong to the new lease
		w.checkLeaseExclusion(n, l)
	})
}

// checkLeaseExclusion checks that no other node uses a lease that conflicts with l (SIM10).
func (w *world) checkLeaseExclusion(n *node, l message.Lease) {
	for _, o := range w.nodes {
		if o == n || o.holder == nil {
			continue
		}
		for _, x := range o.holder.cache.Held(o.holder.clock()) {
			exclusive := x.Mode == "w" || l.Mode == "w"
			if x.Company == l.Company && exclusive && overlap(x.Address, x.Size, l.Address, l.Size) {
				w.fail("SIM10", "",
					"conflicting leases: node %s uses mode %s on %s with token %d, while node %s uses mode %s on %s with token %d",
					n.id, l.Mode, l.Address, l.Token, o.id, x.Mode, x.Address, x.Token)
			}
		}
	}
}

// handle serves a client's request for a cell that the node may hold a lease on. A write is either absorbed, which means that it
// is only stored in the cache for now, or written through to the log. writeBack allows the former.
func (h *holder) handle(x *cell, m *message.Message, writeBack bool, reply func(*message.Message)) {
	if m.Op == message.READ {
		h.read(x, m, reply)
		return
	}

	key := requestID{m.Client, m.Seq}
	absorbed, isRetry := h.tried[key]
	if writeBack && absorbed { // this is a retry of a write that the cache already has
		reply(writeAnswer(m))
		return
	}
	h.running[key] = append(h.running[key], reply)
	if len(h.running[key]) > 1 { // a duplicate gets the reply of the running request
		return
	}

	end := func(a *message.Message) {
		for _, reply := range h.running[key] {
			reply(a)
		}
		delete(h.running, key)
	}
	// Only a first attempt may be absorbed. A retry that the cache does not have may already be in the log, so it must go there
	// again, where it is recognized as a duplicate.
	if writeBack && !isRetry {
		h.tried[key] = false // offered, but not absorbed yet
		h.absorb(x, m, end)
		return
	}
	h.writeThrough(x, m, end)
}

func unavailable(m *message.Message) *message.Message { return m.Answer(message.Unavailable, "") }

// read serves a read from the cache. After a miss it fills the cache, and tries once more.
func (h *holder) read(x *cell, m *message.Message, reply func(*message.Message)) {
	h.readCached(m, func(a *message.Message) {
		if a != nil {
			reply(a)
			return
		}
		h.fill(x, func() {
			h.readCached(m, func(a *message.Message) { reply(cmp.Or(a, unavailable(m))) })
		})
	})
}

// readCached reads from the cache, and passes the reply to end, or nil after a miss. With the class Pause, it may suspend the
// read between copying the bytes and checking the clock. That tests whether the cache notices a lease that has ended meanwhile.
func (h *holder) readCached(m *message.Message, end func(*message.Message)) {
	w, n := h.n.w, h.n
	data := make([]byte, 8)
	finish := func(ok bool) {
		if !ok {
			end(nil)
			return
		}
		w.count(statCacheRead)
		a := m.Answer(message.Done, "")
		a.Address = m.Address
		a.Size = m.Size
		a.Data = data
		end(a)
	}

	pause := w.has(Pause) && w.oneIn(3)
	if pause && w.oneIn(2) {
		n.freeze(1 + w.rng.Int64N(400)) // the whole process
	}
	if w.cfg.planted == noClockCheck { // the planted bug uses the time of the last tick instead of the clock
		finish(h.cache.Read(m.Address, m.Txn, data, func() time.Duration { return h.ticked }))
		return
	}
	if !pause {
		finish(h.cache.Read(m.Address, m.Txn, data, h.clock))
		return
	}

	w.count(statReadPaused)
	// Run the read as a coroutine that yields when it asks for the time, which is after it has copied the bytes.
	ok := false
	next, stop := iter.Pull(func(yield func(bool) bool) {
		ok = h.cache.Read(m.Address, m.Txn, data, func() time.Duration {
			yield(true)
			return h.clock()
		})
	})
	w.paused = append(w.paused, stop) // the end of the history stops the coroutine, in case it never resumes
	next()                            // runs the read up to the yield
	n.later(1+w.rng.Int64N(3), func() {
		next() // runs the rest of the read
		finish(ok)
	})
}

// fill loads the part of a cell's block that is in the cell's page.
func (h *holder) fill(x *cell, end func()) {
	f, ok := h.cache.BeginFill(x.at, 8)
	if !ok { // the cache cannot be filled now, as when there is no lease
		end()
		return
	}

	// Read where the cell's block overlaps the range f that the cache wants, under the lease's token.
	q := message.New(message.READ)
	q.Address = max(x.block.Address, f.Address)
	blockEnd := uint64(x.block.Address) + x.block.Size
	fillEnd := uint64(f.Address) + f.Size
	q.Size = min(blockEnd, fillEnd) - uint64(q.Address)
	q.Txn = x.txn
	q.Token = f.Token
	h.do(x.company, q, 150, func(a *message.Message, _ bool) {
		if succeeded(a) {
			h.cache.EndFill(f, a.Address, a.Data, []cache.Extent{x.block})
		}
		end()
	})
}

// relinquish calls gone once the lease is no longer used and never will be (LEASE15).
func (h *holder) relinquish(l message.Lease, gone func()) {
	if h.n.w.cfg.planted == revokeDrops {
		h.cache.Abandon(l) // the planted bug drops the dirty bytes, and does not report their loss
	}
	pieces := h.cache.Revoke(l)
	if h.n.w.cfg.planted == flushAfterRevoke { // the planted bug does not wait for the write-back
		h.recordReleased(l)
		gone()
	} else {
		h.releasing = append(h.releasing, pendingRelease{l, gone})
	}
	h.flush(pieces, func(bool) {})
	h.finishPending()
}

// finishPending completes the releases and syncs whose data is no longer dirty.
func (h *holder) finishPending() {
	isGone := func(x pendingRelease) bool { return h.cache.Gone(x.l) }
	for _, x := range extract(&h.releasing, isGone) {
		h.recordReleased(x.l)
		x.gone()
	}

	isWritten := func(s pendingSync) bool { return h.cache.Unwritten(s.x.at, 8) == 0 } // no dirty bytes remain
	for _, s := range extract(&h.syncing, isWritten) {
		h.synced(s)
	}
}

// recordReleased remembers a lease that the holder has released before the log ended it. From now on, losing a write that was
// cached under this lease violates SIM11.
func (h *holder) recordReleased(l message.Lease) {
	if !h.n.w.groups[l.Company].endedTokens[l.Token] {
		h.released = append(h.released, l)
	}
}

// sync writes back a cell's cached writes at a client's request.
func (h *holder) sync(x *cell) {
	s := pendingSync{x, h.n.w.stamp()}
	if h.n.w.cfg.planted == eagerSync {
		h.synced(s)
		return
	}
	h.syncing = append(h.syncing, s)
	h.flush(h.cache.Flush(x.at, 8), func(bool) {})
	h.finishPending()
}

// synced acknowledges a sync. Every write cached before it must be in the log or reported lost (SIM11).
func (h *holder) synced(s pendingSync) {
	w := h.n.w
	w.count(statSynced)
	for _, a := range s.x.absorbed { // the cached writes of the cell that have not reached the log
		if a.by == h && !a.lost && a.since < s.began {
			w.fail("SIM11", s.x.name, "node %s acknowledged a sync without writing back its cached value %d", h.n.id, a.value)
		}
	}
}

// release releases a lease voluntarily.
func (h *holder) release(l message.Lease) {
	h.relinquish(l, func() {
		q := message.New(message.RELEASE)
		q.Token = l.Token
		q.Final = h.n.id // the holder
		q.Address = l.Address
		q.Size = l.Size
		h.n.self.do(l.Company, q, backgroundTimeout, func(*message.Message, bool) {})
	})
}

// releaseAll releases all of the node's leases.
func (h *holder) releaseAll() {
	for _, l := range h.cache.Held(h.clock()) {
		h.release(l)
	}
}

// tick expires leases and starts the write-backs that are due.
func (h *holder) tick() {
	now := h.clock()
	h.ticked = now
	due := slices.Concat(h.cache.Expire(now), h.cache.NextFlush(now))
	h.flush(due, func(bool) {})
	h.finishPending()

	h.ticks++
	if h.ticks%16 == 0 { // the check is the most expensive part of a tick
		if err := h.cache.Check(); err != nil {
			h.n.w.fail("SIM10", "", "node %s: %v", h.n.id, err)
		}
	}
}
