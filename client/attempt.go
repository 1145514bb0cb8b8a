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
type arrival struct {
	tag   uint64
	at    time.Time
	alive bool
	m     *message.Message
	err   error
}

// arrivals are a request's Sink, and all of it that others than its own goroutine touch.
type arrivals chan arrival

func (c arrivals) Alive(tag uint64) { c.post(arrival{tag: tag, at: coalesce.Time(), alive: true}) }

func (c arrivals) Done(tag uint64, m *message.Message, err error) {
	c.post(arrival{tag: tag, at: coalesce.Time(), m: m, err: err})
}

// post never blocks: what finds no room is as good as lost, and asked for again.
func (c arrivals) post(a arrival) {
	select {
	case c <- a:
	default:
	}
}

const (
	mostAttempts = 4           // copies under way to one node; the oldest is given up for a newer one
	mostArrivals = 8           // that wait to be looked at
	repeatMost   = time.Second // between two copies to a node that gives no answer
)

// send puts a copy of the request under way to a node.
func (r *request) send(to message.NodeID, callback bool) *attempt {
	h, m := r.h, r.m
	t := &r.first
	if r.made > 0 {
		t = new(attempt)
	}
	t.to, t.at, t.lease = to, r.begin, r.lease
	if !r.fresh {
		t.at = time.Now()
	}
	r.fresh = false
	r.made++
	r.tag++
	t.tag = r.tag
	// The message is sent as it lies, and then is again as it was: the carrier keeps nothing of it.
	flags, source, target, final, first := m.Flags, m.Source, m.Target, m.Final, m.Attempt
	m.Target, m.Attempt = to, r.attempt()
	if m.Op != message.LEASE && m.Final == message.NoNode { // else it is whom the message is of: the holder of a lease, or of a run
		m.Final = to
	}
	// One that was heard a moment ago, and usually answers soon, need not prove that it lives.
	if callback || t.at.Sub(h.cfg.Carrier.Heard(to)) > 50*time.Millisecond || h.pace.answer.Get(to).Mean() > h.cfg.Attempt/2 {
		m.Flags |= message.NeedCallback
		t.callback, r.called = true, true
	}
	r.event(m)
	if n, oldest, _ := r.copies(to); n == mostAttempts {
		r.forget(oldest)
	}
	r.under = append(r.under, t)
	t.id = h.cfg.Carrier.Ask(to, m, r.arrivals, t.tag)
	if m.Op == message.FULFIL && r.made == 1 {
		h.after.told(m.Txn, 1)
	}
	m.Flags, m.Source, m.Target, m.Final, m.Attempt = flags, source, target, final, first
	return t
}

// sender is the attempt of which something came; nil where none is under way with its tag.
func (r *request) sender(got arrival) *attempt {
	for _, t := range r.under {
		if t.tag == got.tag {
			return t
		}
	}
	return nil
}

// forget gives up an attempt, of which nothing is known any more.
func (r *request) forget(t *attempt) {
	r.sent = r.sent || r.m.Op.Logged()
	r.h.cfg.Carrier.Forget(t.id)
	r.drop(t)
}

// drop takes an attempt off those under way.
func (r *request) drop(t *attempt) {
	if i := slices.Index(r.under, t); i >= 0 {
		r.under = slices.Delete(r.under, i, i+1)
	}
}

// early says that a node has a copy already, and that it is too soon for another: the pause between copies doubles.
func (r *request) early(to message.NodeID) bool {
	n, _, last := r.copies(to)
	return n > 0 && time.Since(last.at) < min(r.h.patience(to)<<n, repeatMost)
}

// ask makes one attempt at one node, and waits for its answer for as long as the node lives. It returns the
// answer if that ends the request, be it from this node or from one asked before; otherwise the node that the
// answer names, or NoNode.
func (r *request) ask(ctx context.Context, to message.NodeID) (*message.Message, message.NodeID) {
	if r.early(to) || !r.wanted(ctx) {
		return nil, message.NoNode
	}
	h := r.h
	t := r.send(to, false)
	start, wait := t.at, h.patience(to)
	timer := r.alarm(wait / 2)
	for half := true; ; {
		select {
		case got := <-r.arrivals:
			of := r.sender(got)
			a, next := r.take(ctx, of, got)
			switch {
			case a != nil:
				return a, message.NoNode
			case of == nil:
			case of.to == to && got.alive:
				half, wait = false, h.patience(to)+3*h.cfg.Attempt
				timer = r.alarm(wait)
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
				timer = r.alarm(wait - wait/2)
			case heard.After(start) && time.Since(heard) < wait:
				r.alive, r.declined, r.blocked = true, obstacle{}, obstacle{} // only a leader keeps a request this long
				if r.lost(t, wait) && r.wanted(ctx) {
					t = r.send(to, true)
				}
				start = heard
				wait = min(2*wait, max(repeatMost, h.patience(to)))
				timer = r.alarm(wait)
			default:
				r.sent, r.leased = r.sent || r.m.Op.Logged(), false
				r.silence(to, rpc.ErrSilent)
				return nil, message.NoNode
			}
		case <-ctx.Done(): // it was the caller's time that ended, not the node's life
			a := r.arrived(ctx)
			r.sent = r.sent || r.m.Op.Logged() && r.open()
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
func (r *request) arrived(ctx context.Context) *message.Message {
	for {
		select {
		case got := <-r.arrivals:
			if a, _ := r.take(ctx, r.sender(got), got); a != nil {
				return a
			}
		default:
			return nil
		}
	}
}

// lost says that an attempt, or its answer, has probably been lost on the way to or from a node that lives.
func (r *request) lost(t *attempt, waited time.Duration) bool {
	if waited >= repeatMost {
		return true
	}
	return !t.alive && time.Since(t.at) >= r.h.pace.answer.Get(t.to).Timeout(r.h.patience(t.to), rtt.Max)
}

// probe asks a node for a sign of life alone, for the request did not ask for one and may take long. Heard tells
// that it came; when it came tells how long the way is.
func (r *request) probe(to message.NodeID) {
	m := message.New(message.TEST)
	m.Target, m.Final = to, to
	r.event(m)
	begin, sign := time.Now(), &r.h.pace.sign
	r.probes = append(r.probes, r.h.cfg.Carrier.Ask(to, m, transport.Funcs(nil, func(_ *message.Message, err error) {
		if err == nil {
			sign.Add(to, time.Since(begin))
		}
	}), 0))
}

// take looks at what came of an attempt. It returns an answer that ends the request; otherwise the node that it names,
// or NoNode. What comes of none, because that was given up or was another request's, says nothing.
func (r *request) take(ctx context.Context, of *attempt, got arrival) (*message.Message, message.NodeID) {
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
			h.pace.sign.Add(to, took)
		}
		of.alive, r.alive = true, true
		delete(r.silent, to)
		r.event(&message.Message{Op: message.ALIVE, Source: to, Target: message.NoNode, Final: message.NoNode})
		return nil, message.NoNode
	}
	if got.err != nil {
		r.leased = r.leased && ctx.Err() != nil
		r.failed(of, got.err)
		return nil, message.NoNode
	}
	r.took = took
	r.event(got.m)
	a, next := r.judge(ctx, of, got.m)
	switch {
	case a != nil:
		h.pace.answer.Add(to, took)
		if took < h.pace.sign.Get(to).Mean() { // the way cannot have taken longer
			h.pace.sign.Add(to, took)
		}
	case got.m.Status == message.NotLeader && !of.alive: // said at once
		h.pace.sign.Add(to, took)
	}
	return a, next
}

// failed notes why there is no answer.
func (r *request) failed(t *attempt, err error) {
	var link interface{ MaybeSent() bool }
	if !errors.As(err, &link) || link.MaybeSent() {
		r.sent = r.sent || r.m.Op.Logged()
	}
	r.last = err
	if message.CodeOf(err) == message.Busy { // our own side is full: it says nothing of the node
		r.decline(message.Busy, err.Error())
		return
	}
	r.silence(t.to, err)
}

// silence notes that a node gave no sign of life.
func (r *request) silence(n message.NodeID, err error) {
	if r.silent == nil {
		r.silent = map[message.NodeID]error{}
	}
	r.silent[n], r.last = err, err
	r.h.leaders.Forget(r.company, n)
	r.note("node %s: %v", n, err)
}

// judge says what an answer means: it ends the request, or names the node to ask, or neither.
func (r *request) judge(ctx context.Context, of *attempt, a *message.Message) (*message.Message, message.NodeID) {
	delete(r.silent, of.to)
	if of.lease != nil {
		return r.judgeHolder(*of.lease, a), message.NoNode
	}
	r.leased = a.Status == message.Leased
	switch a.Status {
	case message.Leased:
		if r.forwards {
			return a, message.NoNode
		}
		r.refused, r.last, r.standing = a.Status, a.Err(), leases.DecodeList(a.Data)
		if r.only == message.NoNode {
			r.h.leaders.Learn(r.company, of.to, a.Term)
		}
		return nil, message.NoNode
	case message.NotLeader:
		r.decline(a.Status, a.Text)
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
			r.decline(message.Timeout, "a transaction is committing the same data") // a normal wait, not a failure
			return r.certain(ctx, a), message.NoNode
		}
		r.sent = true
		r.decline(a.Status, a.Text)
		r.lacking(a)
		return nil, message.NoNode
	case message.Fenced:
		if _, write, ok := touched(r.m); !ok || !write || r.m.Token != 0 {
			return a, message.NoNode
		}
		// Who was asked has done it under a lease of its own, which was over. Nothing was done.
		r.last = a.Err()
		r.decline(a.Status, a.Text)
		return nil, message.NoNode
	case message.Busy, message.Unavailable, message.Unsupported, message.Stale:
		if a.Status == message.Unsupported && a.Final == message.NoNode && (r.company != 0 || r.only != message.NoNode) {
			return a, message.NoNode
		}
		// The log's word: what was planned for another directory never fits, and no owner knows what the cluster does not keep.
		if a.Index != 0 && (a.Status == message.Stale || a.Status == message.Unsupported) {
			return a, message.NoNode
		}
		r.last = a.Err()
		r.decline(a.Status, a.Text)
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
type pace struct {
	sign   rtt.Table // from a request to the first sign of life: the way there and back
	answer rtt.Table // from a request of a company to its answer: that, and what the leader does for it
}

// patience is how long a node may give no sign of life.
func (h *Heap) patience(n message.NodeID) time.Duration {
	return h.pace.sign.Get(n).Timeout(h.cfg.Attempt, rtt.Max)
}
