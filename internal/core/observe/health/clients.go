package health

import "dmalloc/message"

// oldClients reports the clients that cannot follow moved keys. Before format 6, no key moves.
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
