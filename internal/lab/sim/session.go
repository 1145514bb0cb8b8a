package sim

import (
	"slices"

	"dmalloc/internal/core/span"
	"dmalloc/message"
)

const (
	attemptTimeout    = 40      // until the next owner is asked
	backgroundTimeout = 700     // for what is tried again by somebody else
	noTimeout         = 1 << 40 // for what has to be done
)

// session is one instance of a client: what package client does between a caller and the companies.
type session struct {
	w       *world
	name    string
	id      message.ClientID
	lastSeq uint64
	open    []uint64 // numbers that may still be asked again
	leaders []message.NodeID
	closed  bool
	config  message.Registers // of the registers, as the client knows it
	runs    []*quorumRun
	writes  uint64
	dir     *message.Directory // as it knows it
	user    bool               // it is a user's, and not a node's
	spans   span.Lists         // of allocations over several companies, as it remembers them
}

func (w *world) newSession(name string) *session {
	s := &session{w: w, name: name, id: w.newClientID(), leaders: make([]message.NodeID, len(w.plan.Companies)),
		config: w.plan.Registers, dir: w.plan}
	for i := range s.leaders {
		s.leaders[i] = message.NoNode
	}
	return s
}

// close is the client's death: nobody hears of what it asked.
func (s *session) close() {
	s.closed = true
	s.runs = nil
}

// begin gives a request its number; low is the least that may still be asked again.
func (s *session) begin() (seq, low uint64) {
	s.lastSeq++
	s.open = append(s.open, s.lastSeq)
	return s.lastSeq, slices.Min(s.open)
}

// finished ends a number.
func (s *session) finished(seq uint64) {
	s.open = slices.DeleteFunc(s.open, func(x uint64) bool { return x == seq })
}

// call is a request on its way through all its attempts. It ends once: with an answer, or with none when
// the client gave up; sent says whether it may have happened then.
type call struct {
	s        *session
	company  message.CompanyID
	m        *message.Message
	until    int64
	turn     int
	try      int
	sent     bool
	finished bool
	ended    []message.Txn // transactions that were in the way of a reading, and were over at their homes
	foreign  bool          // its number is of another session
	x        *cell         // that it is about, where a holder may help
	via      *holder       // who is asked before the company
	mayCache bool          // the holder may absorb it
	end      func(a *message.Message, sent bool)
}

// do has a message done, or gives it up after a time. A logged one keeps its number through all attempts.
func (s *session) do(company message.CompanyID, m *message.Message, timeout int64, end func(a *message.Message, sent bool)) *call {
	c := s.newCall(company, m, timeout, end)
	c.attempt(s.leader(company))
	return c
}

// prepare makes the call of a message.
func (s *session) newCall(company message.CompanyID, m *message.Message, timeout int64, end func(a *message.Message, sent bool)) *call {
	m.Company = company
	if m.Op.Logged() {
		m.Client = s.id
		m.Seq, m.Low = s.begin()
	}
	if s.user {
		s.w.late.begins(m, s.w.now)
	}
	return &call{s: s, company: company, m: m, until: s.w.now + timeout, turn: s.w.rng.IntN(8), end: end}
}

// finish ends the call. The client is done with the number; what still comes of it is refused or answered
// from memory.
func (c *call) finish(a *message.Message) {
	if c.finished || c.s.closed {
		return
	}
	c.finished = true
	if !c.foreign {
		c.s.finished(c.m.Seq)
	}
	if a == nil {
		c.s.w.late.givenUp(c.m, c.s.w.now)
	}
	c.end(a, c.sent || a != nil)
}

// target is the believed leader, or else the owners in turn.
func (c *call) target(hint message.NodeID) message.NodeID {
	if hint != message.NoNode {
		return hint
	}
	known := c.s.dir.Company(c.company)
	if known == nil {
		known = c.s.w.directory().Company(c.company)
	}
	owners := known.Owners
	c.turn++
	return owners[c.turn%len(owners)].Node
}

func (c *call) attempt(hint message.NodeID) {
	w := c.s.w
	if c.finished || c.s.closed {
		return
	}
	if w.now > c.until {
		c.finish(nil)
		return
	}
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
	try, to, m := c.try, c.target(hint), c.m
	w.trace(3, uint64(w.now), uint64(to), uint64(m.Op), m.Seq, uint64(c.company))
	if w.cfg.Tell {
		w.say(w.subject(c.company, m), "%s sends to node %s: %s%s", c.s.name, to, describe(m), attemptSuffix(try))
	}
	reply := func(a *message.Message) {
		w.transmit(func() { c.onReply(to, try, a) })
	}
	twice := w.sendRequest(to, m, reply, func(n *node) {
		o := w.groups[c.company].ownerOn(n.id)
		if o == nil || !o.up() {
			reply(m.Answer(message.Stale, ""))
			return
		}
		o.handle(request{m, reply})
	})
	// The network of real nodes brings nothing twice, so there a refusal says that nothing was done. Here the
	// other copy may still be on its way.
	c.sent = c.sent || twice && m.Op.Logged()
	w.after(attemptTimeout*int64(1+min(try/3, 4)), func() {
		if c.try == try && !c.finished {
			c.sent = c.sent || m.Op.Logged()
			c.s.leaders[c.company] = message.NoNode
			c.s.refreshDirectory()
			c.attempt(message.NoNode)
		}
	})
}

// hear judges an answer: it ends the call, or says where or when to go on. A refusal of an earlier attempt
// says nothing of the one that is under way.
func (c *call) onReply(from message.NodeID, try int, a *message.Message) {
	w := c.s.w
	if c.finished || c.s.closed {
		return
	}
	elsewhere := a.Status == message.Leased || a.Status == message.Unavailable || a.Status == message.NotLeader || a.Status == message.Retry || a.Status == message.Busy || a.Status == message.Stale
	if c.m.Op == message.SNAP && a.Status == message.Stale && a.Index != 0 { // the company says it
		elsewhere = false
	}
	if elsewhere && try != c.try {
		return
	}
	if elsewhere && w.cfg.Tell {
		w.say(w.subject(c.company, c.m), "%s receives a reply to %s from node %s: %s", c.s.name, describe(c.m), from, a.Status)
	}
	if !elsewhere {
		c.accept(from, a)
		return
	}
	switch a.Status {
	case message.NotLeader:
		if a.Final != message.NoNode && a.Final != from {
			c.later(3, a.Final)
		} else {
			c.later(15, message.NoNode)
		}
	case message.Retry:
		if len(a.Data) > 0 {
			c.resolveRead(from, a)
			return
		}
		c.via = nil
		c.sent = c.sent || c.m.Op.Logged()
		c.later(10, message.NoNode)
	case message.Leased:
		// It is not kept as an answer, so a second copy of the entry may still find a better moment.
		c.sent = c.sent || c.m.Op.Logged()
		c.later(10, from)
	case message.Unavailable: // the holder cannot help
		c.via = nil
		c.attempt(message.NoNode)
	case message.Busy, message.Stale:
		// A company that is held for a snapshot does not keep that as an answer, either.
		c.sent = c.sent || a.Token != 0 && c.m.Op.Logged()
		c.s.refreshDirectory()
		c.later(10, message.NoNode)
	}
}

// hears ends the call.
func (c *call) accept(from message.NodeID, a *message.Message) {
	w := c.s.w
	if c.via == nil {
		c.s.leaders[c.company] = from
	}
	w.trace(4, uint64(w.now), uint64(a.Status), uint64(a.Address), a.Value)
	if w.cfg.Tell {
		w.say(w.subject(c.company, c.m), "%s receives a reply to %s: %s", c.s.name, describe(c.m), describeReply(a))
	}
	c.finish(a)
}

// later makes the next attempt after a pause.
func (c *call) later(pause int64, hint message.NodeID) {
	try := c.try
	c.s.w.after(pause+c.s.w.rng.Int64N(pause+1), func() {
		if c.try == try {
			c.attempt(hint)
		}
	})
}

// ask asks any node for the directory: owners may have moved.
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
