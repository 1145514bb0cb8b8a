package node

import (
	"dmalloc/message"
)

// answerApplied says when this node's owner of a company has applied an entry. Its leader asks.
func answerApplied(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	r.Applied(m, reply)
}
