package holder

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/core/cluster/packing"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/boottime"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file acquires leases and gives them up. readwrite.go uses them, and losses.go tracks the absorbed writes that are lost.
//
// A lease begins with a client's LEASE (acquire), and ends in one of four ways:
//
//	release       a client sends RELEASE to this node
//	handleRevoke  the company's leader sends REVOKE
//	run           its time runs out; this is the background loop
//	ReleaseAll    the node stops
//
// All four follow the same pattern. The cache stops using the lease, and returns its dirty pieces. The holder flushes those, and
// passes the ranges that could not be flushed to recordLost. Only then does it tell the leader, unless the lease has expired.

// Holder is a node's cache of leased pages. It acquires and releases leases, serves reads from the cache, and writes through to
// the log or, with write-back, absorbs writes. Package cache makes the decisions, and Holder sends the messages. It is safe for
// concurrent use.
//
// Leases are timed by the machine's uptime, which there are two ways to read. cfg.Uptime.Exact makes a system call, and is used
// wherever a lease's time starts or a write depends on it. clock.Now is cheaper and may be off by boottime.Tolerance, which will
// do for reading from the cache and for looking up a lease.
type Holder struct {
	host     service.Host
	cfg      Config
	cache    *cache.Cache
	clock    boottime.Clock
	session  uint64        // cfg.Session
	slots    chan struct{} // semaphore for requests in progress
	wake     chan struct{} // wakes the background loop; capacity 1
	stopping atomic.Bool   // no more leases are acquired
	dedup    dedupTable    // recognizes retries of absorbed writes
	losses   losses        // absorbed writes that were lost, or that a crash would lose
	serials  confirmedSerials

	// maxIndex is the highest log index seen in a response, by company. An entry at or below it was applied before any request
	// that is sent now, which lets writeThroughOnce recognize the stored response to an earlier attempt.
	maxIndex [message.MaxCompany + 1]atomic.Uint64

	// generation is the latest known generation, by company. DropStale drops a company's leases when it grows.
	generation [message.MaxCompany + 1]atomic.Uint64

	mu       sync.Mutex                             // guards the fields below
	changed  chan struct{}                          // closed and replaced by broadcast
	inflight map[requestID][]func(*message.Message) // for each request in progress: the reply functions of its duplicates
}

// requestID identifies a client's request across retries.
type requestID struct {
	client message.ClientID
	seq    uint64
}

const (
	maxInflight     = 4096            // further requests get Busy
	maxDuplicates   = 16              // copies of a request that can wait for its response
	maxListedLeases = 1000            // in the refusal of a RELEASE
	forwardTimeout  = 3 * time.Second // for a request to a leader on a client's behalf
	flushTimeout    = 5 * time.Second // for writing back one piece
	idleInterval    = time.Minute     // the longest sleep of the background loop
)

// Config holds what a Holder needs from its node besides service.Host.
type Config struct {
	Session   uint64          // identifies this process of the node, and grows with every start
	Budget    uint64          // size of the cache in bytes; 0 means message.DefaultCache
	WriteBack bool            // whether writes under an exclusive lease may stay in the cache
	Stall     *stall.Watch    // detects that the process was paused
	Uptime    boottime.Source // measures leases

	// Validate reports whether m is well-formed. If not, it sends the refusal.
	Validate func(m *message.Message, reply service.Reply) bool
}

// New returns the Holder of a node. Its background work starts when the node runs its Service.
func New(host service.Host, cfg Config) *Holder {
	pages := cache.New(cmp.Or(cfg.Budget, message.DefaultCache))
	pages.OnDiscard = func(page message.Addr) {
		host.Log().Error(integrity.DamagedCopy, "copy", "a leased page", "address", page, "action", "fetched it again")
	}
	return &Holder{
		host:     host,
		cfg:      cfg,
		clock:    boottime.Clock{Source: cfg.Uptime},
		cache:    pages,
		session:  cfg.Session,
		slots:    make(chan struct{}, maxInflight),
		wake:     make(chan struct{}, 1),
		changed:  make(chan struct{}),
		losses:   losses{flushing: map[*cache.DirtyRange]bool{}},
		inflight: map[requestID][]func(*message.Message){},
		dedup:    dedupTable{entries: map[requestID]dedupEntry{}},
	}
}

// Read copies cached bytes into p, and reports whether a valid lease covers them. It implements memory.Local, so the
// node's own clients read without sending a message.
func (h *Holder) Read(a message.Addr, txn message.Txn, p []byte) bool {
	return h.cache.Read(a, txn, p, h.clock.Now)
}

var _ memory.Local = (*Holder)(nil)

// wakeUp wakes the background loop (run).
func (h *Holder) wakeUp() {
	wait.Signal(h.wake)
}

// broadcast wakes all callers of waitUntil.
func (h *Holder) broadcast() {
	h.mu.Lock()
	close(h.changed)
	h.changed = make(chan struct{})
	h.mu.Unlock()
}

// waitUntil waits until ready returns true, and returns false if ctx ends first. It checks again after every write-back
// and every end of a lease or write.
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

// runRequest runs f for a request in a new goroutine, or replies Busy if there is no slot. Duplicates that arrive
// meanwhile share the response, so a request never runs twice at the same time. It reports whether f will run.
func (h *Holder) runRequest(
	m *message.Message,
	reply func(*message.Message),
	limit time.Duration,
	f func(ctx context.Context) *message.Message,
) (started bool) {
	key := requestID{m.Client, m.Seq}
	deduplicate := m.Seq != 0 // without a sequence number, a request has no identity
	if deduplicate {
		h.mu.Lock()
		if others, ok := h.inflight[key]; ok {
			if len(others) < maxDuplicates { // the client retries a duplicate that gets no response
				h.inflight[key] = append(others, reply)
			}
			h.mu.Unlock()
			return false
		}
		h.inflight[key] = nil
		h.mu.Unlock()
	}

	finish := func(a *message.Message) {
		var others []func(*message.Message)
		if deduplicate {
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
		finish(m.Answer(message.Busy, "the node has too many pending lease requests; nothing was changed; try again"))
		return false
	}
	started = h.host.Go(func() {
		defer func() { <-h.slots }()
		ctx, cancel := wait.Within(h.host.Context(), limit)
		defer cancel()
		finish(f(ctx))
	})
	if !started {
		<-h.slots
		finish(m.Answer(message.Unavailable, "the node is stopping; nothing was changed"))
	}
	return started
}

// forward sends m to the company's leader. After an error the outcome is unknown.
func (h *Holder) forward(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	m.Source = h.host.ID()
	m.Target = message.NoNode
	a, err := h.host.Heap().RPC.Forward(ctx, company, m)
	if err == nil && a.Status == message.Done {
		h.observeIndex(company, a.Index)
	}
	return a, err
}

// observeIndex raises maxIndex for a company to at least index.
func (h *Holder) observeIndex(company message.CompanyID, index uint64) {
	seen := &h.maxIndex[company]
	for {
		old := seen.Load()
		if index <= old || seen.CompareAndSwap(old, index) {
			return
		}
	}
}

// acquire handles a client's LEASE, which asks this node to become the holder.
func (h *Holder) acquire(m *message.Message, reply func(*message.Message)) {
	switch {
	case m.Length == 0 || m.Length > message.MaxLease:
		reply(m.Answer(message.InvalidArgument, "invalid lease length: expected 1 ms to 30 s; to hold a lease longer, renew it before it expires"))
		return
	case m.Company == 0 || m.Company > message.MaxCompany: // not a company that stores memory
		h.host.Redirect(m, reply)
		return
	case h.stopping.Load():
		reply(m.Answer(message.Unavailable, "the node is stopping; nothing was changed"))
		return
	}

	h.runRequest(m, reply, forwardTimeout, func(ctx context.Context) *message.Message {
		return h.flushAndAcquire(ctx, m)
	})
}

// flushAndAcquire requests a lease after writing back the dirty pages of the leases that it may replace. The grant ends
// those leases, and would fence a later write-back under their tokens (LEASE18).
func (h *Holder) flushAndAcquire(ctx context.Context, m *message.Message) *message.Message {
	request := h.cache.BeginRequest(m.Address, m.Size) // no write to these pages is absorbed until EndRequest
	// If the outcome stays unknown, the older leases on these pages may have been replaced, so EndRequest makes them stop
	// absorbing writes.
	outcomeKnown := true
	defer func() {
		h.cache.EndRequest(request, outcomeKnown)
		h.broadcast()
	}()

	// Flush until none of the pages is dirty or being flushed.
	flushed := h.waitUntil(ctx, func() bool {
		pieces, ready := h.cache.ReadyToRequest(request)
		if len(pieces) > 0 {
			h.flush(ctx, pieces)
			_, ready = h.cache.ReadyToRequest(request)
		}
		return ready
	})
	if !flushed {
		return m.Answer(message.Unavailable, "the node could not flush the writes cached under an earlier lease; nothing was changed; try again")
	}

	a, err := h.requestLease(ctx, m)
	if err != nil {
		outcomeKnown = false
		return h.unknownOutcome(m, err)
	}
	return a
}

// requestLease asks the leader for the lease that m describes. After an error the lease may have been granted.
func (h *Holder) requestLease(ctx context.Context, m *message.Message) (*message.Message, error) {
	q := message.New(message.LEASE)
	q.Address = m.Address
	q.Size = m.Size
	q.Length = m.Length
	q.Txn = m.Txn
	q.Flags = m.Flags & (message.Exclusive | message.PartOf) // PartOf: the block belongs to an allocation that spans companies
	q.NameChecks = m.NameChecks
	q.Final = h.host.ID() // the holder
	q.Value = h.session   // the holder's session
	if h.cfg.WriteBack && q.Flags&message.Exclusive != 0 {
		q.Flags |= message.WriteBack
	}

	weight := packing.Weight(h.host.Directory(), m.Company)
	if weight > 1 {
		h.cache.SetWeight(m.Company, weight)
	}

	sent := h.cfg.Uptime.Exact() // the holder's timer starts before the first attempt (LEASE11)
	a, err := h.forward(ctx, m.Company, q)
	if err != nil {
		return nil, err
	}
	if a.Status != message.Done {
		return relayResponse(m, a), nil
	}

	h.serials.remember(q.NameChecks, a.Token)

	// Install the lease in the cache. It may be unusable already, for example because it has expired or was revoked on the way.
	l := message.Lease{
		Company:   m.Company,
		Address:   a.Address,
		Size:      a.Size,
		Mode:      "r",
		Token:     a.Token,
		Holder:    h.host.ID(),
		Session:   h.session,
		LengthMS:  a.Length,
		WriteBack: q.Flags&message.WriteBack != 0,
	}
	if q.Flags&message.Exclusive != 0 {
		l.Mode = "w"
	}
	usable, lost := h.cache.Granted(l, sent, h.cfg.Uptime.Exact())
	h.recordLost(lost)
	h.wakeUp() // the background loop has a new expiry time to watch
	h.broadcast()
	// ReleaseAll may already have listed the leases without this one, so give it up here.
	if usable && h.stopping.Load() {
		h.recordLost(h.cache.Abandon(l))
		usable = false
	}
	if !usable {
		h.sendRelease(ctx, l)
		return m.Answer(message.Retry, "the lease was granted too late and has been released; try again"), nil
	}

	// Describe the lease to the client. Until is the time at which this node stops using it.
	l.LeftMS = uint64(max(0, (cache.Until(sent, l.LengthMS) - h.cfg.Uptime.Exact()).Milliseconds()))
	out := m.Answer(message.Done, "")
	out.Address = l.Address
	out.Size = l.Size
	out.Token = l.Token
	out.Length = l.LengthMS
	out.Index = a.Index
	out.Term = a.Term
	out.Data = message.JSON(l)
	return out, nil
}

// sendRelease tells the leader that a lease is no longer used. If that fails, the lease expires.
func (h *Holder) sendRelease(ctx context.Context, l message.Lease) (*message.Message, error) {
	q := message.New(message.RELEASE)
	q.Token = l.Token
	q.Final = h.host.ID() // the holder
	q.Address = l.Address
	q.Size = l.Size
	return h.forward(ctx, l.Company, q)
}

// unknownOutcome returns the response for a forwarded request that failed without a reply. The request may have run, or may still
// run. Errors that only say that the leader could not be reached in time become Retry, so that the client sends the same request
// again.
func (h *Holder) unknownOutcome(m *message.Message, err error) *message.Message {
	a := m.Fail(err)
	if a.Status == message.Timeout || a.Status == message.Canceled || a.Status == message.Unavailable {
		a.Status = message.Retry
	}
	return a
}

// relayResponse returns a copy of the leader's response a, addressed to the sender of m.
func relayResponse(m, a *message.Message) *message.Message {
	out := *a
	out.Client = m.Client
	out.Seq = m.Seq
	out.Source = m.Target
	out.Target = m.Source
	out.Company = m.Company
	return &out
}

// release handles a client's RELEASE. It writes back dirty pages, releases the lease, and reports lost writes.
func (h *Holder) release(m *message.Message, reply func(*message.Message)) {
	h.runRequest(m, reply, forwardTimeout+flushTimeout, func(ctx context.Context) *message.Message {
		// The lookup is inside runRequest so that a duplicate of a running RELEASE shares its response. A lookup of its own
		// would no longer find the lease.
		l, ok := h.cache.At(m.Address, h.clock.Now())
		// If the checks hold after l was found, l is not the lease of a later allocation.
		if refusal := h.refuseStale(ctx, m); refusal != nil {
			return refusal
		}
		if !ok {
			// There is nothing to release. List the leases that the node does hold, and report the page's lost writes, in case
			// its lease has ended by itself.
			a := m.Answer(message.Fenced, "this node has no lease on the page at "+m.Address.String())
			held := h.cache.Held(h.clock.Now())
			a.Data = message.JSON(held[:min(len(held), maxListedLeases)])
			page := cache.Range{Address: m.Address - m.Address%message.PageSize, Size: message.PageSize}
			a.Blocks = h.takeLost(m, page)
			return a
		}

		// Stop using the lease and flush its dirty pieces. Then wait until any write that this has lost is recorded, so that the
		// reply can report it.
		h.flushLease(ctx, l, h.cache.Release(l))
		h.waitUntil(ctx, func() bool { return h.lossesKnown(rangeOf(l)) }) // if ctx ends, sendRelease fails
		a, err := h.sendRelease(ctx, l)
		if err != nil {
			return h.unknownOutcome(m, err)
		}
		if a.Status != message.Done && a.Status != message.Fenced { // Fenced: the lease has ended anyway
			return relayResponse(m, a)
		}

		out := m.Answer(message.Done, "")
		out.Data = message.JSON(l)
		out.Token = l.Token
		out.Blocks = h.takeLost(m, rangeOf(l))
		if len(out.Blocks) > 0 {
			out.Status = message.Fenced
			out.Text = lostText
		}
		return out
	})
}

// handleRevoke gives a lease back to the leader. Done promises that the lease will never be used again (LEASE15).
func (h *Holder) handleRevoke(m *message.Message, reply func(*message.Message)) {
	// Only the holder can promise that, so refuse a lease of another node, or of a later session than this one. A lease of an
	// older session can be confirmed, because the process that held it is dead.
	holder, session := m.Final, m.Value
	if session > h.session || holder != h.host.ID() {
		reply(m.Answer(message.Stale, "the lease belongs to another session of this node"))
		return
	}

	l := message.Lease{Company: m.Company, Address: m.Address, Size: m.Size, Token: m.Token}
	if plantedDrops { // a deliberate bug for drills; see plant.go
		h.recordLost(h.cache.Abandon(l))
		h.takeLost(m, rangeOf(l))
	}
	// Stop using the lease. If it has nothing dirty and no flush in flight, it is gone at once. Otherwise the reply waits for
	// that.
	pieces := h.cache.Revoke(l)
	if len(pieces) == 0 && h.cache.Gone(l) {
		h.wakeUp()
		h.broadcast()
		reply(m.Answer(message.Done, ""))
		return
	}

	started := h.runRequest(m, reply, message.MaxLease*time.Millisecond, func(ctx context.Context) *message.Message {
		h.flushLease(ctx, l, pieces)
		return m.Answer(message.Done, "")
	})
	if !started {
		// The cache regards the pieces as being flushed, and would never offer them again. Make them dirty again, so that the
		// background loop flushes them.
		for _, p := range pieces {
			h.recordLost(h.cache.Flushed(p, cache.Refused))
		}
		h.wakeUp()
	}
}

// flushLease writes back the dirty pieces of a lease that is no longer in use, and waits until the cache has dropped the lease.
// Data that is still dirty when ctx ends is lost.
func (h *Holder) flushLease(ctx context.Context, l message.Lease, pieces []cache.DirtyRange) {
	h.flush(ctx, pieces)
	if !h.waitUntil(ctx, func() bool { return h.cache.Gone(l) }) {
		h.recordLost(h.cache.Abandon(l))
	}
	h.wakeUp()
	h.broadcast()
}

// run expires leases, and writes back dirty pages before their lease ends, until the node stops.
func (h *Holder) run() {
	timer := time.NewTimer(idleInterval)
	defer timer.Stop()
	var flushing sync.WaitGroup
	defer flushing.Wait()

	for {
		now := h.cfg.Uptime.Exact()
		pieces := append(h.cache.Expire(now), h.cache.NextFlush(now)...) // of expired leases, and those due for a flush
		h.broadcast()
		if len(pieces) > 0 {
			flushing.Go(func() {
				ctx, cancel := wait.Within(h.host.Context(), flushTimeout)
				defer cancel()
				h.flush(ctx, pieces)
			})
		}

		// Remove flushed leases from the file of possible losses (lossFile), except those that may absorb more writes.
		h.forgetFlushed(false)
		pause := idleInterval
		if next, ok := h.cache.Next(); ok { // when the next expiry or flush is due
			pause = min(pause, max(next-h.cfg.Uptime.Exact(), time.Millisecond))
		}
		if len(pieces) > 0 {
			pause = min(pause, 100*time.Millisecond) // check again for pages that were busy
		}
		timer.Reset(pause)
		select {
		case <-h.host.Context().Done():
			return
		case <-h.wake:
		case <-timer.C:
		}
	}
}

// ReleaseAll stops acquiring leases, writes back all dirty pages and releases all leases, as far as ctx allows. The node
// must call it before it cancels its own context, while it can still reach the leaders.
func (h *Holder) ReleaseAll(ctx context.Context) {
	h.stopping.Store(true)
	// At the end, remove every flushed lease from the file of possible losses (lossFile).
	defer h.forgetFlushed(true)
	all := h.cache.Held(h.clock.Now())

	// Flush all dirty pages together. The leases still absorb writes meanwhile, so then stop the use of each one, and flush what
	// has become dirty since.
	h.flush(ctx, h.cache.FlushAll())

	byCompany := map[message.CompanyID]bool{}
	for _, l := range all {
		h.flush(ctx, h.cache.Release(l))
		byCompany[l.Company] = true
	}

	// Wait until every absorbed write is flushed or recorded as lost. If ctx ends first, whatever Drop still finds dirty is lost.
	h.waitUntil(ctx, func() bool { return h.settled(wholeHeap()) })
	h.recordLost(h.cache.Drop())

	// A RELEASE with a session and no token releases all of the session's leases in a company.
	var wg sync.WaitGroup
	for id := range byCompany {
		wg.Go(func() {
			q := message.New(message.RELEASE)
			q.Final = h.host.ID()
			q.Value = h.session
			_, _ = h.forward(ctx, id, q) // on failure the leases expire
		})
	}
	wg.Wait()
}
