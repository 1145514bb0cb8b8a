package node

import (
	"slices"
)

// SeedsSettled reports whether no local replica still depends on its seed, and none is waiting to hear from a leader.
// Until then, a replica that had to lead next could not do so at once.
func (n *Node) SeedsSettled() bool {
	n.seatMu.Lock()
	seeded := slices.ContainsFunc(n.identity.Replicas, func(k kept) bool { return k.Seeded })
	n.seatMu.Unlock()
	n.unheard.mu.Lock()
	defer n.unheard.mu.Unlock()
	return !seeded && len(n.unheard.since) == 0
}
