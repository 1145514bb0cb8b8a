package node

import (
	"dmalloc/internal/server/documents"
)

// newDocuments needs n.lessor and n.stalls.
func (n *Node) newDocuments() *documents.Service {
	return documents.New(host{n}, documents.Config{Lessor: n.lessor, Stalls: n.stalls, Current: n.inCurrentGeneration, Pagers: n.cfg.Pagers, Dial: n.cfg.Dial})
}
