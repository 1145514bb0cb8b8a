package node

import (
	"time"

	"dmalloc/internal/server/observe/events"
)

// eventView returns the state whose changes are recorded in the event log.
func (n *Node) eventView() events.View {
	admitted := n.startRecorded() // first, so that the directory below is at least as new
	v := events.View{
		Now:       time.Now(),
		Directory: n.directory.Load(),
		Admitted:  admitted,
		Members:   n.members.View(),
	}
	for _, r := range n.owners.Replicas() {
		v.Replicas = append(v.Replicas, r.Status())
	}
	v.DiskFree, v.DiskTotal = n.cfg.DiskSpace()
	return v
}
