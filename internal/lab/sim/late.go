package sim

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

const (
	minStall  = 30 // for which a process stands still before it notices
	lateSlack = 60 // what the ways to the log take, and a gap that is not noticed
)

// asking is a user's request: when it began, and when its user gave it up; 0 while that waits.
type requestTimes struct{ began, gaveUp int64 }

// lateness knows what users have given up, to see that it is not done over newer things (SIM13). It is nil in histories in
// which messages may take long, deposed leaders bring their entries into the log, or requests go through holders: there a
// request may be late although no process stood still. So it may where entries come twice and companies are held: the first may be
// refused for the hold, and the second not.
type lateTracker map[requestID]*requestTimes

func newLateTracker(f Faults) lateTracker {
	if f&(Tail|Deposed|Leases) != 0 || f&Snaps != 0 && f&Proposals != 0 {
		return nil
	}
	return lateTracker{}
}

// begins notes a request of a user.
func (l lateTracker) begins(m *message.Message, now int64) {
	if l != nil && m.Op.Logged() {
		l[requestID{m.Client, m.Seq}] = &requestTimes{began: now}
	}
}

// givenUp notes that its user does not wait any more.
func (l lateTracker) givenUp(m *message.Message, now int64) {
	if x := l[requestID{m.Client, m.Seq}]; x != nil {
		x.gaveUp = now
	}
}

// inTime checks an entry when it is first applied: nothing in it was given up before something began that is done already.
func (g *group) checkNotLate(index uint64, b *message.Batch, a *company.Applied) {
	for i, m := range b.Messages {
		x := g.w.late[requestID{m.Client, m.Seq}]
		if x == nil || a.Results[i].Index != index || a.Results[i].Code != message.Done {
			continue
		}
		if x.gaveUp != 0 && g.newest > x.gaveUp+lateSlack && !g.waited[index] {
			g.w.fail("SIM13", g.w.subject(g.id, m), "%s was abandoned at t=%d but applied at t=%d, after a request that began at t=%d", describe(m), x.gaveUp, g.w.now, g.newest)
		}
		g.newest = max(g.newest, x.began)
	}
}

// ask brings a request to a node. If the node stands still while the request waits there, it is refused: it may be late.
func (w *world) sendRequest(to message.NodeID, m *message.Message, reply func(*message.Message), do func(n *node)) (twice bool) {
	n := w.nodes[to]
	return w.transmit(func() {
		if !n.up {
			return
		}
		run, gaps := n.run, n.stalls
		n.whenRunning(func() {
			switch {
			case n.run != run:
			case n.stalls != gaps && m.Op.Logged() && w.cfg.planted != doneLate:
				w.count(statLateRefused)
				reply(m.Answer(message.Unavailable, ""))
			default:
				do(n)
			}
		})
	})
}
