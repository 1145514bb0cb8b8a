package client

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/rtt"
	"dmalloc/client/leases"
	"dmalloc/internal/core/cluster/timing"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// attempt is one transmission of a request to a node. It stays in flight when the request moves on to another node. All attempts
// have the same sequence number, so a late reply is as good as any other.
//
//	sent ──▶ silent for half of nodeTimeout: probe the node (TEST)
//	     ──▶ a sign of life: keep waiting, and retransmit if the request or its reply was probably lost
//	     ──▶ silent for all of nodeTimeout: try the next node, but still accept a reply from this one
type attempt struct {
	to       message.NodeID
	at       time.Time
	callback bool         // it asks the node for an immediate ALIVE
	alive    bool         // the ALIVE has arrived
	lease    *leases.Held // set if it goes to the holder of this lease, which need not be the leader
	tag, id  uint64
}

// attemptEvent is a sign of life, a reply or an error for the attempt with the given tag.
type attemptEvent struct {
	tag   uint64
	at    time.Time
	alive bool
	m     *message.Message
	err   error
}

// eventQueue is a request's transport.Sink. It is the only part of a request that other goroutines use.
type eventQueue chan attemptEvent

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

const (
	maxAttemptsPerNode    = 4           // in flight; a further attempt replaces the oldest
	maxQueuedEvents       = 8           // the capacity of an eventQueue
	maxRetransmitInterval = time.Second // between two attempts at a node that does not reply
)

// send starts an attempt at a node.
func (r *request) send(to message.NodeID, callback bool) *attempt {
	h, m := r.h, r.m
	t := &r.first
	if r.started > 0 {
		t = new(attempt)
	}
	t.to = to
	t.at = r.begin
	t.lease = r.lease
	if !r.fresh {
		t.at = time.Now()
	}
	r.fresh = false
	r.started++
	r.tag++
	t.tag = r.tag
	// Modify the message in place and restore it afterwards. This is safe because the carrier does not retain it.
	flags := m.Flags
	source := m.Source
	target := m.Target
	final := m.Final
	first := m.Attempt
	m.Target = to
	m.Attempt = r.attempt()
	if m.Op != message.LEASE && m.Final == message.NoNode { // otherwise Final names the holder of a lease or of a run
		m.Final = to
	}
	// A node that was heard from just now, and that usually replies quickly, is not asked for an ALIVE.
	if callback || t.at.Sub(h.cfg.Carrier.Heard(to)) > 50*time.Millisecond || h.latency.reply.Get(to).Mean() > h.cfg.Attempt/2 {
		m.Flags |= message.NeedCallback
		t.callback, r.askedAlive = true, true
	}
	r.traceMessage(m)
	if n, oldest, _ := r.attemptsTo(to); n == maxAttemptsPerNode {
		r.abandon(oldest)
	}
	r.inFlight = append(r.inFlight, t)
	t.id = h.cfg.Carrier.Ask(to, m, r.events, t.tag)
	if m.Op == message.COMMITPREPARED && r.started == 1 {
		h.background.unsent.MarkSent(m.Txn, 1)
	}
	m.Flags = flags
	m.Source = source
	m.Target = target
	m.Final = final
	m.Attempt = first
	return t
}

// attemptOf returns the attempt that an event belongs to, or nil if that attempt is no longer in flight.
func (r *request) attemptOf(got attemptEvent) *attempt {
	for _, t := range r.inFlight {
		if t.tag == got.tag {
			return t
		}
	}
	return nil
}

// abandon stops listening for an attempt, whose outcome therefore stays unknown.
func (r *request) abandon(t *attempt) {
	r.sent = r.sent || r.m.Op.Logged()
	r.h.cfg.Carrier.Forget(t.id)
	r.drop(t)
}

// drop removes an attempt from inFlight.
func (r *request) drop(t *attempt) {
	if i := slices.Index(r.inFlight, t); i >= 0 {
		r.inFlight = slices.Delete(r.inFlight, i, i+1)
	}
}

// tooSoonToResend reports whether the last attempt in flight to a node is too recent for another. The interval doubles each time.
func (r *request) tooSoonToResend(to message.NodeID) bool {
	n, _, last := r.attemptsTo(to)
	return n > 0 && time.Since(last.at) < min(r.h.nodeTimeout(to)<<n, maxRetransmitInterval)
}

// ask makes an attempt at one node, and waits for as long as the node shows signs of life. It returns a final reply, which may come
// from a node that was asked earlier. Otherwise it returns the node that a redirect names, or NoNode.
func (r *request) ask(ctx context.Context, to message.NodeID) (*message.Message, message.NodeID) {
	if r.tooSoonToResend(to) || !r.wanted(ctx) {
		return nil, message.NoNode
	}
	h := r.h
	t := r.send(to, false)
	start, wait := t.at, h.nodeTimeout(to)
	timer := r.resetTimer(wait / 2)
	for half := true; ; {
		select {
		case got := <-r.events:
			of := r.attemptOf(got)
			a, next := r.handleEvent(ctx, of, got)
			switch {
			case a != nil:
				return a, message.NoNode
			case of == nil:
			case of.to == to && got.alive:
				half, wait = false, h.nodeTimeout(to)+3*h.cfg.Attempt
				timer = r.resetTimer(wait)
			case of == t:
				return nil, next
			}
		case <-timer:
			heard := h.cfg.Carrier.Heard(to)
			if t.alive && len(r.probes) == 0 {
				r.probe(to)
			}
			switch {
			case half:
				half = false
				if !heard.After(start) && !t.callback {
					r.probe(to)
				}
				timer = r.resetTimer(wait - wait/2)
			case heard.After(start) && time.Since(heard) < wait:
				r.alive = true
				r.declined = refusalReason{}
				r.blocked = refusalReason{} // only a leader keeps a request this long
				if r.probablyLost(t, wait) && r.wanted(ctx) {
					t = r.send(to, true)
				}
				start = heard
				wait = min(2*wait, max(maxRetransmitInterval, h.nodeTimeout(to)))
				timer = r.resetTimer(wait)
			default:
				r.sent = r.sent || r.m.Op.Logged()
				r.leased = false
				r.markSilent(to, rpc.ErrSilent)
				return nil, message.NoNode
			}
		case <-ctx.Done(): // the caller's deadline is no evidence against the node
			a := r.drainEvents(ctx)
			r.sent = r.mayBeApplied()
			return a, message.NoNode
		}
	}
}

// wanted reports whether the caller still waits for the request. For an HTTP request the exact check costs a system call. A read
// from a company skips it, because a late read does no harm.
func (r *request) wanted(ctx context.Context) bool {
	if spec := r.m.Op.Spec(); spec.Target == message.ToCompany && !spec.Logged {
		return ctx.Err() == nil
	}
	return stall.CallerWaiting(ctx)
}

// drainEvents handles the queued events without waiting. It returns the final reply, if there is one.
func (r *request) drainEvents(ctx context.Context) *message.Message {
	for {
		select {
		case got := <-r.events:
			if a, _ := r.handleEvent(ctx, r.attemptOf(got), got); a != nil {
				return a
			}
		default:
			return nil
		}
	}
}

// probablyLost reports whether the network has probably lost an attempt or its reply, given that the node is alive.
func (r *request) probablyLost(t *attempt, waited time.Duration) bool {
	if waited >= maxRetransmitInterval {
		return true
	}
	return !t.alive && time.Since(t.at) >= r.h.latency.reply.Get(t.to).Timeout(r.h.nodeTimeout(t.to), rtt.Max)
}

// probe sends TEST to a node whose attempt did not ask for an ALIVE and may take long, or that has taken long. The reply updates
// Carrier.Heard, the estimate of the round-trip time and the cluster's slack.
func (r *request) probe(to message.NodeID) {
	m := message.New(message.TEST)
	m.Target, m.Final = to, to
	r.traceMessage(m)
	begin, h := time.Now(), r.h
	r.probes = append(r.probes, r.h.cfg.Carrier.Ask(to, m, transport.Funcs(nil, func(a *message.Message, err error) {
		if err == nil {
			h.latency.learnSlack(a)
			h.latency.liveness.Add(to, time.Since(begin))
		}
	}), 0))
}

// handleEvent handles an event of the attempt of. It returns a final reply, or else the node that a redirect names, or NoNode. It
// ignores an event without an attempt: that attempt was abandoned, or belonged to an earlier use of this request.
func (r *request) handleEvent(ctx context.Context, of *attempt, got attemptEvent) (*message.Message, message.NodeID) {
	if of == nil {
		return nil, message.NoNode
	}
	to, h := of.to, r.h
	took := got.at.Sub(of.at)
	if !got.alive {
		r.ended++
		r.drop(of)
	}
	if of.lease != r.lease {
		return nil, message.NoNode // from a lease holder that the request has left
	}
	if got.alive {
		if !of.alive {
			h.latency.liveness.Add(to, took)
		}
		of.alive, r.alive = true, true
		delete(r.silent, to)
		r.traceMessage(&message.Message{Op: message.ALIVE, Source: to, Target: message.NoNode, Final: message.NoNode})
		return nil, message.NoNode
	}
	if got.err != nil {
		r.leased = r.leased && ctx.Err() != nil
		r.noteFailure(of, got.err)
		return nil, message.NoNode
	}
	r.took = took
	r.traceMessage(got.m)
	a, next := r.handleReply(ctx, of, got.m)
	switch {
	case a != nil && r.command != nil && !r.command.Accept(r.company, got.m.Term):
		r.sent = r.sent || r.m.Op.Logged()
		h.refresh(ctx)
		return nil, message.NoNode
	case a != nil:
		h.latency.reply.Add(to, took)
		if took < timing.SlowSync && h.latency.slack.Load() != 0 && r.m.Op.Logged() && a.Index != 0 && r.started == 1 { // the cluster is fast again
			h.latency.slack.Store(0)
		}
		if took < h.latency.liveness.Get(to).Mean() { // the round trip cannot have taken longer
			h.latency.liveness.Add(to, took)
		}
	case got.m.Status == message.NotLeader && !of.alive: // a redirect is sent immediately
		h.latency.liveness.Add(to, took)
	}
	return a, next
}

// noteFailure records the transport error that ended an attempt.
func (r *request) noteFailure(t *attempt, err error) {
	var link interface{ MaybeSent() bool }
	if !errors.As(err, &link) || link.MaybeSent() {
		r.sent = r.sent || r.m.Op.Logged()
	}
	r.lastErr = err
	if message.CodeOf(err) == message.Busy { // this client's own queue is full; the node is not at fault
		r.noteRefusal(message.Busy, err.Error())
		return
	}
	r.markSilent(t.to, err)
}

// markSilent records that a node gave no sign of life.
func (r *request) markSilent(n message.NodeID, err error) {
	if r.silent == nil {
		r.silent = map[message.NodeID]error{}
	}
	r.silent[n], r.lastErr = err, err
	r.h.leaders.Forget(r.company, n)
	r.traceNote("node %s: %v", n, err)
}

// handleReply classifies a reply. It returns the reply if it is final, the node to ask if it is a redirect, or neither to retry.
func (r *request) handleReply(ctx context.Context, of *attempt, a *message.Message) (*message.Message, message.NodeID) {
	delete(r.silent, of.to)
	if of.lease != nil {
		return r.handleHolderReply(*of.lease, a), message.NoNode
	}
	r.leased = a.Status == message.Leased
	switch a.Status {
	case message.Leased:
		if r.forwards {
			return a, message.NoNode
		}
		r.lastRefusal, r.lastErr, r.blockingLeases = a.Status, a.Err(), leases.DecodeList(a.Data)
		if r.only == message.NoNode {
			r.h.leaders.Learn(r.company, of.to, a.Term)
		}
		return nil, message.NoNode
	case message.NotLeader:
		if n, first, _ := r.attemptsTo(a.Final); n == 0 || !first.alive { // otherwise the leader has the request, and is only slow
			r.noteRefusal(a.Status, a.Text)
		}
		if r.only != message.NoNode { // that node finds the leader itself
			return nil, message.NoNode
		}
		if a.Final != message.NoNode && r.silent[a.Final] == nil {
			r.h.leaders.Learn(r.company, a.Final, a.Term)
			return nil, a.Final
		}
		return nil, message.NoNode
	case message.Retry:
		if (r.m.Op == message.READ || r.m.Op == message.GET || r.m.Op == message.SCAN) && len(a.Data) > 0 {
			r.noteRefusal(message.Timeout, "a transaction is committing the same data") // a normal wait, not a failure
			return r.resolveRead(ctx, a), message.NoNode
		}
		r.sent = true
		r.noteRefusal(a.Status, a.Text)
		r.noteLagging(a)
		return nil, message.NoNode
	case message.Fenced:
		if _, write, ok := accessedBytes(r.m); !ok || !write || r.m.Token != 0 {
			return a, message.NoNode
		}
		// The node executed the write under a lease of its own, which had expired. Nothing was changed.
		r.lastErr = a.Err()
		r.noteRefusal(a.Status, a.Text)
		return nil, message.NoNode
	case message.Busy, message.Unavailable, message.Unsupported, message.Stale:
		if a.Status == message.Unsupported && a.Final == message.NoNode && (r.company != 0 || r.only != message.NoNode) {
			return a, message.NoNode
		}
		// A refusal with a log index is final: a change planned for another directory never becomes valid, and no other owner
		// supports what the cluster's format lacks.
		if a.Index != 0 && (a.Status == message.Stale || a.Status == message.Unsupported) {
			return a, message.NoNode
		}
		r.lastErr = a.Err()
		r.noteRefusal(a.Status, a.Text)
		if base := r.h.unkeyed(); a.Status == message.Busy && r.m.Client == base.id {
			r.m.Low = min(base.seqs.Low(), r.m.Seq) // it may have been too far ahead of a request that has ended since
		}
		if a.Status == message.Stale {
			r.h.refresh(ctx)
		}
		return nil, message.NoNode
	}
	if !r.near && r.only == message.NoNode { // a nearby owner or a lease holder need not be the leader
		r.h.leaders.Learn(r.company, of.to, a.Term)
	}
	return a, message.NoNode
}

// latencies holds the client's estimates of the latency to each node.
type latencies struct {
	liveness rtt.Table    // from a request to the first sign of life: the network round trip
	reply    rtt.Table    // from a request to its reply: the round trip plus the leader's work
	slack    atomic.Int64 // the time.Duration by which the cluster has said that it is slow
	asked    atomic.Int64 // when RefreshSlack was last called, by coalesce.Now
}

// learnSlack takes the slack from the reply to a TEST.
func (l *latencies) learnSlack(a *message.Message) {
	l.slack.Store(int64(min(time.Duration(a.Index)*time.Millisecond, timing.MaxTimeout)))
}

// RefreshSlack is called before each command. After a pause, in which no request could reveal a change, it asks the home node.
func (c caller) RefreshSlack() {
	now := int64(coalesce.Now())
	if last := c.h.latency.asked.Swap(now); last == 0 || time.Duration(now-last) < time.Second {
		return
	}
	m, done := message.New(message.TEST), make(chan struct{})
	m.Final = c.Home()
	defer c.h.start(m.Final, m, func(a *message.Message, err error) {
		if err == nil {
			c.h.latency.learnSlack(a)
		}
		close(done)
	})()
	select {
	case <-done:
	case <-time.After(c.h.cfg.Attempt): // a client that is farther away has slack of its own
	}
}

// nodeTimeout returns how long a node may be silent before the client tries another.
func (h *Heap) nodeTimeout(n message.NodeID) time.Duration {
	return h.latency.liveness.Get(n).Timeout(h.cfg.Attempt, rtt.Max)
}
