package holder

import (
	"context"
	"encoding/binary"
	"sync"

	"dmalloc/internal/core/cache"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// handleRead answers from the copy, and brings the pages first where a lease allows to keep them.
func (h *Holder) handleRead(m *message.Message, reply func(*message.Message)) {
	if m.Token != 0 || m.Size == 0 || m.Size > message.MaxData || !h.cache.Any() {
		m.Flags &^= message.WriteBack
		h.host.Submit(m, reply)
		return
	}
	// A read without the flag was sent here because this node leads the company, not because it holds the lease. Such a read must
	// not see bytes that may yet be lost. So hidden is asked after the copy was made: what the copy shows is then in the log. If
	// it is not, the read goes to the leader, which calls the lease back first.
	own := m.Flags&message.WriteBack != 0 || !h.cfg.WriteBack
	m.Flags &^= message.WriteBack
	hidden := func() bool { return !own && h.cache.Unwritten(m.Address, m.Size) > 0 }
	a := h.readCached(m)
	if hidden() {
		h.host.Submit(m, reply)
		return
	}
	if a != nil {
		reply(a)
		return
	}
	f, ok := h.cache.Want(m.Address, m.Size)
	if !ok || f.Size > message.MaxData {
		h.readUncached(m, reply)
		return
	}
	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message {
		if code := h.fill(ctx, m.Company, f); code == message.Done {
			if a := h.readCached(m); a != nil && !hidden() {
				return a
			}
		}
		return h.readThrough(ctx, m, f.Token)
	})
}

// readCached is the answer to a READ from the copy, nil where it cannot be given.
func (h *Holder) readCached(m *message.Message) *message.Message {
	data := make([]byte, m.Size)
	if !h.cache.Read(m.Address, txnOf(m), data, h.clock.Now) {
		return nil
	}
	a := m.Answer(message.Done, "")
	a.Address, a.Size, a.Data = m.Address, m.Size, data
	return a
}

func txnOf(m *message.Message) message.Txn {
	if m.Flags&message.PartOf != 0 {
		return m.Txn
	}
	return message.Txn{}
}

// fill brings pages under their lease's token.
func (h *Holder) fill(ctx context.Context, company message.CompanyID, f cache.Fill) message.Code {
	q := message.New(message.READ)
	q.Address, q.Size, q.Token = f.Address, f.Size, f.Token
	a, err := h.forward(ctx, company, q)
	switch {
	case err != nil:
		return message.CodeOf(err)
	case a.Status != message.Done:
		return a.Status
	}
	live := make([]cache.Extent, 0, len(a.Blocks))
	for _, b := range a.Blocks {
		x := cache.Extent{Address: b.Address, Size: b.Size}
		if b.Behind != 0 {
			x.Txn = a.Txn
		}
		live = append(live, x)
	}
	h.cache.Filled(f, a.Address, a.Data, live)
	return message.Done
}

// readThrough asks the leader for what the copy cannot answer, as the holder of a lease.
func (h *Holder) readThrough(ctx context.Context, m *message.Message, token uint64) *message.Message {
	if m.Address%message.PageSize == 0 && m.Size%message.PageSize == 0 || h.cache.Unwritten(m.Address, m.Size) > 0 {
		return m.Answer(message.Unavailable, "this node cannot read the page now; ask the leader")
	}
	q := message.New(message.READ)
	q.Address, q.Size, q.Txn, q.Flags, q.Token = m.Address, m.Size, m.Txn, m.Flags&message.PartOf, token
	a, err := h.forward(ctx, m.Company, q)
	if err != nil {
		return h.unknownOutcome(m, err)
	}
	return relayResponse(m, a)
}

// readUncached hands on what the copy cannot do. While a lease is held that will not be so for long: the client goes to the
// leader this time, and comes back.
func (h *Holder) readUncached(m *message.Message, reply func(*message.Message)) {
	r := h.host.Replica(m.Company)
	if _, held := h.cache.At(m.Address, h.clock.Now()); held && (r == nil || !r.Leads()) {
		reply(m.Answer(message.Unavailable, "this node cannot read the page now; nothing was done, ask the leader"))
		return
	}
	h.host.Submit(m, reply)
}

// handleWrite does WRITE, CAS and ADD under an exclusive lease: in the copy only where that may absorb it, otherwise
// through the log and then in the copy.
func (h *Holder) handleWrite(m *message.Message, reply func(*message.Message)) {
	size := uint64(8)
	if m.Op == message.WRITE {
		size = uint64(len(m.Data))
	}
	fresh := false // it may be absorbed
	if m.Op == message.WRITE && m.Flags&message.WriteBack != 0 {
		if m.Value != h.session {
			// It was under way while this node ended and began anew. The older session may have absorbed it, and written
			// it back; what it knew of numbers died with it.
			reply(m.Answer(message.Fenced, "the node has started again since it may have taken this write; nothing was done now"))
			return
		}
		switch h.dedup.begin(m, boottime.Exact()) {
		case writeAbsorbed:
			reply(absorbedResponse(m))
			return
		case dedupFull:
			reply(m.Answer(message.Busy, "the node has kept too many writes to itself of late; nothing was done, ask the leader"))
			return
		case writeNew:
			fresh = true
		}
		m.Value, reply = 0, h.withSession(reply)
	}
	m.Flags &^= message.WriteBack
	if m.Token != 0 || !h.cache.Any() {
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
	since := h.cfg.Stall.Now()
	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message {
		if fresh && l.WriteBack {
			if a := h.absorb(ctx, m); a != nil {
				return a
			}
		}
		return h.writeThrough(ctx, m, size, since)
	})
}

// withSession has refusals name the session, which knows the write by its number from now on: what it does not absorb now
// it never will, so that its client may go elsewhere.
func (h *Holder) withSession(reply func(*message.Message)) func(*message.Message) {
	return func(a *message.Message) {
		if a.Status != message.Done {
			a.Value = h.session
		}
		reply(a)
	}
}

// absorb keeps a write in the copy. Nil means that it has to go through the log.
func (h *Holder) absorb(ctx context.Context, m *message.Message) *message.Message {
	what := h.cache.Absorb(m.Address, txnOf(m), m.Data, boottime.Exact)
	if what == cache.NotAbsorbed {
		if f, ok := h.cache.Want(m.Address, uint64(len(m.Data))); ok && f.Size <= message.MaxData {
			h.fill(ctx, m.Company, f)
			what = h.cache.Absorb(m.Address, txnOf(m), m.Data, boottime.Exact)
		}
	}
	switch what {
	case cache.Absorbed:
		h.dedup.markAbsorbed(m)
		h.wakeUp()
		return absorbedResponse(m)
	case cache.Late:
		if _, lost := h.flush(ctx, h.cache.Flush(m.Address, uint64(len(m.Data)))); len(lost) > 0 {
			return m.Answer(message.Fenced, "the lease ended before the write was done; nothing was done")
		}
		h.dedup.markAbsorbed(m)
		return absorbedResponse(m)
	}
	return nil
}

func absorbedResponse(m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	a.Address, a.Size = m.Address, uint64(len(m.Data))
	a.Flags |= message.WriteBack
	return a
}

// writeThrough has a write done by the log under the lease's token. Fenced means that nothing was done: where that was
// because a newer lease of this node has taken the place of the older one, it is done under the newer one.
func (h *Holder) writeThrough(ctx context.Context, m *message.Message, size uint64, since stall.Moment) *message.Message {
	for {
		a, token := h.writeThroughOnce(ctx, m, size, since)
		if a.Status != message.Fenced || !h.waitUntil(ctx, func() bool { return !h.cache.Asking(m.Address, size) }) {
			return a
		}
		if l, held := h.cache.At(m.Address, h.clock.Now()); !held || l.Token <= token {
			return a
		}
	}
}

// writeThroughOnce is one attempt of through, under the lease of that token, and changes the copy then.
func (h *Holder) writeThroughOnce(ctx context.Context, m *message.Message, size uint64, since stall.Moment) (_ *message.Message, token uint64) {
	var w *cache.Write
	var pieces []cache.Piece
	h.waitUntil(ctx, func() (ready bool) {
		var wait bool
		w, pieces, wait = h.cache.Begin(m.Address, size, boottime.Exact())
		return !wait
	})
	if w == nil {
		return m.Answer(message.Unavailable, "the lease allows no writes at the moment; nothing was done, ask the leader"), 0
	}
	end := func(o cache.Outcome, bytes []byte) {
		h.recordLost(h.cache.End(w, o, bytes))
		h.broadcast()
	}
	if ok, _ := h.flush(ctx, pieces); !ok {
		end(cache.Refused, nil)
		return m.Answer(message.Unavailable, "the node could not write back earlier writes; nothing was done, ask the leader"), 0
	}
	before := h.maxIndex[m.Company].Load() // after Begin: see below
	q := *m
	q.Token, q.Path = w.Token, nil
	asked, stop := stall.For(ctx, func() bool { return !h.cfg.Stall.Stood(since) }) // it may be late, and is the client's to send again
	defer stop()
	a, err := h.forward(asked, m.Company, &q)
	switch {
	case err != nil:
		end(cache.Unknown, nil)
		return h.unknownOutcome(m, err), 0
	case a.Status == message.Fenced:
		end(cache.Fenced, nil)
	case a.Status == message.TooOld: // an earlier attempt may have done it, and its client may have heard so from the leader
		end(cache.Unknown, nil)
	case a.Status != message.Done, a.Index <= before:
		// The second is an answer that was kept: the write was done before this one was begun, and what the copy holds
		// may be newer. Whoever begins a write while another is under way spoils the page in package cache.
		end(cache.Refused, nil)
	default:
		end(cache.Written, writtenBytes(m, a))
	}
	return relayResponse(m, a), w.Token
}

// writtenBytes is what an operation that was done has left at its address.
func writtenBytes(m, a *message.Message) []byte {
	switch {
	case m.Op == message.WRITE:
		return m.Data
	case m.Op == message.ADD:
		return binary.LittleEndian.AppendUint64(nil, a.Value+m.Value)
	case a.Size == 1:
		return binary.LittleEndian.AppendUint64(nil, m.Value)
	}
	return binary.LittleEndian.AppendUint64(nil, a.Value)
}

// flush writes pieces back, several at once. It says whether all were, and what was lost.
func (h *Holder) flush(ctx context.Context, pieces []cache.Piece) (all bool, lost []cache.Range) {
	all = true
	var mu sync.Mutex
	var wg sync.WaitGroup
	slots := make(chan struct{}, 8)
	for _, p := range pieces {
		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			outcome := h.writeBack(ctx, p)
			gone := h.cache.Flushed(p, outcome)
			mu.Lock()
			all = all && outcome == cache.Written
			lost = append(lost, gone...)
			mu.Unlock()
			h.recordLost(gone)
			h.broadcast()
		})
	}
	wg.Wait()
	return all, lost
}

func (h *Holder) writeBack(ctx context.Context, p cache.Piece) cache.Outcome {
	q := message.New(message.WRITE)
	q.Address, q.Size, q.Data, q.Token = p.Address, uint64(len(p.Data)), p.Data, p.Token
	q.Length = uint64(message.AcksMajority) // it was acknowledged when it was absorbed, and a lease must be able to end while an owner is down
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
	return cache.Fenced // whatever it is, asking again will not make it better
}

// recordLost remembers what was lost for the next SYNC or RELEASE, and says it in the log.
func (h *Holder) recordLost(lost []cache.Range) {
	if len(lost) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, x := range lost {
		h.host.Log().Warn("bytes are lost: their lease ended before they were written back", "address", x.Address, "size", x.Size)
		if c, ok := x.Address.Company(); ok && len(h.lost) < maxLostRanges {
			h.lost = append(h.lost, message.Block{Company: c, Address: x.Address, Size: x.Size})
		}
	}
}

// handleSync writes back what is dirty of a range, or everything.
func (h *Holder) handleSync(m *message.Message, reply func(*message.Message)) {
	h.runRequest(m, reply, flushTimeout, func(ctx context.Context) *message.Message {
		before := h.dirtyBytes(m)
		if m.Size == 0 {
			h.flush(ctx, h.cache.FlushAll())
		} else {
			h.flush(ctx, h.cache.Flush(m.Address, m.Size))
		}
		ok := h.waitUntil(ctx, func() bool { return h.dirtyBytes(m) == 0 })
		lost := h.takeLost(m.Address, m.Size)
		a := m.Answer(message.Done, "")
		a.Value = before
		for _, b := range lost {
			a.Value -= min(a.Value, b.Size)
		}
		switch {
		case len(lost) > 0:
			a.Status, a.Text, a.Blocks = message.Fenced, lostText, lost
		case !ok:
			a.Status, a.Text = message.Timeout, "some bytes are not written back yet; ask again"
		}
		return a
	})
}

// dirtyBytes is how many bytes of what a SYNC names are not written back.
func (h *Holder) dirtyBytes(m *message.Message) uint64 {
	if m.Size == 0 {
		return h.cache.Stats().Dirty
	}
	return h.cache.Unwritten(m.Address, m.Size)
}

// lostText is why an answer names lost bytes.
const lostText = "a lease ended before its writes were written back"

// takeLost takes out of what was lost that which lies in a range; all of it where size is 0.
func (h *Holder) takeLost(at message.Addr, size uint64) (out []message.Block) {
	h.mu.Lock()
	defer h.mu.Unlock()
	var rest []message.Block
	for _, b := range h.lost {
		if size == 0 || b.Address < at+message.Addr(size) && at < b.Address+message.Addr(b.Size) {
			out = append(out, b)
		} else {
			rest = append(rest, b)
		}
	}
	h.lost = rest
	return out
}
