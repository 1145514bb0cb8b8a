package sim

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

const (
	attemptTimeout    = 40      // before the next owner is tried
	backgroundTimeout = 700     // for requests that something else retries later
	noTimeout         = 1 << 40 // for requests that must succeed
)

// session is one instance of a client. It models what package client does between a caller and the companies.
type session struct {
	w       *world
	name    string
	id      message.ClientID
	lastSeq uint64
	open    []uint64           // sequence numbers that may still be retried
	leaders []message.NodeID   // the presumed leader, by company
	closed  bool               // it has crashed, so its pending calls never complete
	config  message.Registers  // the client's view of the registers' configuration
	run     *quorumRun         // its latest operation on a register
	writes  uint64             // numbers its operations on registers
	dir     *message.Directory // the client's view
	user    bool               // it belongs to a user, not to a node
	spans   span.Lists         // cached block lists of allocations that span companies
}

func (w *world) newSession(name string) *session {
	return &session{w: w, name: name, id: w.newClientID(), config: w.plan.Registers, dir: w.plan}
}

// begin returns a new sequence number, and the lowest one that may still be retried. A company may forget the replies below that.
func (s *session) begin() (seq, low uint64) {
	s.lastSeq++
	s.open = append(s.open, s.lastSeq)
	return s.lastSeq, slices.Min(s.open)
}

// finished records that a sequence number will not be retried.
func (s *session) finished(seq uint64) {
	s.open = slices.DeleteFunc(s.open, func(x uint64) bool { return x == seq })
}

// call is a request with all its attempts. It calls end at most once, either with the reply or, after a timeout, with nil. After
// a timeout, the argument sent reports whether the request may have taken effect.
//
// attempt sends the request and sets a timer. A final reply ends the call. A refusal, or the timer, leads to the next attempt.
type call struct {
	s        *session
	company  message.CompanyID
	m        *message.Message
	until    int64 // the deadline
	turn     int   // selects the next owner to try
	try      int   // the number of the current attempt; a timer or a refusal with another number is out of date
	sent     bool  // an attempt may have taken effect
	finished bool
	ended    []message.Txn // prepared transactions that a read met, and that had finished at their homes
	end      func(a *message.Message, sent bool)

	// These are for requests that go through a lease holder (leaseclient.go).
	x        *cell   // the cell, if a lease holder may serve the request
	via      *holder // the holder to ask before the company; nil once the call goes to the company
	mayCache bool    // the holder may cache the write
	foreign  bool    // the request has another session's sequence number, which this call must not retire
}

// do sends a request and retries until the timeout. A logged request, which is one that goes into the log, keeps its sequence
// number in all attempts, so that the company can deduplicate it.
func (s *session) do(
	company message.CompanyID,
	m *message.Message,
	timeout int64,
	end func(a *message.Message, sent bool),
) {
	s.newCall(company, m, timeout, end).attempt(s.leader(company))
}

// newCall creates the call for a request.
func (s *session) newCall(
	company message.CompanyID,
	m *message.Message,
	timeout int64,
	end func(a *message.Message, sent bool),
) *call {
	m.Company = company
	if m.Op.Logged() {
		m.Client = s.id
		m.Seq, m.Low = s.begin()
	}
	if s.user { // track the request for SIM13
		s.w.late.recordStart(m, s.w.now)
	}
	return &call{s: s, company: company, m: m, until: s.w.now + timeout, turn: s.w.rng.IntN(8), end: end}
}

// finish ends the call and retires its sequence number. Copies that arrive later are refused or get the stored reply.
func (c *call) finish(a *message.Message) {
	c.finished = true
	if !c.foreign {
		c.s.finished(c.m.Seq)
	}
	if a == nil {
		c.s.w.late.recordAbandoned(c.m, c.s.w.now)
	}
	c.end(a, c.sent || a != nil)
}

// target returns hint, the presumed leader, or if that is NoNode the owners in rotation.
func (c *call) target(hint message.NodeID) message.NodeID {
	if hint != message.NoNode {
		return hint
	}
	// The session's directory may not have a new company yet.
	owners := cmp.Or(c.s.dir.Company(c.company), c.s.w.directory().Company(c.company)).Owners
	c.turn++
	return owners[c.turn%len(owners)].Node
}

// attempt sends the request once more, to the node hint unless that is NoNode. It ends the call if the deadline has passed.
func (c *call) attempt(hint message.NodeID) {
	w := c.s.w
	if c.finished || c.s.closed {
		return
	}
	if w.now > c.until {
		c.finish(nil)
		return
	}

	// The planted bug newNumberOnRetry gives each retry a new sequence number.
	if w.cfg.planted == newNumberOnRetry && !c.foreign && c.try > 0 && c.m.Op.Logged() {
		n := *c.m
		c.s.lastSeq++
		n.Seq = c.s.lastSeq
		c.m = &n
	}

	c.try++
	if c.via != nil {
		c.askHolder()
		return
	}

	try := c.try
	to := c.target(hint)
	m := c.m
	w.trace(traceAttempt, uint64(w.now), uint64(to), uint64(m.Op), m.Seq, uint64(c.company))
	if w.cfg.Tell {
		w.say(w.subject(c.company, m), "%s sends to node %s: %s%s", c.s.name, to, describe(m), attemptSuffix(try))
	}

	reply := func(a *message.Message) {
		w.transmit(func() { c.onReply(to, try, a) })
	}
	duplicated := w.sendRequest(to, m, reply, func(n *node) {
		o := w.groups[c.company].ownerOn(n.id)
		if o == nil || !o.up() {
			reply(m.Answer(message.Stale, ""))
			return
		}
		o.handle(request{m, reply})
	})

	// The real network never duplicates a request, so in a real cluster a refusal proves that nothing was done. In the
	// simulation, one copy may be refused while the other is still in flight, so a duplicated request may always take effect.
	if duplicated {
		c.markSent()
	}

	// If nothing has come of this attempt in time, its outcome is unknown. Forget the leader, and try the next owner.
	backoff := int64(1 + min(try/3, 4))
	w.after(attemptTimeout*backoff, func() {
		if c.try == try && !c.finished {
			c.markSent()
			c.s.leaders[c.company] = message.NoNode
			c.s.refreshDirectory()
			c.attempt(message.NoNode)
		}
	})
}

// markSent records that the request may take effect. That matters only for a request that goes into the log.
func (c *call) markSent() {
	if c.m.Op.Logged() {
		c.sent = true
	}
}

// isFinal reports whether a reply ends the call. Any other reply leads to another attempt.
func (c *call) isFinal(a *message.Message) bool {
	switch a.Status {
	case message.Leased, message.Unavailable, message.NotLeader, message.Retry, message.Busy:
		return false
	case message.Stale:
		// Stale usually means that the node has no replica, so another node is tried. But if the reply to a SNAP has a log
		// index, it comes from the company itself, and means that the write freeze has expired.
		return c.m.Op == message.SNAP && a.Index != 0
	}
	return true
}

// onReply ends the call, or decides where and when to retry. It ignores the refusal of an earlier attempt, which says nothing about
// the current one.
func (c *call) onReply(from message.NodeID, try int, a *message.Message) {
	w := c.s.w
	if c.finished || c.s.closed {
		return
	}
	if c.isFinal(a) {
		c.accept(from, a)
		return
	}
	if try != c.try {
		return
	}
	if w.cfg.Tell {
		w.say(w.subject(c.company, c.m), "%s receives a reply to %s from node %s: %s", c.s.name, describe(c.m), from, a.Status)
	}

	switch a.Status {
	case message.NotLeader: // Final names the leader, if the owner knows it
		if leader := a.Final; leader != message.NoNode && leader != from {
			c.later(3, leader)
		} else {
			c.later(15, message.NoNode)
		}
	case message.Retry: // the outcome is unknown, unless the reply has data
		if len(a.Data) > 0 { // the read met prepared transactions
			c.resolveRead(from, a)
			return
		}
		c.via = nil // the next attempt bypasses the lease holder
		c.markSent()
		c.later(10, message.NoNode)
	case message.Leased: // a lease is in the way, and the leader is revoking it
		// This refusal is not stored, so a duplicate of the entry may still succeed later.
		c.markSent()
		c.later(10, from)
	case message.Unavailable: // the holder cannot serve it, or the node stalled
		c.via = nil
		c.attempt(message.NoNode)
	case message.Busy, message.Stale:
		// A token shows that the company is frozen for a snapshot. That refusal is not stored either, so a duplicate may succeed
		// later.
		if a.Token != 0 {
			c.markSent()
		}
		c.s.refreshDirectory()
		c.later(10, message.NoNode)
	}
}

// accept ends the call with a final reply.
func (c *call) accept(from message.NodeID, a *message.Message) {
	w := c.s.w
	if c.via == nil { // a lease holder need not be the leader
		c.s.leaders[c.company] = from
	}
	w.trace(traceReply, uint64(w.now), uint64(a.Status), uint64(a.Address), a.Value)
	if w.cfg.Tell {
		w.say(w.subject(c.company, c.m), "%s receives a reply to %s: %s", c.s.name, describe(c.m), describeReply(a))
	}
	c.finish(a)
}

// later makes the next attempt after a random delay of one to two times pause. It does nothing if the attempt's timer has
// started another attempt by then.
func (c *call) later(pause int64, hint message.NodeID) {
	try := c.try
	c.s.w.after(pause+c.s.w.rng.Int64N(pause+1), func() {
		if c.try == try {
			c.attempt(hint)
		}
	})
}

// refreshDirectory asks a random node for the directory, because owners may have moved.
func (s *session) refreshDirectory() {
	w := s.w
	if !w.dynamicMembership() {
		return
	}
	w.sendTo(w.anyNode(), func(n *node) {
		d := n.dir
		w.transmit(func() {
			if d.Epoch > s.dir.Epoch {
				s.dir = d
			}
		})
	})
}

// getKey returns the request that reads a key.
func getKey(key []byte) *message.Message {
	m := message.New(message.GET)
	m.Data = key
	return m
}

// withItems returns a CHANGE or a LOOK.
func withItems(op message.Op, items ...message.Item) *message.Message {
	m := message.New(op)
	for i := range items {
		m.Data = message.AppendItem(m.Data, &items[i])
	}
	return m
}

// gather returns the function that each of n concurrent steps calls when it ends. The last call tells end whether all succeeded.
func gather(n int, end func(all bool)) func(ok bool) {
	all := true
	return func(ok bool) {
		all = all && ok
		n--
		if n == 0 {
			end(all)
		}
	}
}
