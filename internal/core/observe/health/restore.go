package health

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// restore returns the reasons for which an unfinished restore makes the cluster degraded.
func (ev *evaluator) restore() (parts []string) {
	paused := func(r message.ReplicaStatus) bool { return r.Paused }
	hasPausedReplica := func(n Node) bool {
		return n.Answers && slices.ContainsFunc(ev.v.Statuses[n.ID].Replicas, paused)
	}
	if slices.ContainsFunc(ev.report.Nodes, hasPausedReplica) {
		parts = append(parts, "a snapshot restore has paused writes")
		ev.warn("writes resume when the restore ends; if its client has died, the nodes cancel it")
	}

	if r := ev.d.Restoring; r != nil {
		parts = append(parts, fmt.Sprintf("the registers of snapshot %.8s have not all been restored yet", r.Undo.Undoes))
		// The nodes do not finish the restore by themselves if registers are signed.
		if ev.d.Settings.Signed {
			ev.warn("if `snap restore %.8s` was interrupted, run it again, or remove that snapshot to keep the registers as they are",
				r.Undo.Undoes)
		}
	}
	return parts
}
