package member

import (
	"math/rand/v2"
	"time"

	"dmalloc/message"
)

// rejoinLoop joins the nodes that are not alive: all of them at startup, and later those that have died or are new (MEMBER5). It
// tries one node per interval, round-robin. All nodes do so, so a cluster of n makes about n attempts per interval.
func (m *Members) rejoinLoop() {
	// Wait for the end of the quiet period at startup.
	select {
	case <-m.cfg.Started:
	case <-time.After(m.cfg.StartupGrace):
	case <-m.done:
	}

	at := rand.IntN(len(m.ids())) // nodes that start together should not all contact the same one
	for pause := time.Duration(0); ; {
		timer := time.NewTimer(pause)
		select {
		case <-m.done:
			timer.Stop()
			return
		case <-m.rejoin:
			timer.Stop()
		case <-timer.C:
		}

		if m.stalled.Swap(false) { // the watcher has noticed that this process was stalled
			m.resync()
		}

		gone, alone := m.missing()
		pause = rejoinInterval/2 + rand.N(rejoinInterval)
		if alone { // a node without any peer tries more often
			pause = m.cfg.ProbeInterval
		}
		if len(gone) > 0 {
			at++
			m.join(gone[at%len(gone)])
		}
	}
}

// missing returns the nodes that are dead or unknown, and whether that includes all other nodes.
func (m *Members) missing() (gone []message.NodeID, alone bool) {
	alone = true
	for _, id := range m.ids() {
		switch s := m.State(id); {
		case id == m.cfg.Self:
		case s == Alive || s == Suspect:
			alone = false
		default:
			gone = append(gone, id)
		}
	}
	return gone, alone
}

// join exchanges tables with a node. If each side considers the other dead, two exchanges are needed, because memberlist responds
// before it merges the request: the first makes both sides refute, and the second delivers the refutations.
func (m *Members) join(id message.NodeID) {
	for range 2 {
		if !m.exchange(id) {
			return
		}
		seen, ok := m.entries() // memberlist's own table; the published one may be older
		e, listed := seen[id]
		joined := listed && e.state != Dead
		if !ok || joined {
			return
		}
	}
}

// exchange makes memberlist exchange tables with a node once, and reports whether that succeeded.
func (m *Members) exchange(id message.NodeID) bool {
	n, err := m.list.Join([]string{name(id) + "/" + hostport(id)})
	return err == nil && n > 0
}

// resync exchanges tables with a few live nodes after this process has stalled. They may have declared it dead, and only their
// tables tell it that it must refute that.
func (m *Members) resync() {
	ids := m.ids()
	left := resyncPeers
	for _, i := range rand.Perm(len(ids)) {
		s := m.State(ids[i])
		live := s == Alive || s == Suspect
		if left > 0 && ids[i] != m.cfg.Self && live {
			left--
			m.exchange(ids[i])
		}
	}
}
