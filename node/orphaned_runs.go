package node

import (
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// nodeSession is a process of a node for which something is set aside.
type nodeSession struct {
	node    message.NodeID
	session uint64
}

// orphanedRunGrace is how long the process that follows has to settle what it knows exactly.
const orphanedRunGrace = 5 * time.Second

// settleOrphanedRuns has a company that this node leads take back what was set aside for processes that are no more, and
// whose successors have not said what was handed out: what may have been stays (RUN5).
func (n *Node) settleOrphanedRuns(r *owner.Replica, seen map[nodeSession]time.Time) map[nodeSession]time.Time {
	found := map[nodeSession]bool{}
	r.View(func(m owner.Machine) {
		if h, ok := m.(*owner.Heap); ok {
			for _, x := range h.Runs() {
				found[nodeSession{x.Node, x.Session}] = true
			}
		}
	})
	d, now, next := n.directory.Load(), time.Now(), map[nodeSession]time.Time{}
	for s := range found {
		if !sessionEnded(d, s) {
			continue
		}
		first, ok := seen[s]
		if !ok {
			first = now
		}
		if next[s] = first; now.Sub(first) < orphanedRunGrace {
			continue
		}
		m := message.New(message.SETTLE)
		m.Company, m.Final, m.Value, m.Source = r.ID, s.node, s.session, n.cfg.ID
		n.lessor.Do(r, m, func(*message.Message) {}) // what it did not do is asked again at the next tick
	}
	return next
}

// sessionEnded says whether a process is no more, as the directory knows.
func sessionEnded(d *message.Directory, s nodeSession) bool {
	n := d.Node(s.node)
	return n != nil && (n.Gone || s.session < n.Incarnation<<32|n.Boot&(1<<32-1))
}
