package node

import (
	"dmalloc/internal/server/documents"
	"dmalloc/internal/server/service"
)

// newDocuments builds the service of live documents. n.lessor and n.stalls must be set. addTable is the next step of a TABLEADD
// on its way to the directory.
func (n *Node) newDocuments(addTable service.Handler) *documents.Service {
	return documents.New(host{n}, documents.Config{
		Lessor:     n.lessor,
		AddTable:   addTable,
		Stalls:     n.stalls,
		Current:    n.recovery.InCurrentGeneration,
		Pagers:     n.cfg.Pagers,
		Dial:       n.cfg.Dial,
		Session:    n.session(),
		Down:       n.notAlive,
		Thresholds: n.cfg.Settings.Thresholds,
	})
}
