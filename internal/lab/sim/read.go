package sim

import (
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// read models ReadIndex: a leader with a quorum supplies the commit index, and the owner reads once it has applied that far.
// Followers serve reads only with the class Near.
func (o *owner) read(q request) {
	w := o.g.w
	if !o.leading && !w.has(Near) && w.cfg.planted != staleRead {
		q.reply(o.notLeader(q.m))
		return
	}
	if w.cfg.planted == staleRead || w.cfg.planted == removedCounts && o.removed {
		q.reply(o.answer(q.m))
		return
	}
	o.later(1+w.rng.Int64N(4), func() {
		if o.removed || o.n.cutOff || !o.g.hasQuorum() || o.g.leader == nil || !o.g.leader.connected() {
			o.later(entryTimeout, func() { q.reply(q.m.Answer(message.Retry, "")) })
			return
		}
		length := o.g.length()
		o.later(1+w.rng.Int64N(4), func() {
			o.readers = append(o.readers, pendingRead{length, q})
			o.serveReads()
		})
	})
}

// serveReads answers the reads whose index has been applied.
func (o *owner) serveReads() {
	for _, r := range extract(&o.readers, func(r pendingRead) bool { return r.index <= o.applied }) {
		r.reply(o.answer(r.m))
	}
}

func (o *owner) answer(m *message.Message) *message.Message {
	var a *message.Message
	if o.dir != nil {
		a = o.dir.Read(m)
	} else {
		a = o.heap.Read(m)
		if a.Status == message.Leased {
			o.revokeBlocking(o.tokensAt(m, func(l leases.Lease) bool { return l.WriteBack }))
		}
	}
	a.Term = o.term
	return a
}
