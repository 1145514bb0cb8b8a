package sim

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	minStall  = 30 // a process notices a stall that is longer than this
	lateSlack = 60 // allows for the latency to the log, and for an unnoticed stall
)

// requestTimes holds when a user's request began and when the user abandoned it; gaveUp is 0 until then.
type requestTimes struct{ began, gaveUp int64 }

// lateTracker tracks abandoned requests, to check that none is applied after newer ones (SIM13). It is nil if a request can be late
// without a stalled process: with long message delays, entries from deposed leaders, or requests through lease holders. The same
// applies to duplicated entries combined with snapshots, because the first copy may be refused during a freeze and the second
// accepted.
type lateTracker map[requestID]*requestTimes

func newLateTracker(f Faults) lateTracker {
	mayDelay := f&(Tail|Deposed|Leases) != 0
	mayAcceptDuplicate := f&Snaps != 0 && f&Proposals != 0
	if mayDelay || mayAcceptDuplicate {
		return nil
	}
	return lateTracker{}
}

// recordStart records the start of a user's request.
func (l lateTracker) recordStart(m *message.Message, now int64) {
	if l != nil && m.Op.Logged() {
		l[requestID{m.Client, m.Seq}] = &requestTimes{began: now}
	}
}

// recordAbandoned records that the user has abandoned the request.
func (l lateTracker) recordAbandoned(m *message.Message, now int64) {
	if x := l[requestID{m.Client, m.Seq}]; x != nil {
		x.gaveUp = now
	}
}

// checkNotLate checks an entry when it is first applied. None of its requests may have been abandoned before an already applied
// request began.
func (g *group) checkNotLate(index uint64, b *message.Batch, a *company.Applied) {
	for i, m := range b.Messages {
		x := g.w.late[requestID{m.Client, m.Seq}]
		if x == nil {
			continue
		}
		if r := &a.Results[i]; r.Index != index || r.Code != message.Done { // a duplicate, or refused
			continue
		}

		overtaken := x.gaveUp != 0 && g.newest > x.gaveUp+lateSlack
		if overtaken && !g.waited[index] {
			g.w.fail("SIM13", g.w.subject(g.id, m), "%s was abandoned at t=%d but applied at t=%d, after a request that began at t=%d",
				describe(m), x.gaveUp, g.w.now, g.newest)
		}
		g.newest = max(g.newest, x.began)
	}
}

// sendRequest delivers a request to a node. If the node stalls while a logged request waits there, it refuses the request, which
// may have been abandoned.
func (w *world) sendRequest(
	to message.NodeID,
	m *message.Message,
	reply func(*message.Message),
	do func(n *node),
) (duplicated bool) {
	n := w.nodes[to]
	return w.transmit(func() {
		if !n.up {
			return
		}
		stalls := n.stalls
		n.whenRunning(n.unlessRestarted(func() {
			if n.stalls != stalls && m.Op.Logged() && w.cfg.planted != doneLate {
				w.count(statLateRefused)
				reply(m.Answer(message.Unavailable, ""))
				return
			}
			do(n)
		}))
	})
}
