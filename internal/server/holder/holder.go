package holder

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/cache"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Holder is this node's side of the leases that it has: it takes them, answers from what it keeps under them, has
// writes go through the log with their tokens or keeps them, and gives back what is asked for. Package cache decides;
// here are the messages.
type Holder struct {
	host     service.Host
	cfg      Config
	cache    *cache.Cache
	clock    boottime.Clock
	session  uint64
	slots    chan struct{} // requests under way that wait
	wake     chan struct{} // has room for one
	stopping atomic.Bool   // no further lease is taken
	dedup    dedupTable

	// seen is, by company, the greatest log index of which an answer told. What was done at or before it was done
	// before what is sent now.
	maxIndex [message.MaxCompany + 1]atomic.Uint64

	generation [message.MaxCompany + 1]atomic.Uint64 // of each company, as this node has heard

	mu       sync.Mutex // guards what follows
	changed  chan struct{}
	inflight map[requestID][]func(*message.Message) // who else waits for the answer of a request under way
	lost     []message.Block                        // not yet told to a SYNC; bounded
}

// requestID is the name of a request.
type requestID struct {
	client message.ClientID
	seq    uint64
}

const (
	maxInflight    = 4096            // beyond them Busy
	forwardTimeout = 3 * time.Second // for what a holder asks of a leader for somebody
	flushTimeout   = 5 * time.Second // for writing one piece back
	idleInterval   = time.Minute
	maxLostRanges  = 256 // ranges remembered as lost
)

// Config is what a Holder needs from its node besides service.Host.
type Config struct {
	Session   uint64       // identifies this process of the node, and grows with every start
	Budget    uint64       // size of the cache in bytes; 0 means message.DefaultCache
	WriteBack bool         // whether writes under an exclusive lease may stay in the cache
	Stall     *stall.Watch // detects that the process was paused

	// Validate reports whether m is well-formed. If not, it sends the refusal.
	Validate func(m *message.Message, reply service.Reply) bool
}

// New returns the Holder of a node. Its background work starts when the node runs its Service.
func New(host service.Host, cfg Config) *Holder {
	budget := cfg.Budget
	if budget == 0 {
		budget = message.DefaultCache
	}
	return &Holder{host: host, cfg: cfg, cache: cache.New(budget), session: cfg.Session,
		slots: make(chan struct{}, maxInflight), wake: make(chan struct{}, 1), changed: make(chan struct{}),
		inflight: map[requestID][]func(*message.Message){}, dedup: dedupTable{entries: map[requestID]dedupEntry{}}}
}

// Read is how this node's own clients read what it keeps, without a message. It is client.Local.
func (h *Holder) Read(a message.Addr, txn message.Txn, p []byte) bool {
	return h.cache.Read(a, txn, p, h.clock.Now)
}

var _ client.Local = (*Holder)(nil)

func (h *Holder) wakeUp() {
	wait.Signal(h.wake)
}

// broadcast wakes who waits for something to be written back or to end.
func (h *Holder) broadcast() {
	h.mu.Lock()
	close(h.changed)
	h.changed = make(chan struct{})
	h.mu.Unlock()
}

// waitUntil waits until ready says so. It is asked again whenever something was written back or has ended.
func (h *Holder) waitUntil(ctx context.Context, ready func() bool) bool {
	for {
		h.mu.Lock()
		changed := h.changed
		h.mu.Unlock()
		if ready() {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// runRequest runs f for a request in a goroutine of its own, if there is a slot. Copies of a request that come meanwhile
// get its answer, too: what a holder does for a request it does once at a time.
func (h *Holder) runRequest(m *message.Message, reply func(*message.Message), limit time.Duration, f func(ctx context.Context) *message.Message) {
	key := requestID{m.Client, m.Seq}
	single := m.Seq != 0
	if single {
		h.mu.Lock()
		if others, ok := h.inflight[key]; ok {
			if len(others) < 16 { // a copy that is not answered is asked again
				h.inflight[key] = append(others, reply)
			}
			h.mu.Unlock()
			return
		}
		h.inflight[key] = nil
		h.mu.Unlock()
	}
	finish := func(a *message.Message) {
		var others []func(*message.Message)
		if single {
			h.mu.Lock()
			others = h.inflight[key]
			delete(h.inflight, key)
			h.mu.Unlock()
		}
		reply(a)
		for _, other := range others {
			b := *a
			other(&b)
		}
	}
	select {
	case h.slots <- struct{}{}:
	default:
		finish(m.Answer(message.Busy, "the node is busy with requests under leases; nothing was done, try again"))
		return
	}
	started := h.host.Go(func() {
		defer func() { <-h.slots }()
		ctx, cancel := context.WithTimeout(h.host.Context(), limit)
		defer cancel()
		finish(f(ctx))
	})
	if !started {
		<-h.slots
		finish(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
	}
}

// forward has the leader do m. Without an answer, whether it was done is not known.
func (h *Holder) forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	m.Source, m.Target = h.host.ID(), message.NoNode
	a, err := h.host.Heap().Forward(ctx, company, m)
	if err == nil && a.Status == message.Done {
		h.observeIndex(company, a.Index)
	}
	return a, err
}

func (h *Holder) observeIndex(company message.CompanyID, index uint64) {
	seen := &h.maxIndex[company]
	for {
		old := seen.Load()
		if index <= old || seen.CompareAndSwap(old, index) {
			return
		}
	}
}

// acquire is LEASE as a user's client asks it: this node is to hold the lease.
func (h *Holder) acquire(m *message.Message, reply func(*message.Message)) {
	switch {
	case m.Length == 0 || m.Length > message.MaxLease:
		reply(m.Answer(message.InvalidArgument, "a lease lasts 1 ms to 30 s; for longer, take it again before it ends"))
		return
	case m.Company == 0 || m.Company > message.MaxCompany:
		h.host.Redirect(m, reply)
		return
	case h.stopping.Load():
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was done"))
		return
	}
	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message { return h.flushAndAcquire(ctx, m) })
}

// flushAndAcquire asks the leader for a lease, when all is written back that was absorbed under those whose place it may take:
// the leader ends those with the grant, and their tokens fence what comes later.
func (h *Holder) flushAndAcquire(ctx context.Context, m *message.Message) *message.Message {
	question, known := h.cache.Ask(m.Address, m.Size), true
	defer func() {
		h.cache.Answered(question, known)
		h.broadcast()
	}()
	written := h.waitUntil(ctx, func() bool {
		pieces, ready := h.cache.Asked(question)
		if len(pieces) > 0 {
			h.flush(ctx, pieces)
			_, ready = h.cache.Asked(question)
		}
		return ready
	})
	if !written {
		return m.Answer(message.Unavailable, "the node could not write back what an older lease holds; nothing was done, try again")
	}
	a, err := h.requestLease(ctx, m)
	if err != nil {
		known = false
		return h.unknownOutcome(m, err)
	}
	return a
}

// requestLease has the leader grant what a client asks for. An error says that it may have.
func (h *Holder) requestLease(ctx context.Context, m *message.Message) (*message.Message, error) {
	q := message.New(message.LEASE)
	q.Address, q.Size, q.Length, q.Txn = m.Address, m.Size, m.Length, m.Txn
	q.Flags = m.Flags & (message.Exclusive | message.PartOf)
	q.Final, q.Value = h.host.ID(), h.session
	if h.cfg.WriteBack && q.Flags&message.Exclusive != 0 {
		q.Flags |= message.WriteBack
	}
	sent := boottime.Exact() // LEASE11: before the first attempt
	a, err := h.forward(ctx, m.Company, q)
	if err != nil {
		return nil, err
	}
	if a.Status != message.Done {
		return relayResponse(m, a), nil
	}
	l := message.Lease{Company: m.Company, Address: a.Address, Size: a.Size, Mode: "r", Token: a.Token, Holder: h.host.ID(), Session: h.session,
		LengthMS: a.Length, WriteBack: q.Flags&message.WriteBack != 0}
	if q.Flags&message.Exclusive != 0 {
		l.Mode = "w"
	}
	ok, lost := h.cache.Granted(l, sent, boottime.Exact())
	h.recordLost(lost)
	h.wakeUp()
	h.broadcast()
	if ok && h.stopping.Load() { // Close has looked at the leases already
		h.cache.Abandon(l)
		ok = false
	}
	if !ok {
		h.sendRelease(ctx, l)
		return m.Answer(message.Retry, "the lease came too late and was given back; ask again"), nil
	}
	l.LeftMS = uint64(max(0, (cache.Until(sent, l.LengthMS) - boottime.Exact()).Milliseconds()))
	out := m.Answer(message.Done, "")
	out.Address, out.Size, out.Token, out.Length, out.Index, out.Term = l.Address, l.Size, l.Token, l.LengthMS, a.Index, a.Term
	out.Data = message.JSON(l)
	return out, nil
}

// sendRelease tells the leader that a lease is not used any more. Where that fails it expires.
func (h *Holder) sendRelease(ctx context.Context, l message.Lease) (*message.Message, error) {
	q := message.New(message.RELEASE)
	q.Token, q.Final, q.Address, q.Size = l.Token, h.host.ID(), l.Address, l.Size
	return h.forward(ctx, l.Company, q)
}

// unknownOutcome answers for what got no answer in time: it may have been done, or may be still.
func (h *Holder) unknownOutcome(m *message.Message, err error) *message.Message {
	a := m.Fail(err)
	if a.Status == message.Timeout || a.Status == message.Canceled || a.Status == message.Unavailable {
		a.Status = message.Retry
	}
	return a
}

// relayResponse is the answer of somebody else to what was asked here.
func relayResponse(m, a *message.Message) *message.Message {
	out := *a
	out.Client, out.Seq, out.Source, out.Target, out.Company = m.Client, m.Seq, m.Target, m.Source, m.Company
	return &out
}

// release is RELEASE as a user's client asks it.
func (h *Holder) release(m *message.Message, reply func(*message.Message)) {
	l, ok := h.cache.At(m.Address, h.clock.Now())
	if !ok {
		a := m.Answer(message.Fenced, "this node has no lease on the page at "+m.Address.String())
		held := h.cache.Held(h.clock.Now())
		a.Data = message.JSON(held[:min(len(held), 1000)])
		a.Blocks = h.takeLost(m.Address-m.Address%message.PageSize, message.PageSize)
		reply(a)
		return
	}
	h.runRequest(m, reply, forwardTimeout+flushTimeout, func(ctx context.Context) *message.Message {
		h.flushLease(ctx, l, h.cache.Release(l))
		if a, err := h.sendRelease(ctx, l); err != nil {
			return h.unknownOutcome(m, err)
		} else if a.Status != message.Done && a.Status != message.Fenced {
			return relayResponse(m, a)
		}
		out := m.Answer(message.Done, "")
		out.Data, out.Token = message.JSON(l), l.Token
		if out.Blocks = h.takeLost(l.Address, l.Size); len(out.Blocks) > 0 {
			out.Status, out.Text = message.Fenced, lostText
		}
		return out
	})
}

// handleRevoke is REVOKE: a leader wants a lease back. Done says that it is not used any more, and never will be (LEASE15).
func (h *Holder) handleRevoke(m *message.Message, reply func(*message.Message)) {
	if m.Value > h.session || m.Final != h.host.ID() {
		reply(m.Answer(message.Stale, "the lease belongs to another session of this node"))
		return
	}
	l := message.Lease{Company: m.Company, Address: m.Address, Size: m.Size, Token: m.Token}
	if plantedDrops {
		h.cache.Abandon(l)
	}
	pieces := h.cache.Revoke(l)
	if len(pieces) == 0 && h.cache.Gone(l) {
		h.broadcast()
		reply(m.Answer(message.Done, ""))
		return
	}
	h.runRequest(m, reply, message.MaxLease*time.Millisecond, func(ctx context.Context) *message.Message {
		h.flushLease(ctx, l, pieces)
		return m.Answer(message.Done, "")
	})
}

// flushLease writes back what is dirty under a lease that is not used any more.
func (h *Holder) flushLease(ctx context.Context, l message.Lease, pieces []cache.Piece) {
	h.flush(ctx, pieces)
	if !h.waitUntil(ctx, func() bool { return h.cache.Gone(l) }) {
		h.recordLost(h.cache.Abandon(l))
	}
	h.broadcast()
}

// run expires leases and writes back what is dirty before they end, until the node ends.
func (h *Holder) run() {
	timer := time.NewTimer(idleInterval)
	defer timer.Stop()
	var flushing sync.WaitGroup
	defer flushing.Wait()
	for {
		now := boottime.Exact()
		pieces := append(h.cache.Expire(now), h.cache.NextFlush(now)...)
		h.broadcast()
		if len(pieces) > 0 {
			flushing.Go(func() {
				ctx, cancel := context.WithTimeout(h.host.Context(), flushTimeout)
				defer cancel()
				h.flush(ctx, pieces)
			})
		}
		wait := idleInterval
		if next, ok := h.cache.Next(); ok {
			wait = min(wait, max(next-boottime.Exact(), time.Millisecond))
		}
		if len(pieces) > 0 {
			wait = min(wait, 100*time.Millisecond) // what was busy is looked at again
		}
		timer.Reset(wait)
		select {
		case <-h.host.Context().Done():
			return
		case <-h.wake:
		case <-timer.C:
		}
	}
}

// ReleaseAll writes everything back and gives all leases back, as far as that can be done in the time.
func (h *Holder) ReleaseAll(ctx context.Context) {
	h.stopping.Store(true)
	all := h.cache.Held(h.clock.Now())
	if len(all) == 0 {
		return
	}
	h.flush(ctx, h.cache.FlushAll())
	byCompany := map[message.CompanyID]bool{}
	for _, l := range all {
		h.flush(ctx, h.cache.Release(l))
		byCompany[l.Company] = true
	}
	h.recordLost(h.cache.Drop())
	var wg sync.WaitGroup
	for id := range byCompany {
		wg.Go(func() {
			q := message.New(message.RELEASE)
			q.Final, q.Value = h.host.ID(), h.session
			_, _ = h.forward(ctx, id, q) // without it they expire
		})
	}
	wg.Wait()
}
