package sim

import (
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// read models Raft's ReadIndex protocol: a leader with a quorum supplies the commit index, and the owner reads once it has
// applied that far. Followers serve reads only if the fault class Near is active.
func (o *owner) read(q request) {
	w := o.g.w
	if !o.leading && !w.has(Near) && w.cfg.planted != staleRead {
		q.reply(o.notLeader(q.m))
		return
	}

	// Two planted bugs answer from the local state at once.
	skipsReadIndex := w.cfg.planted == staleRead || (w.cfg.planted == removedCounts && o.removed)
	if skipsReadIndex {
		q.reply(o.answer(q.m))
		return
	}

	// The two delays model the request to the leader and its reply. Without a leader, the read times out.
	o.later(1+w.rng.Int64N(4), func() {
		if !o.reachesLeader() {
			o.later(entryTimeout, func() { q.reply(q.m.Answer(message.Retry, "")) })
			return
		}
		length := o.g.length() // the commit index
		o.later(1+w.rng.Int64N(4), func() {
			o.readers = append(o.readers, pendingRead{length, q})
			o.serveReads()
		})
	})
}

// reachesLeader reports whether the owner can get the commit index from a leader that has a quorum.
func (o *owner) reachesLeader() bool {
	if o.removed || o.n.cutOff {
		return false
	}
	g := o.g
	return g.hasQuorum() && g.leader != nil && g.leader.connected()
}

// serveReads answers the reads whose index has been applied.
func (o *owner) serveReads() {
	ready := func(r pendingRead) bool { return r.index <= o.applied }
	for _, r := range extract(&o.readers, ready) {
		r.reply(o.answer(r.m))
	}
}

// answer reads from the owner's current state. If write-back leases block the read, it revokes them.
func (o *owner) answer(m *message.Message) *message.Message {
	var a *message.Message
	if o.dir != nil { // this is a replica of the directory
		a = o.dir.Read(m)
	} else {
		a = o.heap.Read(m)
		if a.Status == message.Leased {
			blocking := o.tokensAt(m, func(l leases.Lease) bool { return l.WriteBack })
			o.revokeBlocking(blocking)
		}
	}
	a.Term = o.term
	return a
}
