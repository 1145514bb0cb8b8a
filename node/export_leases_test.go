package node

import (
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// The founder's side of a new generation: see recover_lease.go.

func (n *Node) BeginGeneration(id message.CompanyID, replica uint64) { n.unheard.begin(id, replica) }
func (n *Node) AnnounceGeneration(r *owner.Replica)                  { n.cry(r) }

func (n *Node) RefusesUnannounced(r *owner.Replica, m *message.Message, reply service.Reply) bool {
	return n.quiet(r, m, reply)
}
