package node

import (
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// The founder's side of a new generation: see recover_lease.go.

func (n *Node) BeginGeneration(id message.CompanyID, replica uint64) {
	n.unannounced.begin(id, replica)
}
func (n *Node) AnnounceGeneration(r *owner.Replica) { n.announceGeneration(r) }

func (n *Node) RejectUnannounced(r *owner.Replica, m *message.Message, reply service.Reply) bool {
	return n.rejectUnannounced(r, m, reply)
}
