package holder

import (
	"context"
	"sync"

	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// This file serves reads and writes under the node's leases. Each request takes the first of these paths that is possible:
//
//	read   1. from the cache (readCached)
//	       2. from the cache, after a fill, which fetches the whole pages from the leader
//	       3. from the leader, under the lease's token (readThrough)
//	write  1. into the cache only (absorb); flush later writes the dirty pieces to the log
//	       2. to the log under the lease's token, and then into the cache (writeThrough)
//
// A request that no suitable lease covers goes to Host.Submit, as on a node without a cache. So does a request with a token: a
// holder has sent it to this node as the company's leader.
//
// The flag message.WriteBack has a meaning for each kind of message:
//
//	a client's READ     the read may see dirty bytes
//	a client's WRITE    the write may be absorbed
//	the reply to that   the write was absorbed
//	a holder's WRITE    it flushes a dirty piece

// ServeRead serves a READ from the cache, and first fetches the pages if a lease allows caching them. Other reads take
// the usual path through Host.Submit.
func (h *Holder) ServeRead(m *message.Message, reply func(*message.Message)) {
	// The cache is of no use for a READ of an invalid size, or if the node has no lease at all. A READ with a token is a holder's
	// request to the leader. One with a Value is a catch-up read, which asks about the log.
	if m.Token != 0 || m.Value != 0 || m.Size == 0 || m.Size > message.MaxData || !h.cache.Any() {
		m.Flags &^= message.WriteBack
		h.host.Submit(m, reply)
		return
	}

	// A client sets the flag WriteBack if it sends a read here in order to use this node's cache. A read without the flag was
	// sent here because this node leads the company. Such a read must not see dirty bytes, which may still be lost (LEASE6).
	//
	// The test for dirty bytes follows the copying: if nothing is dirty then, the copied bytes are in the log. Otherwise the read
	// goes to the leader, which revokes the lease first.
	maySeeDirty := m.Flags&message.WriteBack != 0 || !h.cfg.WriteBack // without write-back, nothing is ever dirty
	m.Flags &^= message.WriteBack
	mustHideDirty := func() bool { return !maySeeDirty && h.cache.Unwritten(m.Address, m.Size) > 0 }
	h.serials.recall(m)
	a := h.readCached(m)
	if mustHideDirty() {
		h.host.Submit(m, reply)
		return
	}
	if a != nil {
		reply(a)
		return
	}

	// It is a miss. Fetch the whole pages (a fill), which is possible if one lease covers them and no write to them is in flight.
	f, ok := h.cache.BeginFill(m.Address, m.Size)
	if !ok || f.Size > message.MaxData { // rounded to whole pages, the range may no longer fit into one reply
		h.readUncached(m, reply)
		return
	}
	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message {
		h.confirmSerials(ctx, m, f.Token)
		if code := h.fill(ctx, m.Company, f); code == message.Done {
			if a := h.readCached(m); a != nil && !mustHideDirty() {
				return a
			}
		}
		return h.readThrough(ctx, m, f.Token)
	})
}

// readCached returns the response to a READ from the cache, or nil on a miss.
func (h *Holder) readCached(m *message.Message) *message.Message {
	data := make([]byte, m.Size)
	if !h.cache.Read(m.Address, txnOf(m), data, h.clock.Now) {
		return nil
	}
	if !h.leasedSinceLookup(m) { // after the copy, so that the lease covers it
		return nil
	}
	a := m.Answer(message.Done, "")
	a.Address = m.Address
	a.Size = m.Size
	a.Data = data
	return a
}

// leasedSinceLookup reports whether the lease makes the name checks of m unnecessary. A name check verifies that a name still
// refers to the allocation that the client looked up. The cache does not know names, but an allocation cannot be freed while its
// pages are leased. It is therefore enough that the lease is no newer than the lookup: a token is at least its grant's log
// index.
func (h *Holder) leasedSinceLookup(m *message.Message) bool {
	if len(m.NameChecks) == 0 {
		return true
	}
	l, held := h.cache.At(m.Address, h.clock.Now())
	return held && l.Token <= m.LookedUp()
}

// txnOf returns the transaction by which the cache identifies the block of m. It is zero unless m addresses a part of an
// allocation that spans companies.
func txnOf(m *message.Message) message.Txn {
	if m.Flags&message.PartOf != 0 {
		return m.Txn
	}
	return message.Txn{}
}

// fill fetches pages into the cache, using their lease's token.
func (h *Holder) fill(ctx context.Context, company message.CompanyID, f cache.Fill) message.Code {
	q := message.New(message.READ)
	q.Address = f.Address
	q.Size = f.Size
	q.Token = f.Token
	a, err := h.forward(ctx, company, q)
	switch {
	case err != nil:
		return message.CodeOf(err)
	case a.Status != message.Done:
		return a.Status
	}

	// The reply lists the allocated blocks in these pages. Only their bytes are cached.
	allocated := make([]cache.Extent, 0, len(a.Blocks))
	for _, b := range a.Blocks {
		x := cache.Extent{Address: b.Address, Size: b.Size}
		if b.Behind != 0 { // the block is a part of an allocation that spans companies
			x.Txn = a.Txn
		}
		allocated = append(allocated, x)
	}
	h.cache.EndFill(f, a.Address, a.Data, allocated)
	return message.Done
}

// readThrough reads from the leader, under the lease's token, what the cache cannot serve.
func (h *Holder) readThrough(ctx context.Context, m *message.Message, token uint64) *message.Message {
	// Two kinds of read cannot be forwarded with the token. The leader would treat a read of whole pages as a fill, which is not
	// limited to one allocation. And it would return outdated data for a range that has dirty bytes here.
	wholePages := m.Address%message.PageSize == 0 && m.Size%message.PageSize == 0
	if wholePages || h.cache.Unwritten(m.Address, m.Size) > 0 {
		return m.Answer(message.Unavailable, "this node cannot read the page right now; send the request to the leader")
	}

	q := message.New(message.READ)
	q.Address = m.Address
	q.Size = m.Size
	q.Txn = m.Txn
	q.Flags = m.Flags & message.PartOf
	q.Token = token
	q.NameChecks = m.NameChecks
	a, err := h.forward(ctx, m.Company, q)
	if err != nil {
		return h.unknownOutcome(m, err)
	}
	return relayResponse(m, a)
}

// readUncached handles a READ that cannot be cached. If this node holds the lease but does not lead the company, it
// replies Unavailable and does not redirect, so the client asks the leader once and then returns to the holder.
func (h *Holder) readUncached(m *message.Message, reply func(*message.Message)) {
	r := h.host.Replica(m.Company)
	if _, held := h.cache.At(m.Address, h.clock.Now()); held && (r == nil || !r.Leads()) {
		reply(m.Answer(message.Unavailable, "this node cannot read the page right now; nothing was changed; send the request to the leader"))
		return
	}
	h.host.Submit(m, reply)
}

// ServeWrite serves WRITE, CAS and ADD under an exclusive lease. It absorbs the write in the cache if write-back allows
// that, and otherwise writes through. Other writes take the usual path through Host.Submit.
func (h *Holder) ServeWrite(m *message.Message, reply func(*message.Message)) {
	size := uint64(8) // CAS and ADD change one word
	if m.Op == message.WRITE {
		size = uint64(len(m.Data))
	}

	// A write that allows absorbing must be deduplicated here, because the company does not see it if it is absorbed. m.Value is
	// the session that the client expects, and h.dedup has the writes that this session has seen. A retry of a write that was
	// seen but not absorbed matches no case below, and goes through the log.
	mayAbsorb := false // only the first copy of a write may be absorbed
	if m.Op == message.WRITE && m.Flags&message.WriteBack != 0 {
		if m.Value != h.session {
			// The node restarted while the write was in flight. The old session may have absorbed it and written it back,
			// and its deduplication table is gone.
			reply(m.Answer(message.Fenced, "the node has restarted since it may have accepted this write; this retry changed nothing"))
			return
		}
		switch h.dedup.begin(m, h.cfg.Uptime.Exact()) {
		case writeAbsorbed:
			reply(absorbedResponse(m))
			return
		case dedupFull:
			reply(m.Answer(message.Busy, "the node's deduplication table for cached writes is full; nothing was changed; send the request to the leader"))
			return
		case writeNew:
			mayAbsorb = true
		}
		m.Value = 0 // the session, like the flag below, was meant only for this node, and not for the company
		reply = h.withSession(reply)
	}

	// Take the usual path, unless an exclusive lease ("w") of this node covers the whole write.
	m.Flags &^= message.WriteBack
	if m.Token != 0 || !h.cache.Any() { // a write with a token is a holder's request to the leader
		h.host.Submit(m, reply)
		return
	}
	l, held := h.cache.At(m.Address, h.clock.Now())
	if !held || l.Mode != "w" || uint64(m.Address-l.Address)+size > l.Size {
		h.host.Submit(m, reply)
		return
	}

	if !h.cfg.Validate(m, reply) {
		return
	}
	since := h.cfg.Stall.Now() // to detect a stall of the process between now and the sending
	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message {
		if mayAbsorb && l.WriteBack {
			h.serials.recall(m)
			h.confirmSerials(ctx, m, l.Token)
			if a := h.absorb(ctx, m, l); a != nil {
				return a
			}
		}
		return h.writeThrough(ctx, m, size, since)
	})
}

// withSession wraps reply so that refusals carry the session. That tells the client that this session has recorded the
// write and will never absorb it, so it is safe to send it elsewhere.
func (h *Holder) withSession(reply func(*message.Message)) func(*message.Message) {
	return func(a *message.Message) {
		if a.Status != message.Done {
			a.Value = h.session
		}
		reply(a)
	}
}

// absorb applies a write to the cache only. It returns nil if the write must go through the log.
func (h *Holder) absorb(ctx context.Context, m *message.Message, l message.Lease) *message.Message {
	outcome := h.buffer(m, l)
	if outcome == cache.NotBuffered { // the pages may not be cached yet, so fetch them and try once more
		if f, ok := h.cache.BeginFill(m.Address, uint64(len(m.Data))); ok && f.Size <= message.MaxData {
			h.fill(ctx, m.Company, f)
			outcome = h.buffer(m, l)
		}
	}

	switch outcome {
	case cache.Buffered:
		h.dedup.markAbsorbed(m)
		h.wakeUp()
		return absorbedResponse(m)
	case cache.Late: // the lease expired during the write, so the write may be acknowledged only after a flush
		pieces := h.cache.Flush(m.Address, uint64(len(m.Data)))
		_, lost := h.flush(ctx, pieces)
		if len(lost) > 0 {
			return m.Answer(message.Fenced, "the lease ended before the write completed; nothing was changed")
		}
		h.dedup.markAbsorbed(m)
		return absorbedResponse(m)
	}
	return nil
}

func absorbedResponse(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Address = m.Address
	a.Size = uint64(len(m.Data))
	a.Flags |= message.WriteBack
	return a
}

// writeThrough sends a write of size bytes to the log under the lease's token. A fenced write had no effect, so if a newer lease
// of this node has replaced the old one, writeThrough retries under the new token. since is when the write arrived.
func (h *Holder) writeThrough(
	ctx context.Context,
	m *message.Message,
	size uint64,
	since stall.Moment,
) *message.Message {
	for {
		a, token := h.writeThroughOnce(ctx, m, size, since)
		if a.Status != message.Fenced {
			return a
		}

		// A lease request in flight may have replaced the token, so wait for its reply.
		answered := h.waitUntil(ctx, func() bool { return !h.cache.Requesting(m.Address, size) })
		if !answered {
			return a
		}
		if l, held := h.cache.At(m.Address, h.clock.Now()); !held || l.Token <= token { // there is no newer lease
			return a
		}
	}
}

// writeThroughOnce makes one attempt, updates the cache, and returns the response and the token that it used.
func (h *Holder) writeThroughOnce(
	ctx context.Context,
	m *message.Message,
	size uint64,
	since stall.Moment,
) (_ *message.Message, token uint64) {
	// Register the write with the cache, which may first make it wait for a flush or other writes. pieces are earlier dirty bytes
	// of the same pages, which must reach the log first. w is nil if there is no suitable lease.
	var w *cache.Write
	var pieces []cache.DirtyRange
	h.waitUntil(ctx, func() (ready bool) {
		var wait bool
		w, pieces, wait = h.cache.Begin(m.Address, size, h.cfg.Uptime.Exact())
		return !wait
	})
	if w == nil {
		return m.Answer(message.Unavailable, "the lease does not allow writes right now; nothing was changed; send the request to the leader"), 0
	}

	// end tells the cache the write's outcome, and for a success, the new bytes.
	end := func(o cache.Outcome, bytes []byte) {
		h.recordLost(h.cache.End(w, o, bytes))
		h.broadcast()
	}
	flushed, _ := h.flush(ctx, pieces)
	if !flushed {
		end(cache.Refused, nil)
		return m.Answer(message.Unavailable, "the node could not flush earlier writes; nothing was changed; send the request to the leader"), 0
	}

	// Send the write with the lease's token, and update the cache according to the reply. A reply whose log index is at most
	// before is for an entry that was applied before Begin, so before must be loaded after Begin.
	before := h.maxIndex[m.Company].Load()
	q := *m
	q.Token = w.Token
	q.Path = nil
	// Stop retrying if this process has been paused since the write arrived. The client may have given up meanwhile, so only the
	// client may send the write again.
	notStalled := func() bool { return !h.cfg.Stall.StalledSince(since) }
	asked, stop := stall.WithCaller(ctx, notStalled)
	defer stop()
	a, err := h.forward(asked, m.Company, &q)
	switch {
	case err != nil:
		end(cache.Unknown, nil)
		return h.unknownOutcome(m, err), 0
	case a.Status == message.Fenced:
		end(cache.Fenced, nil)
	case a.Status == message.TooOld: // an earlier attempt may have succeeded, and the leader may have told the client so
		end(cache.Unknown, nil)
	case a.Status != message.Done, a.Index <= before:
		// In both cases this attempt has changed nothing, so the cache keeps its bytes. Either the leader has refused the write,
		// or it has repeated its stored reply to an earlier attempt, after which the cache may have received newer bytes.
		// Concurrent writes need no check here, because package cache invalidates a page on which they overlap.
		end(cache.Refused, nil)
	default:
		end(cache.Written, cache.WrittenBytes(m, a))
	}
	return relayResponse(m, a), w.Token
}

// maxConcurrentFlushes limits the pieces that one call of flush has in flight.
const maxConcurrentFlushes = 8

// flush writes pieces back concurrently. It reports whether all were written, and returns the ranges that were lost.
func (h *Holder) flush(ctx context.Context, pieces []cache.DirtyRange) (all bool, lost []cache.Range) {
	all = true
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxConcurrentFlushes)

	for i := range pieces {
		h.losses.noteFlush(&pieces[i], true) // in flight, until the call with false below
	}
	for i, p := range pieces {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			outcome := h.writeBack(ctx, p)
			gone := h.cache.Flushed(p, outcome) // the ranges that are lost as a result
			mu.Lock()
			all = all && outcome == cache.Written
			lost = append(lost, gone...)
			mu.Unlock()
			h.recordLost(gone)
			h.losses.noteFlush(&pieces[i], false)
			h.broadcast()
		})
	}
	wg.Wait()
	return all, lost
}

// writeBack sends one piece to the log, and returns the outcome.
func (h *Holder) writeBack(ctx context.Context, p cache.DirtyRange) cache.Outcome {
	if p.Damaged {
		h.host.Log().Error(integrity.DamagedCopy, "copy", "cached writes", "address", p.Address, "action", "ended their lease")
		return cache.Fenced
	}

	q := message.New(message.WRITE)
	q.Address = p.Address
	q.Size = uint64(len(p.Data))
	q.Data = p.Data
	q.Token = p.Token
	q.Flags |= message.WriteBack
	q.SetAcks(message.AcksMajority) // the write was acknowledged when absorbed, and a lease must be able to end while a replica is down
	if !p.Txn.IsZero() {
		q.Flags |= message.PartOf
		q.Txn = p.Txn
	}
	a, err := h.forward(ctx, p.Company, q)
	switch {
	case err != nil:
		return cache.Unknown
	case a.Status == message.Done:
		return cache.Written
	}
	return cache.Fenced // no refusal is worth a retry
}

// handleSync writes back the dirty bytes of a range, or all of them if the size is 0.
func (h *Holder) handleSync(m *message.Message, reply func(*message.Message)) {
	h.runRequest(m, reply, flushTimeout, func(ctx context.Context) *message.Message {
		asked := cache.Range{Address: m.Address, Size: m.Size}
		if m.Size == 0 {
			asked = wholeHeap()
		}

		dirtyAtStart := h.dirtyBytes(asked)
		if m.Size == 0 {
			h.flush(ctx, h.cache.FlushAll())
		} else {
			h.flush(ctx, h.cache.Flush(m.Address, m.Size))
		}

		// Some pages may be in other flushes, so wait for those too. Then remove the flushed leases from the file of possible
		// losses, so that a crash does not report them.
		ok := h.waitUntil(ctx, func() bool { return h.settled(asked) })
		h.forgetFlushed(true)
		lost := h.takeLost(m, asked)
		// The reply's Value is the number of bytes that were flushed.
		a := m.Answer(message.Done, "")
		a.Value = dirtyAtStart
		for _, b := range lost {
			a.Value -= min(a.Value, b.Size)
		}
		switch {
		case len(lost) > 0:
			a.Status = message.Fenced
			a.Text = lostText
			a.Blocks = lost
		case !ok:
			a.Status = message.Timeout
			a.Text = "some cached writes have not been flushed yet; try again"
		}
		return a
	})
}

// dirtyBytes returns how many bytes in a range are not written back.
func (h *Holder) dirtyBytes(x cache.Range) uint64 {
	if x == wholeHeap() {
		return h.cache.Stats().Dirty
	}
	return h.cache.Unwritten(x.Address, x.Size)
}
