package node

import "slices"

// HasSeededReplica reports whether a local replica still depends on its seed.
func (n *Node) HasSeededReplica() bool {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()
	return slices.ContainsFunc(n.identity.Replicas, func(k replicaRecord) bool { return k.Seeded })
}
