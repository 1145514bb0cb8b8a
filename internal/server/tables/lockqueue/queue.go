package lockqueue

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	maxDelay      = 500 * time.Millisecond // less than the time after which a client repeats a request that a node has accepted
	maxQueued     = 1024                   // requests for all locks; further ones are proposed at once
	maxLocks      = message.ReservedLocks  // requests for further ones are proposed at once
	maxBytes      = 1024                   // a larger request is not a plain operation on one lock
	longestStreak = 32                     // handovers in a row, after which the lock is left to other clients (LOCKQUEUE3)
	pollInterval  = 4 * time.Millisecond   // for all but a handover: expiry, a change of leader, the end of a delay
)

// Queue holds the acquisitions that this node delays.
type Queue struct {
	host   service.Host
	stalls *stall.Watch // tells whether the process was paused while a request waited
	checks atomic.Int64 // the number of requests that wait in followAnswers

	mu     sync.Mutex // guards what follows; held during calls of the next stage, which keeps them in order
	locks  map[string]*lock
	queued int // the number of waiters of all locks
}

// lock is what the queue knows about one lock. A request is in flight from its proposal until its reply. An acquisition leaves the
// list of waiters in one of these ways:
//
//   - A handover: the holder releases the lock, and release proposes the oldest waiter directly after it.
//   - poll finds the lock free without a handover, and proposes the oldest waiter.
//   - poll proposes it anyway, because its delay is over, or this node has stopped leading.
//   - A client withdraws a request for the lock, and serve proposes all waiters (LOCKQUEUE2).
//
// An unbroken series of handovers would starve the clients that wait outside the queue, on the change feed. So a release sometimes
// yields: it leaves the lock free for them until resume (LOCKQUEUE3).
type lock struct {
	key     []byte
	waiters []request         // oldest first
	polled  bool              // its pollLoop is running
	freeing bool              // the last request that was proposed is a release
	yielded bool              // the last release has yielded
	streak  int               // handovers since a release last yielded
	answers []context.Context // one for each request in flight, which ends with its reply

	// Replies set these. They are atomic, because a reply may come during a call of the next stage, while Queue.mu is held.
	inFlight atomic.Int64              // the number of requests in flight
	refused  atomic.Bool               // a request was refused since the last release, so a client waits outside the queue
	resume   atomic.Pointer[time.Time] // when other clients have had the time to react to the last reply
}

// request is an operation on a lock, with the time of its arrival.
type request struct {
	m       *message.Message
	reply   service.Reply
	next    service.Handler // the next stage, which proposes it
	arrived time.Time
	mark    stall.Moment  // the time of its arrival, on the clock that detects pauses of the process
	delay   time.Duration // the longest wait in the queue that its client allows
}

// New returns an empty queue.
func New(host service.Host, stalls *stall.Watch) *Queue {
	return &Queue{host: host, stalls: stalls, locks: map[string]*lock{}}
}

// Service returns the hooks.
func (q *Queue) Service() service.Service { return service.Service{Name: "lockqueue", Tick: q.sweep} }

// AwaitTurn is a stage on the path of every change of a table. It delays the acquisition of a busy lock until the lock is
// released, and a check that withdraws an acquisition until that is answered. It passes on all other requests at once.
func (q *Queue) AwaitTurn(next service.Handler) service.Handler {
	return func(m *message.Message, reply service.Reply) {
		if mayBeLock(m) && q.serve(m, reply, next) {
			return
		}
		next(m, reply)
	}
}

// mayBeLock is a cheap test that spares most changes the parsing in serve.
func mayBeLock(m *message.Message) bool {
	smallChange := m.Op == message.CHANGE && len(m.Data) <= maxBytes
	return smallChange && m.Company == message.LockCompany && bytes.Contains(m.Data, []byte(message.LockTable))
}

// serve handles m if it is an operation on a lock. If it returns false, the caller must pass m on.
//
// A lock is a key, and a request for it begins with a check of that key's version, which is the holder's token. The last item
// tells what the request does: it sets the key to acquire the lock, drops the key to release it, or only checks it.
func (q *Queue) serve(m *message.Message, reply service.Reply, next service.Handler) bool {
	var few [2]message.Item // space for the items of a usual request, to avoid an allocation
	items, err := message.ParseItemsInto(few[:], m.Data)
	if err != nil || len(items) == 0 || items[0].Kind != message.CheckKey {
		return false
	}
	check, last := &items[0], &items[len(items)-1]
	r := q.host.Replica(m.Company)
	if r == nil || !bytes.HasPrefix(check.Key, []byte(message.LockTable)) || !bytes.Equal(check.Key, last.Key) {
		return false
	}

	delayMS := min(m.LockRequest().DelayMS, uint64(maxDelay.Milliseconds()))
	x := request{
		m:       m,
		reply:   reply,
		next:    next,
		arrived: time.Now(),
		mark:    q.stalls.Now(),
		delay:   time.Duration(delayMS) * time.Millisecond,
	}

	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.locks[string(check.Key)]
	if l == nil && len(q.locks) < maxLocks {
		l = &lock{key: bytes.Clone(check.Key)}
		q.locks[string(l.key)] = l
	}

	switch {
	case l == nil: // too many locks are tracked
	case last.Kind == message.SetKey:
		q.acquire(r, l, x)
		return true
	case last.Kind == message.DropKey && check.Value == l.token(r): // a release by the current holder
		r.Together(func() { q.release(l, x) }) // lets the release and the next acquisition share one log entry
		return true
	case last.Kind == message.CheckKey && check.Value == 0:
		// A client that has given up sends this check to learn whether its acquisition took effect after all. So propose all
		// queued acquisitions, and the check only after them (LOCKQUEUE2).
		q.dequeue(l, func(request) bool { return true })
		return l.inFlight.Load() > 0 && q.followAnswers(l, x) // with nothing in flight, the caller passes the check on at once
	}
	return false
}

// followAnswers proposes x once the requests now in flight are answered, because concurrent proposals reach the log in any order.
// Like serve, it returns false if the caller must pass the request on, which happens only when the node is stopping.
func (q *Queue) followAnswers(l *lock, x request) bool {
	if q.checks.Load() >= maxQueued {
		x.reply(x.m.Answer(message.Busy, "too many lock requests are being withdrawn; nothing was changed; try again"))
		return true
	}
	q.checks.Add(1)
	earlier := slices.Clone(l.answers)
	return q.host.Go(func() {
		defer q.checks.Add(-1)
		for _, answer := range earlier {
			<-answer.Done()
		}
		x.next(x.m, x.reply)
	})
}

// token returns the lock's token in the applied state, or 0 if it is free. It also returns 0 for a withdrawn replica, so that
// the waiters are passed on to it, and are refused.
func (l *lock) token(r *owner.Replica) (token uint64) {
	_ = service.View(r, func(c *company.Company) {
		if e, found := c.KeyTree().Find(l.key); found {
			token = e.Version
		}
	})
	return token
}

// held predicts whether the lock is held after the requests in flight.
func (l *lock) held(r *owner.Replica) bool {
	if l.inFlight.Load() > 0 {
		return !l.freeing
	}
	return l.token(r) != 0
}

// quiet reports whether nothing is in flight, and other clients have had the time to react to the last reply.
func (l *lock) quiet() bool {
	return l.inFlight.Load() == 0 && (l.resume.Load() == nil || time.Now().After(*l.resume.Load()))
}

// busy reports whether a new acquisition has to wait for its turn.
func (l *lock) busy(r *owner.Replica) bool {
	if len(l.waiters) > 0 {
		return true
	}
	if l.yielded && !l.quiet() { // it is the turn of the clients outside the queue (LOCKQUEUE3)
		return true
	}
	return l.held(r)
}

// acquire queues an acquisition of a busy lock, and proposes any other at once.
func (q *Queue) acquire(r *owner.Replica, l *lock, x request) {
	mayWait := x.delay > 0 && q.queued < maxQueued && r.Leads()
	waits := mayWait && l.busy(r)
	if waits { // a retry of a request that the company has answered needs only the stored reply, so it does not wait
		answered := false
		err := service.View(r, func(c *company.Company) { answered = c.HasReply(x.m) })
		waits = err == nil && !answered
	}

	if waits && !l.polled {
		l.polled = q.host.Go(func() { q.pollLoop(r, l) })
	}
	if !waits || !l.polled { // without a pollLoop, which cannot start while the node is stopping, nothing would end the wait
		q.propose(l, x, false) // false: it is not a release
		return
	}
	l.waiters = append(l.waiters, x)
	q.queued++
}

// release proposes a release, and directly after it the oldest acquisition, unless other clients should get their chance.
func (q *Queue) release(l *lock, x request) {
	q.propose(l, x, true)                                          // true: it is a release
	l.yielded = l.refused.Swap(false) || l.streak == longestStreak // LOCKQUEUE3
	if l.yielded {
		l.streak = 0
	} else if len(l.waiters) > 0 {
		l.streak++
		q.grant(l)
	}
}

// grant proposes the oldest acquisition, together with any retransmissions of it that are queued.
func (q *Queue) grant(l *lock) {
	client, seq := l.waiters[0].m.Client, l.waiters[0].m.Seq
	q.dequeue(l, func(x request) bool { return x.m.Client == client && x.m.Seq == seq })
}

// dequeue proposes the acquisitions that are due.
func (q *Queue) dequeue(l *lock, due func(request) bool) {
	l.waiters = slices.DeleteFunc(l.waiters, func(x request) bool {
		if !due(x) {
			return false
		}
		q.queued--
		q.propose(l, x, false)
		return true
	})
}

// propose passes a request to the next stage, and tracks it until it is answered. It refuses the request instead if the process
// has been paused since its arrival, because the client may have given up.
func (q *Queue) propose(l *lock, x request, release bool) {
	if late := q.host.RejectLate(x.m, x.mark); late != nil {
		x.reply(late)
		return
	}

	begin := time.Now()
	// Replace the allowed delay with the actual one, which the node subtracts from the latency in its statistics. If the request
	// states its age, add the delay to that.
	message.Set(x.m, message.LockRequest{DelayMS: uint64(begin.Sub(x.arrived).Milliseconds())})
	if x.m.Attempt.Age != 0 {
		x.m.Attempt = x.m.Attempt.After(begin.Sub(x.arrived))
	}

	l.freeing = release
	l.inFlight.Add(1)
	// The context serves only as a signal for followAnswers. Drop those of requests that have been answered.
	answer, answered := context.WithCancel(q.host.Context())
	l.answers = slices.DeleteFunc(l.answers, func(c context.Context) bool { return c.Err() != nil })
	l.answers = append(l.answers, answer)

	x.next(x.m, func(a *message.Message) {
		if a.Status == message.Conflict {
			l.refused.Store(true)
		}
		// Clients outside the queue learn of this entry from the change feed. That takes up to twice as long as the entry did.
		l.resume.Store(new(time.Now().Add(2 * time.Since(begin))))
		l.inFlight.Add(-1)
		answered()
		x.reply(a)
	})
}

// pollLoop polls a lock until it has no waiters.
func (q *Queue) pollLoop(r *owner.Replica, l *lock) {
	for {
		stopping := !wait.Sleep(q.host.Context(), pollInterval)
		if !q.poll(r, l, stopping) {
			return
		}
	}
}

// poll proposes the acquisitions that no longer wait for a release, and reports whether others remain.
func (q *Queue) poll(r *owner.Replica, l *lock, stopping bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	now := time.Now()
	q.dequeue(l, func(x request) bool { return stopping || !r.Leads() || now.Sub(x.arrived) >= x.delay })
	// The lock is free without a handover: it has expired, or no client outside the queue has taken it.
	if len(l.waiters) > 0 && l.quiet() && l.token(r) == 0 {
		q.grant(l)
	}
	l.polled = len(l.waiters) > 0
	return l.polled
}

// sweep forgets the idle locks. It keeps one that is held and contended, because release needs its streak and its flag refused.
func (q *Queue) sweep() {
	r := q.host.Replica(message.LockCompany)
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.locks, func(_ string, l *lock) bool {
		active := l.polled || !l.quiet()
		contended := l.streak > 0 || l.refused.Load()
		if active {
			return false
		}
		return !contended || r == nil || !r.Leads() || l.token(r) == 0 // only the leader hands a lock over
	})
}
