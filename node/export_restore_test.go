package node

import (
	"slices"
)

// SeedsSettled reports whether no local replica still depends on its seed, and none is waiting to hear from a leader.
// Until then, a replica that had to lead next could not do so at once.
func (n *Node) SeedsSettled() bool {
	n.assignMu.Lock()
	seeded := slices.ContainsFunc(n.identity.Replicas, func(k replicaRecord) bool { return k.Seeded })
	n.assignMu.Unlock()
	n.unannounced.mu.Lock()
	defer n.unannounced.mu.Unlock()
	return !seeded && len(n.unannounced.since) == 0
}
