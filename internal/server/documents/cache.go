package documents

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/documents/live"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// cache is the write-back cache of one company's live documents. It serves requests only while this node leads the company.
//
// A document can change in two ways: in memory, or by a request that bypasses the cache and goes through the log. Versions must
// increase across both. The cache therefore takes its versions from a range that it has reserved in the log, with a PAGEOUT. A
// bypassing change gets a version above that range, so the cache must afterward reserve a new one. It has four states:
//
//	state    test       a request that memory could serve       the state ends when
//	unused   term == 0  sets term, if this node leads           term is set; the cache is then closed
//	closed   !ready()   is queued, and starts a PAGEOUT         the PAGEOUT has reserved versions; the cache is then open
//	open     ready()    is served                               a change bypasses the cache, or SuspendCache pauses it
//	paused   paused()   is queued                               that change or suspension is over; the cache is then closed
//
// Paused takes precedence over closed and open. In any state, the end of this node's term as leader makes the cache unused again,
// and loses its dirty documents (reset). Once the replica is withdrawn, the cache refuses every request (damage.go).
//
// The methods cacheFor and dropStaleCaches belong to the Service. Of the cache's own methods, mayCache, serve, tick and stop take
// mu, confirmLeadership runs without it, and the others require it.
type cache struct {
	s *Service
	r *owner.Replica // the company's replica on this node

	mu    sync.Mutex // guards what follows; release it with unlock, and send nothing while holding it
	set   live.Set   // the cached documents, and the range of reserved versions
	bytes int        // the size of set that unlock has last added to Service.cachedBytes

	// startWriteBack notes these two counters, and compares them when the reply to its PAGEOUT arrives.
	resets   int // increases with each reset; the reply is then ignored
	bypasses int // increases when a change begins to bypass the cache, or a suspension ends; the reply then does not open it

	// The state.
	term      uint64          // the Raft term for which set is valid; set by serve, and cleared by reset
	open      bool            // the reserved versions may be used; set by finishWriteBack, and cleared by invalidate and reset
	renewed   map[string]bool // by table ID: the namespaces that are renewed in this term; the cache serves only these
	writing   bool            // a PAGEOUT is in flight
	bypassing int             // the bypassing changes that have not finished; the cache is paused meanwhile

	// What is waiting, and until when. tick checks the times, which are zero if they are not set.
	flushWaiters []flushWaiter // callbacks that wait for a write-back; see afterFlush
	queue        []*request    // requests that wait for the cache to open or resume; see retryQueued
	retryAt      time.Time     // when to retry both of those, after a PAGEOUT has failed or had to be put off
	flushAt      time.Time     // when to write the dirty documents back

	// What watchers are told.
	feed          *feed     // the changes of live documents
	renewals      []byte    // the renewals from the replies to PAGEOUT, as encoded rows; feed gets them when the cache opens
	renewalsUntil time.Time // when tick makes feed forget them

	deferred []func() // what afterUnlock has collected for unlock to run
}

// request is a request to a cache. It may be queued and retried.
type request struct {
	m       *message.Message
	reply   service.Reply
	items   []message.Item // the keys that m reads, checks or changes
	changed int            // in a change that memory can serve: the index in items of the one item that changes a key
	// fromMemory serves the request from the cache, with mu held. It returns false if the request must bypass the cache after
	// all. It is nil for a request that always must.
	fromMemory func(*cache, *request) bool
	arrived    stall.Moment // when the cache first saw the request
	deadline   time.Time    // after which the request gets Retry
	tries      int          // how often it has waited for the lease or for memory; see maxTries
}

// cacheFor returns the cache of replica r. It creates one if there is none, or if r has replaced an earlier replica.
func (s *Service) cacheFor(r *owner.Replica) *cache {
	s.mu.Lock()
	old := s.caches[r.ID]
	if old != nil && old.r == r {
		s.mu.Unlock()
		return old
	}

	c := &cache{s: s, r: r, feed: s.feeds.newFeed(0)}
	s.caches[r.ID] = c
	s.used.Store(true)
	s.mu.Unlock()

	if old != nil { // it belongs to a replaced replica
		old.stop()
	}
	return c
}

// dropStaleCaches deletes the caches of replicas that have been deleted, because they keep those replicas' states in memory.
func (s *Service) dropStaleCaches() {
	for _, c := range s.allCaches() {
		s.mu.Lock()
		stale := s.caches[c.r.ID] == c && s.host.Replica(c.r.ID) != c.r
		if stale {
			delete(s.caches, c.r.ID)
		}
		s.mu.Unlock()
		if stale {
			c.stop()
		}
	}
}

// unlock releases mu, and then runs the functions passed to afterUnlock.
func (c *cache) unlock() {
	after := c.deferred
	c.deferred = nil
	if n := c.set.Bytes(); n != c.bytes {
		c.s.cachedBytes.Add(int64(n - c.bytes))
		c.bytes = n
	}

	c.mu.Unlock()
	for _, f := range after {
		f()
	}
}

// afterUnlock makes unlock call f. Replies and proposals go through it, because they must not run under mu.
func (c *cache) afterUnlock(f func()) { c.deferred = append(c.deferred, f) }

// mayCache reports whether documents of a table may be in the cache.
func (c *cache) mayCache(table string) bool {
	c.mu.Lock()
	defer c.unlock()
	return c.term != 0 && c.renewed[table]
}

// serve serves q from memory, sends it through the log, or queues it.
func (c *cache) serve(q *request) {
	if q.deadline.IsZero() { // this is the first attempt, not a retry from the queue
		q.arrived = c.s.cfg.Stalls.Now()
		q.deadline = time.Now().Add(wait.Extend(c.s.host.Context(), queueTimeout))
	}

	c.mu.Lock()
	defer c.unlock()
	// Refuse a request that has waited through a stall of this process, if running it now could do harm.
	if late := c.s.host.RejectLate(q.m, q.arrived); late != nil {
		c.afterUnlock(func() { q.reply(late) })
		return
	}
	if c.s.host.Context().Err() != nil {
		c.afterUnlock(func() { q.reply(q.m.Answer(message.Unavailable, "the node is shutting down; nothing was changed")) })
		return
	}

	// The cache's content is valid only for the leader, and only in the term in which it was filled.
	_, term, _ := c.r.Leader()
	if !c.r.Leads() {
		c.reset()
		c.afterUnlock(func() { q.reply(c.r.NotLeader(q.m)) })
		return
	}
	// A withdrawn replica leads until it has resigned. To open the cache again would tell the log that this term has lost nothing.
	if c.r.Withdrawal() != nil {
		c.refuseAsDamaged(q)
		return
	}
	if c.term != term {
		c.reset()
		c.term = term
	}

	// The first case that matches decides, so each relies on those before it. Only the last serves from memory.
	switch {
	case time.Now().After(q.deadline):
		c.afterUnlock(func() {
			q.reply(q.m.Answer(message.Retry, fmt.Sprintf(
				"company %s is not ready to serve its live namespaces yet; nothing was changed; try again", c.r.ID)))
		})
	case q.fromMemory == nil:
		c.bypass(q)
	// q has already waited for the lease or for memory, and another change is in the log now, so q goes there too. If it were
	// queued, a cache that is out of memory would close and reopen for each request.
	case q.tries > 0 && c.bypassing > 0:
		c.bypass(q)
	case c.paused():
		c.enqueue(q)
	case !c.ready():
		c.enqueue(q)
		c.startWriteBack() // its PAGEOUT opens the cache, and then retries the queue
	case slices.ContainsFunc(q.items, c.leftCache):
		c.bypass(q)
	// If a key belongs to another company, the replica must reply, with a redirect.
	case q.m.Op != message.REFRESH && c.misrouted(q.items): // serveRefresh checks each item separately
		c.bypass(q)
	case !c.r.HoldsLease(): // without the leader lease, another node may be the leader by now (DOCUMENTS2)
		q.tries++
		if q.tries > maxTries { // give up, because a leader gets no lease after a failed leadership transfer
			c.bypass(q)
			return
		}
		c.afterUnlock(func() { c.confirmLeadership(q) })
	case !c.verify(q):
		c.refuseAsDamaged(q)
	default:
		served := q.fromMemory(c, q)
		if !served {
			c.bypass(q)
		}
	}
}

// paused reports whether requests must wait for a change in the log, a leadership transfer (which SuspendCache counts in
// suspensions) or the node's shutdown.
func (c *cache) paused() bool {
	return c.bypassing > 0 || c.s.suspensions[c.r.ID].Load() > 0 || c.s.stopping.Load()
}

// leftCache reports whether an item is a document of a namespace that the cache no longer serves. That happens if the namespace
// stopped being live while the request was queued. Other requests now change its documents in the log.
func (c *cache) leftCache(x message.Item) bool {
	return isDocument(x.Key) && !c.renewed[string(x.Key[:message.TableID])]
}

// enqueue queues q, or refuses it if the queue is full.
func (c *cache) enqueue(q *request) {
	if len(c.queue) >= maxQueued {
		c.afterUnlock(func() {
			q.reply(q.m.Answer(message.Busy, fmt.Sprintf(
				"the limit of %d queued requests for the live namespaces of company %s has been reached; nothing was changed; try again",
				maxQueued, c.r.ID)))
		})
		return
	}
	c.queue = append(c.queue, q)
}

// ready reports whether the cache is open and has renewed the versions of all live namespaces.
func (c *cache) ready() bool {
	if !c.open {
		return false
	}
	for id := range c.s.liveIDs() {
		if !c.renewed[id] {
			return false
		}
	}
	return true
}

// confirmLeadership renews the leader's lease with a quorum read, and then retries q.
func (c *cache) confirmLeadership(q *request) {
	m := message.New(message.LOOK) // an empty read, for which the replica must confirm that it still leads
	m.Company = c.r.ID
	c.r.Read(m, func(a *message.Message) {
		if a.Status == message.Done {
			c.serve(q)
			return
		}
		refusal := q.m.Answer(a.Status, a.Text)
		refusal.Term, refusal.Final = a.Term, a.Final // what the replica knows about the new leader
		q.reply(refusal)
	})
}

// bypass sends q to the log, or reads from the replica, after the dirty documents are written back. A change pauses the cache
// until it has finished (DOCUMENTS1), but a read does not.
func (c *cache) bypass(q *request) {
	if !q.m.Op.Logged() { // a read
		c.afterFlush(func() { c.s.cfg.Lessor.Do(c.r, q.m, q.reply) })
		return
	}
	// Lessor.Do is the ordinary path to the log. Until it replies, bypassing keeps the cache paused.
	c.bypassing++
	c.bypasses++
	c.afterFlush(func() {
		c.s.cfg.Lessor.Do(c.r, q.m, func(a *message.Message) {
			q.reply(a)
			c.mu.Lock()
			defer c.unlock()
			c.endBypass()
		})
	})
}

// endBypass finishes a change that went through the log. It may have made cached documents stale.
func (c *cache) endBypass() {
	c.bypassing--
	c.invalidate()
	if c.bypassing == 0 {
		c.retryQueued()
	}
}

// invalidate closes the cache until it has reserved new versions, which are greater than any that the log has assigned
// meanwhile.
func (c *cache) invalidate() {
	c.open = false
	c.set.Shrink(0) // evict all clean documents
	// Forget the namespaces that are no longer live; see leftCache.
	tables := c.s.liveIDs()
	maps.DeleteFunc(c.renewed, func(id string, _ bool) bool { return !tables[id] })
}

// retryQueued retries all queued requests.
func (c *cache) retryQueued() {
	all := c.queue
	c.queue = nil
	c.retryAt = time.Time{}
	for _, q := range all {
		c.afterUnlock(func() { c.serve(q) })
	}
}

// reset discards the cache, because this node has lost the leadership or leads in a new term. Dirty documents are lost,
// and watchers are told so.
func (c *cache) reset() {
	if c.term == 0 { // it is already empty
		return
	}

	c.set = live.Set{}
	c.term = 0
	c.open = false
	c.renewed = nil
	c.flushAt = time.Time{}
	c.renewals = nil
	c.renewalsUntil = time.Time{}
	c.resets++
	for _, d := range c.flushWaiters { // their documents are gone, so there is nothing left to wait for
		c.afterUnlock(d.do)
	}
	c.flushWaiters = nil

	// End the feed, so that its watchers find their cursors lost, and start an empty one.
	c.feed.mu.Lock()
	c.feed.closed = true
	c.feed.notify()
	c.feed.mu.Unlock()
	c.feed = c.s.feeds.newFeed(0)

	c.retryQueued()
}

// tick does the work that is due, and returns the delay until the next call.
func (c *cache) tick() time.Duration {
	c.mu.Lock()
	defer c.unlock()
	now := time.Now()
	if c.term == 0 { // the cache is unused, so nothing is due
		return time.Minute
	}
	if _, term, _ := c.r.Leader(); !c.r.Leads() || term != c.term {
		c.reset()
		return time.Minute
	}

	if !c.retryAt.IsZero() && now.After(c.retryAt) {
		c.retryAt = time.Time{}
		if len(c.flushWaiters) > 0 {
			c.startWriteBack()
		}
		c.retryQueued()
	}
	if !c.flushAt.IsZero() && now.After(c.flushAt) {
		c.startWriteBack()
	}
	if !c.renewalsUntil.IsZero() && now.After(c.renewalsUntil) {
		c.renewalsUntil = time.Time{}
		c.feed.dropRenewals()
	}

	// Find the earliest of the three deadlines.
	next := time.Minute
	for _, t := range [...]time.Time{c.retryAt, c.flushAt, c.renewalsUntil} {
		if !t.IsZero() {
			next = min(next, max(t.Sub(now), retryInterval))
		}
	}
	return next
}

// stop refuses all queued requests and discards the cache.
func (c *cache) stop() {
	c.mu.Lock()
	defer c.unlock()
	for _, q := range c.queue {
		c.afterUnlock(func() { q.reply(q.m.Answer(message.Retry, "the node is shutting down; nothing was changed")) })
	}
	c.queue = nil
	c.reset()
}
