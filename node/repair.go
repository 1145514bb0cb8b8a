package node

import (
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/repair"
	"dmalloc/message"
)

// newRepairs builds the service that scrubs the replicas, and repairs those that are damaged.
func (n *Node) newRepairs() *repair.Service {
	return repair.New(host{n}, repair.Config{
		Restart: n.restartReplica,
		Now:     n.now,
		Report: func(r message.Repair) {
			n.onRepair(r)
			n.wakeReconciler()
		},
	})
}

// restartReplica starts a suspended replica again from its files, as a start of the node would. It does nothing if the replica
// is being deleted.
func (n *Node) restartReplica(r *owner.Replica) error {
	n.assign.mu.Lock()
	defer n.assign.mu.Unlock()
	k := n.identity.find(r.ID, r.Replica)
	if k == nil || k.Removed || n.owners.Replica(r.ID) != r {
		return nil
	}

	assignment := n.assignmentOf(*k)
	assignment.Join = false // it has a log, even if the identity file does not say so yet
	return n.startReplica(assignment)
}
