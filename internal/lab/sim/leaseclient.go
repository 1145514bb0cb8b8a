package sim

import "dmalloc/message"

// useLease has a node take a lease on a cell, release its leases, or sync the cell. After a lease request, the client's next
// operations use that cell.
func (c *client) useLease() {
	w := c.w
	x := w.shared[w.rng.IntN(len(w.shared))]
	id := message.NodeID(w.rng.IntN(len(w.nodes)))
	if x.leaseNode != message.NoNode && !w.oneIn(4) { // usually the node that was last asked to lease the cell
		id = x.leaseNode
	}

	// The client does not wait for the result. It only stays busy for a moment.
	end := c.begin(nil)
	w.after(20+w.rng.Int64N(40), end)
	release := w.oneIn(12)
	sync := !release && w.oneIn(8)
	if release || sync {
		w.sendTo(id, func(n *node) {
			switch {
			case n.holder == nil:
			case release:
				n.holder.releaseAll()
			default:
				n.holder.sync(x)
			}
		})
		return
	}

	exclusive := w.oneIn(2)
	writeBack := exclusive && w.has(Back) && !w.oneIn(4)
	all := w.oneIn(6) // lease the rest of the block instead of one page
	length := uint64(200 + w.rng.Int64N(3000))
	w.say(x.name, "%s has node %s request a lease (exclusive: %t, write-back: %t) for %d ms", c.name, id, exclusive, writeBack, length)
	x.leaseNode = id
	c.focus = 6 // the number of its next operations that use the cell
	c.leased = x
	w.sendTo(id, func(n *node) {
		if !w.faultFree { // no new leases once the faults are over
			n.requestLease(x, exclusive, writeBack, all, length)
		}
	})
}

// doViaHolder is like do for a cell, but usually asks the cell's presumed lease holder first.
func (s *session) doViaHolder(
	x *cell,
	company message.CompanyID,
	m *message.Message,
	timeout int64,
	end func(*message.Message, bool),
) {
	w := s.w
	c := s.newCall(company, m, timeout, end)
	if w.has(Leases) && x.leaseNode != message.NoNode && !w.oneIn(9) {
		id := x.leaseNode
		if w.oneIn(8) { // sometimes the client presumes wrongly
			id = message.NodeID(w.rng.IntN(len(w.nodes)))
		}
		c.x = x
		c.via = w.nodes[id].holder // nil if the node has no holder, and then the call goes to the company
		c.mayCache = m.Op == message.WRITE && w.has(Back) && !w.oneIn(4)
	}
	c.attempt(s.leader(company))
}

// forward sends another client's request under that client's ID and sequence number. A holder does that for a write-through.
func (s *session) forward(
	company message.CompanyID,
	m *message.Message,
	timeout int64,
	end func(*message.Message, bool),
) {
	c := &call{
		s:       s,
		company: company,
		m:       m,
		until:   s.w.now + timeout,
		turn:    s.w.rng.IntN(8), // start at a random owner
		foreign: true,            // the sequence number is not this session's to retire
		end:     end,
	}
	c.attempt(s.leader(company))
}

// askHolder makes an attempt at a lease holder. A write that the holder may have cached is retried only there, because elsewhere it
// could be applied a second time.
func (c *call) askHolder() {
	w, h := c.s.w, c.via
	to := h.n.id
	x := c.x
	m := c.m
	try := c.try // the number of this attempt
	writeBack := c.mayCache

	w.say(x.name, "%s sends to lease holder %s: %s%s", c.s.name, to, describe(m), attemptSuffix(try))
	reply := func(a *message.Message) { w.transmit(func() { c.onReply(to, try, a) }) }
	w.sendTo(to, func(n *node) {
		if n.holder == h { // the process has not restarted since
			h.handle(x, m, writeBack, reply)
		}
	})

	c.markSent() // from now on, the request may take effect
	w.after(attemptTimeout, func() {
		if c.try != try || c.finished { // a reply has come, so this timer is out of date
			return
		}
		if !writeBack {
			c.via = nil // the next attempt goes to the company
		}
		c.attempt(message.NoNode)
	})
}

// leader returns the presumed leader of a company.
func (s *session) leader(id message.CompanyID) message.NodeID {
	for len(s.leaders) <= int(id) {
		s.leaders = append(s.leaders, message.NoNode)
	}
	return s.leaders[id]
}
