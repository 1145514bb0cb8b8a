package rpc

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// This file sends the attempts of a request (request.go), and waits for their results. The carrier posts each result as an event
// to the request's queue. An attempt may ask for an ALIVE: a message with which the node confirms at once that it has the
// request. That lets the client tell a slow node from a dead one.
//
// The usual life of an attempt, from top to bottom:
//
//	request.send                      adds it to attemptSet.inFlight, and hands it to the carrier
//	eventQueue.Alive                  the carrier posts its ALIVE, if it has asked for one
//	eventQueue.Done                   the carrier posts its reply or its error
//	request.handleEvent (reply.go)    the request's goroutine takes that event, and removes the attempt from inFlight

// attempt is one transmission of a request to a node. It stays in flight when the request moves on to another node. All attempts
// have the same sequence number, so a late reply is as good as any other.
type attempt struct {
	to         message.NodeID
	at         time.Time  // when it was sent
	askedAlive bool       // it asks the node for an immediate ALIVE
	alive      bool       // the ALIVE has arrived
	lease      *HeldLease // set if it goes to the holder of this lease, which need not be the leader
	tag        uint64     // identifies it in events
	id         uint64     // identifies it to the carrier

	// These matter only once it is late.
	transit       transit   // whether it or its reply may still be queued on a slow link
	copyAsksAlive bool      // the copy that waits for transit's barrier will ask for an ALIVE
	renews        bool      // it has renewed the caller's timeout
	silentAt      time.Time // when its node was last found silent; zero if it never was
}

// attemptEvent is news of the attempt with the given tag. Unless alive or barrier is set, it ends the attempt, with m or err.
type attemptEvent struct {
	tag     uint64
	at      time.Time        // when it arrived
	alive   bool             // it is an ALIVE
	barrier bool             // the barrier that follows the attempt has passed (transit.go)
	m       *message.Message // the reply
	err     error            // the transport's error
}

// eventQueue is a request's transport.Sink. It is the only part of a request that other goroutines use.
type eventQueue chan attemptEvent

// maxQueuedEvents is the capacity of an eventQueue.
const maxQueuedEvents = 8

func (c eventQueue) Alive(tag uint64) {
	c.post(attemptEvent{tag: tag, at: coalesce.Time(), alive: true})
}

func (c eventQueue) Done(tag uint64, m *message.Message, err error) {
	c.post(attemptEvent{tag: tag, at: coalesce.Time(), m: m, err: err})
}

// post never blocks. If the queue is full it drops the event, and the request recovers as from a lost message.
func (c eventQueue) post(a attemptEvent) {
	select {
	case c <- a:
	default:
	}
}

// attemptSet tracks the attempts of one request, and has the queue and the timer on which the request waits.
type attemptSet struct {
	inFlight     []*attempt    // oldest first
	probes       []uint64      // the carrier's IDs of the TEST messages that probe has sent; request.close abandons them
	started      int           // the number of attempts started
	ended        int           // the number that got a reply or an error; the others are in flight or were abandoned
	askedAlive   bool          // an attempt has asked for an ALIVE
	lastDuration time.Duration // how long the latest reply took to arrive
	timePassed   bool          // something was sent or waited for, so request.begin is no longer the current time

	questions    map[message.NodeID]*leaderQuestion // the last one to each node (findleader.go); nil if there are none
	slowAttempts int                                // the number of attempts that have renewed the caller's timeout

	// Storage for the first attempt and for inFlight, so that the usual request allocates nothing.
	first       attempt
	inFlightBuf [2]*attempt

	// These fields are kept when the request is reused for another message.
	events  eventQueue
	lastTag uint64      // keeps growing, so that a late event of an earlier use matches no attempt
	timer   *time.Timer // only this request waits for it, so it need not be stopped
}

// next returns a new attempt, which has only its tag and its time. begin is when the request began.
func (s *attemptSet) next(begin time.Time) *attempt {
	t := &s.first
	if s.started > 0 {
		t = new(attempt)
	}
	s.started++
	s.lastTag++
	t.tag = s.lastTag

	t.at = begin // the first attempt saves a reading of the clock
	if s.timePassed {
		t.at = time.Now()
	}
	s.timePassed = true
	return t
}

// find returns the attempt with a tag, or nil if that attempt is no longer in flight.
func (s *attemptSet) find(tag uint64) *attempt {
	for _, t := range s.inFlight {
		if t.tag == tag {
			return t
		}
	}
	return nil
}

// remove removes an attempt from inFlight.
func (s *attemptSet) remove(t *attempt) {
	t.transit.dropBarrier()
	if i := slices.Index(s.inFlight, t); i >= 0 {
		s.inFlight = slices.Delete(s.inFlight, i, i+1)
	}
}

// anyInFlight reports whether any attempt still awaits its reply.
func (s *attemptSet) anyInFlight() bool { return len(s.inFlight) > 0 }

// inFlightTo returns the number of attempts in flight to a node, and the first and last of them.
func (s *attemptSet) inFlightTo(to message.NodeID) (n int, first, last *attempt) {
	for _, t := range s.inFlight {
		if t.to != to {
			continue
		}
		if n == 0 {
			first = t
		}
		last = t
		n++
	}
	return n, first, last
}

// moving returns an attempt that is probably still crossing a slow link, or whose reply is, or nil if there is none.
func (s *attemptSet) moving() *attempt {
	for _, t := range s.inFlight {
		if t.transit.isMoving() {
			return t
		}
	}
	return nil
}

// settled reports whether the carrier has nothing more to post: all attempts have ended, and none has asked for an ALIVE.
// request.close reuses a request only then.
func (s *attemptSet) settled() bool { return s.ended == s.started && !s.askedAlive }

// resetTimer restarts the request's only timer, and returns its channel.
func (s *attemptSet) resetTimer(after time.Duration) <-chan time.Time {
	if s.timer == nil {
		s.timer = time.NewTimer(after)
	} else {
		s.timer.Reset(after) // this also discards an expiry that was not received
	}
	return s.timer.C
}

// ask makes an attempt at one node, and waits for as long as the node shows signs of life. It returns a final reply, which may come
// from a node that was asked earlier. Otherwise it returns the node that a redirect names, or NoNode.
func (r *request) ask(ctx context.Context, to message.NodeID) (*message.Message, message.NodeID) {
	if r.tooSoonToResend(to) || !r.wanted(ctx) {
		return nil, message.NoNode
	}
	if r.mustFindLeader(to) {
		reply, leader := r.askWhoLeads(ctx, to)
		if leader != to {
			return reply, leader
		}
	}
	sent := r.sendUnlessQueued(to, false) // ask for an ALIVE only if the node seems unresponsive

	// w has the state of the wait for this node. beginWait, afterAlive, afterBarrier and afterTimer (retry.go) update it, and
	// each returns how long the timer should run next.
	var w nodeWait
	delay := r.beginWait(&w, sent)
	timer := r.attempts.resetTimer(delay)

	for {
		select {
		case event := <-r.attempts.events:
			t := r.attempts.find(event.tag)
			reply, redirect := r.handleEvent(ctx, t, event)
			switch { // the first match counts; unless a case returns, the wait continues
			case reply != nil:
				return reply, message.NoNode
			case t == nil: // its attempt is no longer in flight
			case t.to == to && event.alive: // this node has confirmed that it has the request
				delay := r.afterAlive(&w)
				timer = r.attempts.resetTimer(delay)
			case event.barrier:
				if t == w.attempt && t.transit.barrierPassed() && r.wanted(ctx) { // an ALIVE may have discarded it
					delay := r.afterBarrier(&w)
					timer = r.attempts.resetTimer(delay)
				}
			case t == w.attempt: // the newest attempt at this node was refused, or has failed
				return nil, redirect
			}

		case <-timer:
			delay, keepWaiting := r.afterTimer(ctx, &w)
			if !keepWaiting {
				return nil, message.NoNode
			}
			timer = r.attempts.resetTimer(delay)

		case <-ctx.Done(): // the caller's deadline is no evidence against the node
			reply := r.drainEvents(ctx) // a final reply may already be queued
			r.stopWaiting()             // the attempts in flight may still be applied
			return reply, message.NoNode
		}
	}
}

// wanted reports whether the caller still waits for the request. If the caller is an HTTP request, stall.CallerWaiting needs a
// system call to find out. A read from a company therefore checks only ctx: sending it too late does no harm.
func (r *request) wanted(ctx context.Context) bool {
	if spec := r.m.Op.Spec(); spec.Target == message.ToCompany && !spec.Logged {
		return ctx.Err() == nil
	}
	return stall.CallerWaiting(ctx)
}

// sendUnlessQueued is send, unless the last attempt at the node or its reply may still be queued. It then returns that attempt,
// which a barrier now follows.
func (r *request) sendUnlessQueued(to message.NodeID, askAlive bool) *attempt {
	_, _, last := r.attempts.inFlightTo(to)
	if last == nil {
		return r.send(to, askAlive)
	}

	events, event := r.attempts.events, attemptEvent{tag: last.tag, barrier: true} // the callback must not use r
	if last.transit.mayBeQueued(func() { events.post(event) }) {
		// Decide this now, because after the barrier's reply every node seems responsive.
		last.copyAsksAlive = askAlive || !r.client.seemsResponsive(to, time.Now())
		return last
	}
	return r.send(to, askAlive)
}

// send starts an attempt at a node. If askAlive is set, it asks for an ALIVE even if the node seems responsive.
func (r *request) send(to message.NodeID, askAlive bool) *attempt {
	cl, m := r.client, r.m
	t := r.attempts.next(r.begin)
	t.to = to
	t.lease = r.route.lease // nil unless the request is asking a lease holder

	// Modify the message in place and restore it afterwards. This is safe because the carrier does not retain it.
	original := envelopeOf(m)
	m.Attempt = r.currentAge()
	m.Target = to
	// Target is the node that gets the message, and Final is normally the same. But in a LEASE, Final is the future holder, and a
	// FREE of a preallocated block has already set it to the node that has the block's run.
	if m.Op != message.LEASE && m.Final == message.NoNode {
		m.Final = to
	}
	if askAlive || !cl.seemsResponsive(to, t.at) {
		m.Flags |= message.NeedCallback // asks for an ALIVE
		t.askedAlive = true
		r.attempts.askedAlive = true
	}
	r.traceMessage(m)

	if n, oldest, _ := r.attempts.inFlightTo(to); n == maxAttemptsPerNode {
		r.abandon(oldest)
	}
	r.attempts.inFlight = append(r.attempts.inFlight, t)
	var sink transport.Sink = r.attempts.events
	if r.intent.urgent {
		sink = transport.Urgent(sink)
	}
	t.id = cl.Config.Carrier.Ask(to, m, sink, t.tag)
	t.transit = cl.beginTransit(to, t.id, t.at)

	// Package commit, which commits the participants in the background, waits until each commit has been sent once.
	if m.Op == message.COMMITPREPARED && r.attempts.started == 1 {
		cl.Commits.MarkSent(m.Txn, 1)
	}

	original.restore(m)
	return t
}

// envelope has the fields of a message that send and the carrier set for one attempt.
type envelope struct {
	flags                 message.Flags
	source, target, final message.NodeID
	attempt               message.Attempt
}

func envelopeOf(m *message.Message) envelope {
	return envelope{flags: m.Flags, source: m.Source, target: m.Target, final: m.Final, attempt: m.Attempt}
}

func (e envelope) restore(m *message.Message) {
	m.Flags = e.flags
	m.Source = e.source
	m.Target = e.target
	m.Final = e.final
	m.Attempt = e.attempt
}

// abandon stops listening for an attempt, whose outcome therefore stays unknown.
func (r *request) abandon(t *attempt) {
	r.outcome.record(endUnanswered)
	r.client.Config.Carrier.Forget(t.id)
	r.attempts.remove(t)
}

// probe sends TEST to a node. That happens when the node is silent and was not asked for an ALIVE, and when it has confirmed a
// request but is slow to reply. The reply to TEST updates Carrier.Heard, the estimate of the round-trip time and the cluster's
// slack.
func (r *request) probe(to message.NodeID) {
	m := message.New(message.TEST)
	m.Target = to
	m.Final = to
	r.traceMessage(m)

	cl := r.client // the callback must not use r, which may have been reused by then
	begin := time.Now()
	sink := transport.Funcs(nil, func(reply *message.Message, err error) {
		if err == nil {
			cl.latency.learnSlack(reply)
			cl.holds.learn(begin, reply)
			cl.latency.liveness.Add(to, time.Since(begin))
		}
	})
	id := cl.Config.Carrier.Ask(to, m, sink, 0)
	r.attempts.probes = append(r.attempts.probes, id)
}
