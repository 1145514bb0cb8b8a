package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/rtt"
	"dmalloc/client/leases"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// attempt is one copy of a request, on its way to a node. It stays under way when the request turns to another
// node: an answer that comes late counts as any other, for the request has the same number in all its copies.
//
//	sent ──▶ half of the patience without a sign: is the node there? (TEST)
//	     ──▶ a sign of life: it works on it, so wait on; repeat what has probably been lost
//	     ──▶ patience over without a sign: on to the next node, and listen to this one, too
type attempt struct {
	to       message.NodeID
	at       time.Time
	callback bool         // asked to say at once that it lives
	alive    bool         // and did
	lease    *leases.Held // it asks the holder of this lease, who need not lead
	tag, id  uint64
}

// arrival is what came of the attempt with a tag: a sign of life, or its end.
type attemptEvent struct {
	tag   uint64
	at    time.Time
	alive bool
	m     *message.Message
	err   error
}

// arrivals are a request's Sink, and all of it that others than its own goroutine touch.
type eventQueue chan attemptEvent

func (c eventQueue) Alive(tag uint64) {
	c.post(attemptEvent{tag: tag, at: coalesce.Time(), alive: true})
}

func (c eventQueue) Done(tag uint64, m *message.Message, err error) {
	c.post(attemptEvent{tag: tag, at: coalesce.Time(), m: m, err: err})
}

// post never blocks: what finds no room is as good as lost, and asked for again.
func (c eventQueue) post(a attemptEvent) {
	select {
	case c <- a:
	default:
	}
}

const (
	maxAttemptsPerNode    = 4           // copies under way to one node; the oldest is given up for a newer one
	maxQueuedEvents       = 8           // that wait to be looked at
	maxRetransmitInterval = time.Second // between two copies to a node that gives no answer
)

// send puts a copy of the request under way to a node.
func (r *request) send(to message.NodeID, callback bool) *attempt {
	h, m := r.h, r.m
	t := &r.first
	if r.started > 0 {
		t = new(attempt)
	}
	t.to, t.at, t.lease = to, r.begin, r.lease
	if !r.fresh {
		t.at = time.Now()
	}
	r.fresh = false
	r.started++
	r.tag++
	t.tag = r.tag
	// The message is sent as it lies, and then is again as it was: the carrier keeps nothing of it.
	flags, source, target, final, first := m.Flags, m.Source, m.Target, m.Final, m.Attempt
	m.Target, m.Attempt = to, r.attempt()
	if m.Op != message.LEASE && m.Final == message.NoNode { // else it is whom the message is of: the holder of a lease, or of a run
		m.Final = to
	}
	// One that was heard a moment ago, and usually answers soon, need not prove that it lives.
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
	if m.Op == message.FULFIL && r.started == 1 {
		h.background.markSent(m.Txn, 1)
	}
	m.Flags, m.Source, m.Target, m.Final, m.Attempt = flags, source, target, final, first
	return t
}

// sender is the attempt of which something came; nil where none is under way with its tag.
func (r *request) attemptOf(got attemptEvent) *attempt {
	for _, t := range r.inFlight {
		if t.tag == got.tag {
			return t
		}
	}
	return nil
}

// forget gives up an attempt, of which nothing is known any more.
func (r *request) abandon(t *attempt) {
	r.sent = r.sent || r.m.Op.Logged()
	r.h.cfg.Carrier.Forget(t.id)
	r.drop(t)
}

// drop takes an attempt off those under way.
func (r *request) drop(t *attempt) {
	if i := slices.Index(r.inFlight, t); i >= 0 {
		r.inFlight = slices.Delete(r.inFlight, i, i+1)
	}
}

// early says that a node has a copy already, and that it is too soon for another: the pause between copies doubles.
func (r *request) tooSoonToResend(to message.NodeID) bool {
	n, _, last := r.attemptsTo(to)
	return n > 0 && time.Since(last.at) < min(r.h.nodeTimeout(to)<<n, maxRetransmitInterval)
}

// ask makes one attempt at one node, and waits for its answer for as long as the node lives. It returns the
// answer if that ends the request, be it from this node or from one asked before; otherwise the node that the
// answer names, or NoNode.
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
			switch {
			case half:
				half = false
				if !heard.After(start) && !t.callback {
					r.probe(to)
				}
				timer = r.resetTimer(wait - wait/2)
			case heard.After(start) && time.Since(heard) < wait:
				r.alive, r.declined, r.blocked = true, refusalReason{}, refusalReason{} // only a leader keeps a request this long
				if r.probablyLost(t, wait) && r.wanted(ctx) {
					t = r.send(to, true)
				}
				start = heard
				wait = min(2*wait, max(maxRetransmitInterval, h.nodeTimeout(to)))
				timer = r.resetTimer(wait)
			default:
				r.sent, r.leased = r.sent || r.m.Op.Logged(), false
				r.markSilent(to, rpc.ErrSilent)
				return nil, message.NoNode
			}
		case <-ctx.Done(): // it was the caller's time that ended, not the node's life
			a := r.drainEvents(ctx)
			r.sent = r.sent || r.m.Op.Logged() && r.hasInFlight()
			return a, message.NoNode
		}
	}
}

// wanted reports whether the caller still waits for the request. Asking costs an HTTP request a system call, which a read from a
// company can save: it does no harm when it is late.
func (r *request) wanted(ctx context.Context) bool {
	if spec := r.m.Op.Spec(); spec.Target == message.ToCompany && !spec.Logged {
		return ctx.Err() == nil
	}
	return stall.Waited(ctx)
}

// arrived takes in what has come already. It returns the answer that ends the request, if there is one.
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

// lost says that an attempt, or its answer, has probably been lost on the way to or from a node that lives.
func (r *request) probablyLost(t *attempt, waited time.Duration) bool {
	if waited >= maxRetransmitInterval {
		return true
	}
	return !t.alive && time.Since(t.at) >= r.h.latency.reply.Get(t.to).Timeout(r.h.nodeTimeout(t.to), rtt.Max)
}

// probe asks a node for a sign of life alone, for the request did not ask for one and may take long. Heard tells
// that it came; when it came tells how long the way is.
func (r *request) probe(to message.NodeID) {
	m := message.New(message.TEST)
	m.Target, m.Final = to, to
	r.traceMessage(m)
	begin, liveness := time.Now(), &r.h.latency.liveness
	r.probes = append(r.probes, r.h.cfg.Carrier.Ask(to, m, transport.Funcs(nil, func(_ *message.Message, err error) {
		if err == nil {
			liveness.Add(to, time.Since(begin))
		}
	}), 0))
}

// take looks at what came of an attempt. It returns an answer that ends the request; otherwise the node that it names,
// or NoNode. What comes of none, because that was given up or was another request's, says nothing.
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
		return nil, message.NoNode // a holder's, from which the request has turned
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
	case a != nil:
		h.latency.reply.Add(to, took)
		if took < h.latency.liveness.Get(to).Mean() { // the way cannot have taken longer
			h.latency.liveness.Add(to, took)
		}
	case got.m.Status == message.NotLeader && !of.alive: // said at once
		h.latency.liveness.Add(to, took)
	}
	return a, next
}

// failed notes why there is no answer.
func (r *request) noteFailure(t *attempt, err error) {
	var link interface{ MaybeSent() bool }
	if !errors.As(err, &link) || link.MaybeSent() {
		r.sent = r.sent || r.m.Op.Logged()
	}
	r.lastErr = err
	if message.CodeOf(err) == message.Busy { // our own side is full: it says nothing of the node
		r.noteRefusal(message.Busy, err.Error())
		return
	}
	r.markSilent(t.to, err)
}

// silence notes that a node gave no sign of life.
func (r *request) markSilent(n message.NodeID, err error) {
	if r.silent == nil {
		r.silent = map[message.NodeID]error{}
	}
	r.silent[n], r.lastErr = err, err
	r.h.leaders.Forget(r.company, n)
	r.traceNote("node %s: %v", n, err)
}

// judge says what an answer means: it ends the request, or names the node to ask, or neither.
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
		r.noteRefusal(a.Status, a.Text)
		if r.only != message.NoNode { // it will find the leader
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
		// Who was asked has done it under a lease of its own, which was over. Nothing was done.
		r.lastErr = a.Err()
		r.noteRefusal(a.Status, a.Text)
		return nil, message.NoNode
	case message.Busy, message.Unavailable, message.Unsupported, message.Stale:
		if a.Status == message.Unsupported && a.Final == message.NoNode && (r.company != 0 || r.only != message.NoNode) {
			return a, message.NoNode
		}
		// The log's word: what was planned for another directory never fits, and no owner knows what the cluster does not keep.
		if a.Index != 0 && (a.Status == message.Stale || a.Status == message.Unsupported) {
			return a, message.NoNode
		}
		r.lastErr = a.Err()
		r.noteRefusal(a.Status, a.Text)
		if a.Status == message.Stale {
			r.h.refresh(ctx)
		}
		return nil, message.NoNode
	}
	if !r.near && r.only == message.NoNode { // an owner that reads need not lead, nor does a holder
		r.h.leaders.Learn(r.company, of.to, a.Term)
	}
	return a, message.NoNode
}

// pace is what a client has learned of the ways to the nodes.
type latencies struct {
	liveness rtt.Table // from a request to the first sign of life: the way there and back
	reply    rtt.Table // from a request of a company to its answer: that, and what the leader does for it
}

// patience is how long a node may give no sign of life.
func (h *Heap) nodeTimeout(n message.NodeID) time.Duration {
	return h.latency.liveness.Get(n).Timeout(h.cfg.Attempt, rtt.Max)
}
