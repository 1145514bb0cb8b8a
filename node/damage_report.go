package node

import (
	"dmalloc/internal/server/observe/events"
	"dmalloc/message"
)

// onRepair reports a case of damage when it begins, and at each later stage: to the metrics, the log, and the live views.
func (n *Node) onRepair(r message.Repair) {
	first := n.stats.Repairs.Record(r)
	events.Repair(n.cfg.Log, n.cfg.ID, r, first)
	n.statusWatch.Notify()
}
