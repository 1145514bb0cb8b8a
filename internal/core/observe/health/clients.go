package health

import "dmalloc/message"

// oldClients reports the nodes that serve a client which is too old to follow a table's keys when their slots move. That matters
// only from format 6 on, because slots do not move in older formats.
func (ev *evaluator) oldClients() {
	for _, n := range ev.report.Nodes {
		if s, answers := ev.answers(n.ID); answers && s.OldClient && ev.d.Format() >= message.SlotMovesFormat {
			ev.report.OldClients = append(ev.report.OldClients, n.ID)
		}
	}
	if len(ev.report.OldClients) > 0 {
		ev.warn("automatic slot moves are paused, because a program that cannot follow them is using %s; rebuild it with a current dmalloc client",
			nodes(ev.report.OldClients))
	}
}
