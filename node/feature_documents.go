package node

import (
	"dmalloc/internal/server/documents"
	"dmalloc/message"
)

// newDocuments needs n.lessor and n.gap.
func (n *Node) newDocuments() *documents.Service {
	return documents.New(host{n}, documents.Config{Lessor: n.lessor, Stalls: n.gap, Current: n.current, Pagers: n.cfg.Pagers})
}

// changeKeys serves CHANGE, PLEDGE and FULFIL.
func changeKeys(n *Node, m *message.Message, reply func(*message.Message)) { n.lives.Change(m, reply) }
