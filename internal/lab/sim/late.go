package sim

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	minStall  = 30 // a process notices that it was frozen if the freeze lasted longer than this
	lateSlack = 60 // how late a request may still be: the latency to the log, plus a stall that is too short to notice
)

// requestTimes holds when a user's request began and when the user abandoned it; gaveUp is 0 until then.
type requestTimes struct{ began, gaveUp int64 }

// lateTracker tracks abandoned requests, to check that none is applied after newer ones (SIM13).
//
// The check is valid only if a frozen node is the only thing that can delay a request. So the tracker is nil in histories with
// long message delays, entries from deposed leaders, or requests through lease holders. It is also nil if entries are duplicated
// while snapshots are taken: a company may refuse the first copy during the snapshot's write freeze, and accept the second much
// later.
type lateTracker map[requestID]*requestTimes

// newLateTracker returns nil if the fault classes f make the check invalid. The methods of a nil tracker do nothing.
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
	if l != nil && m.Op.Logged() { // only requests that go into the log can be applied late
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

		overtaken := x.gaveUp != 0 && g.newest > x.gaveUp+lateSlack // g.newest is the latest start of any applied request
		if overtaken && !g.waited[index] {                          // an entry that had to wait for a quorum may be late
			g.w.fail("SIM13", g.w.subject(g.id, m), "%s was abandoned at t=%d but applied at t=%d, after a request that began at t=%d",
				describe(m), x.gaveUp, g.w.now, g.newest)
		}
		g.newest = max(g.newest, x.began)
	}
}

// sendRequest delivers a request to a node, and runs do there. If the node is frozen while a logged request waits there, the
// node refuses the request afterwards, because its sender may have abandoned it. The result says whether the network duplicated
// it.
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
		stalls := n.stalls // it grows when the node thaws after more than minStall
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
