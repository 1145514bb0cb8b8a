package health

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// restore returns the reasons for which an unfinished restore makes the cluster degraded.
func (j *evaluator) restore() (parts []string) {
	if slices.ContainsFunc(j.report.Nodes, func(n Node) bool {
		return n.Answers && slices.ContainsFunc(j.v.Statuses[n.ID].Replicas, func(r message.ReplicaStatus) bool { return r.Paused })
	}) {
		parts = append(parts, "a snapshot restore has paused writes")
		j.warn("writes resume when the restore ends; if its client has died, the nodes cancel it")
	}
	if r := j.d.Restoring; r != nil {
		parts = append(parts, fmt.Sprintf("the registers of snapshot %.8s have not all been restored yet", r.Undo.Undoes))
		if j.d.Settings.Signed || j.d.Format() < message.RestoringFormat { // where nodes of older releases would not finish it
			j.warn("if `snap restore %.8s` was interrupted, run it again, or remove that snapshot to keep the registers as they are", r.Undo.Undoes)
		}
	}
	return parts
}
