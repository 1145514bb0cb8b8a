package documents

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/live"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// cache has the documents of one company that this node answers from memory while it leads.
//
//	closed ──a request──▶ PAGEOUT with versions ──▶ open ──through, leave──▶ closed: all is in the log
type cache struct {
	s *Service
	r *owner.Replica

	mu            sync.Mutex // guards what follows. It is let go by release, and nothing is sent before
	set           live.Set
	bytes         int             // of it, as they are counted in lives
	resets        int             // how often the set was made anew
	bypasses      int             // how many requests have gone through the log
	term          uint64          // of the leader that this node is, for which the rest is good; 0: it is none
	open          bool            // the set may answer
	renewed       map[string]bool // tables whose keys have versions of this term
	writing       bool            // PAGEOUT is under way
	bypassing     int             // requests that go through the log, or wait for that. While there are some, the set answers nothing
	flushWaiters  []flushWaiter
	queue         []*request
	retryAt       time.Time // when those are tried again; zero: something else wakes them
	handOverUntil time.Time // new changes are left to the next leader; zero: they are not
	flushAt       time.Time // when the log has to have what has changed; zero: it has
	feed          *feed
	renewals      []byte    // which versions documents had before they were renewed, until the set is open
	renewalsUntil time.Time // until then watchers hear what the last leader had written back; zero: not any more
	deferred      []func()  // what release does
}

// request is one that waits for its turn.
type request struct {
	m          *message.Message
	reply      service.Reply
	items      []message.Item
	changed    int                         // of the item that changes something
	fromMemory func(*cache, *request) bool // answers, or says that it cannot; nil: it is done in the log
	arrived    stall.Moment
	deadline   time.Time
	tries      int
}

// cacheFor is the one that a replica is of.
func (s *Service) cacheFor(r *owner.Replica) *cache {
	s.mu.Lock()
	old := s.caches[r.ID]
	if old != nil && old.r == r {
		s.mu.Unlock()
		return old
	}
	c := &cache{s: s, r: r, feed: &feed{}}
	s.caches[r.ID] = c
	s.used.Store(true)
	s.mu.Unlock()
	if old != nil { // of a replica that was here before
		old.stop()
	}
	return c
}

// unlock lets go of mu, and does what was put off.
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

func (c *cache) afterUnlock(f func()) { c.deferred = append(c.deferred, f) }

// mayCache says whether documents of a table may be in memory.
func (c *cache) mayCache(table string) bool {
	c.mu.Lock()
	defer c.unlock()
	return c.term != 0 && c.renewed[table]
}

// serve does a request now, or as soon as it can.
func (c *cache) serve(q *request) {
	if q.deadline.IsZero() {
		q.arrived, q.deadline = c.s.cfg.Stalls.Now(), time.Now().Add(queueTimeout)
	}
	c.mu.Lock()
	defer c.unlock()
	if late := c.s.host.RejectLate(q.m, q.arrived); late != nil {
		c.afterUnlock(func() { q.reply(late) })
		return
	}
	if c.s.host.Context().Err() != nil {
		c.afterUnlock(func() { q.reply(q.m.Answer(message.Unavailable, "the node is stopping; nothing was done")) })
		return
	}
	_, term, _ := c.r.Leader()
	if !c.r.Leads() {
		c.reset()
		c.afterUnlock(func() { q.reply(c.r.NotLeader(q.m)) })
		return
	}
	if c.term != term {
		c.reset()
		c.term = term
	}
	switch {
	case time.Now().After(q.deadline):
		c.afterUnlock(func() {
			q.reply(q.m.Answer(message.Retry, fmt.Sprintf("company %s is busy with what its live namespaces wait for; nothing was done, try again", c.r.ID)))
		})
	case q.fromMemory == nil:
		c.bypass(q)
	case c.bypassing > 0 || !c.handOverUntil.IsZero() || c.s.stopping.Load():
		c.enqueue(q)
	case !c.ready():
		c.enqueue(q)
		c.startWriteBack()
	case slices.ContainsFunc(q.items, c.leftCache):
		c.bypass(q)
	case !c.r.Holds():
		if q.tries++; q.tries > 3 { // after a hand-over that has failed there is no lease
			c.bypass(q)
			return
		}
		c.afterUnlock(func() { c.confirmLeadership(q) })
	case !q.fromMemory(c, q):
		c.bypass(q)
	}
}

// leftCache says whether an item is of a namespace that has left memory while its request waited. Others change it in the log by now.
func (c *cache) leftCache(x message.Item) bool {
	return isDocument(x.Key) && !c.renewed[string(x.Key[:message.TableID])]
}

// enqueue has a request wait for its turn, if not too many do.
func (c *cache) enqueue(q *request) {
	if len(c.queue) >= maxQueued {
		c.afterUnlock(func() {
			q.reply(q.m.Answer(message.Busy, fmt.Sprintf("%d requests wait for live namespaces of company %s, as many as can; nothing was done, try again", maxQueued, c.r.ID)))
		})
		return
	}
	c.queue = append(c.queue, q)
}

// ready says whether the set may answer, and knows all tables that are live.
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

// confirmLeadership has a majority confirm the leader, which then has its lease, and goes on with a request.
func (c *cache) confirmLeadership(q *request) {
	m := message.New(message.LOOK)
	m.Company = c.r.ID
	c.r.Read(m, func(a *message.Message) {
		if a.Status == message.Done {
			c.serve(q)
			return
		}
		said := q.m.Answer(a.Status, a.Text)
		said.Term, said.Final = a.Term, a.Final
		q.reply(said)
	})
}

// bypass has a request done in the log, or read from there, once that has all that is in memory: LIVENODE1. What only reads holds nobody up.
func (c *cache) bypass(q *request) {
	if !q.m.Op.Logged() {
		c.afterFlush(func() { c.s.cfg.Lessor.Do(c.r, q.m, q.reply) })
		return
	}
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

// endBypass ends what through or leave has begun. What is in memory may be old now.
func (c *cache) endBypass() {
	c.bypassing--
	c.invalidate()
	if c.bypassing == 0 {
		c.retryQueued()
	}
}

// invalidate has nothing answered from memory until there are new versions, which are greater than those that the log has given out meanwhile.
func (c *cache) invalidate() {
	c.open = false
	c.set.Shrink(0)
	tables := c.s.liveIDs()
	maps.DeleteFunc(c.renewed, func(id string, _ bool) bool { return !tables[id] })
}

// retryQueued has all that wait be tried again.
func (c *cache) retryQueued() {
	all := c.queue
	c.queue, c.retryAt = nil, time.Time{}
	for _, q := range all {
		c.afterUnlock(func() { c.serve(q) })
	}
}

// reset forgets everything: this node does not lead, or leads anew. What the log lacked is lost, and watchers will see that.
func (c *cache) reset() {
	if c.term == 0 {
		return
	}
	c.set, c.term, c.open, c.renewed, c.handOverUntil, c.flushAt = live.Set{}, 0, false, nil, time.Time{}, time.Time{}
	c.renewals, c.renewalsUntil = nil, time.Time{}
	c.resets++
	for _, d := range c.flushWaiters {
		c.afterUnlock(d.do)
	}
	c.flushWaiters = nil
	c.feed.mu.Lock()
	c.feed.closed = true
	c.feed.notify()
	c.feed.mu.Unlock()
	c.feed = &feed{}
	c.retryQueued()
}

// tick does what is due, and says when to look again.
func (c *cache) tick() time.Duration {
	c.mu.Lock()
	defer c.unlock()
	now := time.Now()
	if c.term == 0 {
		return time.Minute
	}
	if _, term, _ := c.r.Leader(); !c.r.Leads() || term != c.term {
		c.reset()
		return time.Minute
	}
	if !c.handOverUntil.IsZero() && now.After(c.handOverUntil) { // the hand-over has failed
		c.handOverUntil = time.Time{}
		c.invalidate()
		c.retryQueued()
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
	next := time.Minute
	for _, t := range [...]time.Time{c.handOverUntil, c.retryAt, c.flushAt, c.renewalsUntil} {
		if !t.IsZero() {
			next = min(next, max(t.Sub(now), retryInterval))
		}
	}
	return next
}

// handOver calls done when the log has everything. Until another node leads, or that has not happened for a while, changes wait.
func (c *cache) handOver(done func()) {
	c.mu.Lock()
	defer c.unlock()
	if c.term == 0 || !c.r.Leads() {
		c.afterUnlock(done)
		return
	}
	c.handOverUntil = time.Now().Add(handOverTimeout)
	if c.s.stopping.Load() {
		c.handOverUntil = c.handOverUntil.Add(time.Hour)
	}
	c.afterFlush(done)
	c.s.kick()
}

// stop answers all that wait.
func (c *cache) stop() {
	c.mu.Lock()
	defer c.unlock()
	for _, q := range c.queue {
		c.afterUnlock(func() { q.reply(q.m.Answer(message.Retry, "the node is stopping; nothing was done")) })
	}
	c.queue = nil
	c.reset()
}
