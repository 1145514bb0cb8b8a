package node

import (
	"time"

	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// nodeSession identifies a process of a node, for which a company may have preallocated blocks (runs).
type nodeSession struct {
	node    message.NodeID
	session uint64
}

// orphanedRunGrace is how long a node's next process has to settle its predecessor's runs itself, which means to return their
// unused blocks. Only that process knows exactly which blocks were allocated.
const orphanedRunGrace = 5 * time.Second

// settleOrphanedRuns makes a company that this node leads reclaim the runs of processes that have exited, if their successors have
// not settled them. Blocks that may have been allocated stay allocated (RUN5). seen holds when each such process was first
// noticed, and the result replaces it at the next tick.
func (n *Node) settleOrphanedRuns(r *owner.Replica, seen map[nodeSession]time.Time) map[nodeSession]time.Time {
	// Find the processes that have runs in this company.
	found := map[nodeSession]bool{}
	err := r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			for _, x := range h.Runs() {
				found[nodeSession{x.Node, x.Session}] = true
			}
		}
	})
	if err != nil {
		return nil
	}

	d := n.directory.Load()
	now := time.Now()
	next := map[nodeSession]time.Time{}
	for s := range found {
		if !sessionEnded(d, s) {
			continue
		}
		first, ok := seen[s]
		if !ok {
			first = now
		}
		next[s] = first
		if now.Sub(first) < orphanedRunGrace {
			continue
		}

		// Reclaim the unused blocks of all runs of that node, in its sessions up to this one.
		m := message.New(message.SETTLE)
		m.Company = r.ID
		m.Final = s.node // the node whose runs end
		m.Source = n.cfg.ID
		message.Set(m, message.SettleAllRequest{Session: s.session})
		n.lessor.Do(r, m, func(*message.Message) {}) // a failure is retried at the next tick
	}
	return next
}

// sessionEnded reports whether the directory shows that a process has exited: its node has left or restarted.
func sessionEnded(d *message.Directory, s nodeSession) bool {
	n := d.Node(s.node)
	return n != nil && (n.Gone || s.session < sessionOf(n.Incarnation, n.Boot))
}
