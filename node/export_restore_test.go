package node

import "slices"

// DependsOnInitialState reports whether a local replica still depends on its initial state.
func (n *Node) DependsOnInitialState() bool {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()
	return slices.ContainsFunc(n.identity.Replicas, func(k replicaRecord) bool { return k.HasInitialState })
}
