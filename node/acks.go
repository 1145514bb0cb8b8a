package node

import "dmalloc/message"

// answerApplied handles APPLIED, with which a company's leader asks this node's replica to reply once it has applied an entry.
func answerApplied(n *Node, m *message.Message, reply func(*message.Message)) {
	r := n.owners.Replica(m.Company)
	if r == nil {
		n.redirect(m, reply)
		return
	}
	r.Applied(m, reply)
}
