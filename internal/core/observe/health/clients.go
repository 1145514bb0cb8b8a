package health

import "dmalloc/message"

// oldClients reports the clients that cannot follow moved keys. Before format 6, no key moves.
func (j *evaluator) oldClients() {
	for _, n := range j.report.Nodes {
		if s, answers := j.answers(n.ID); answers && s.OldClient && j.d.Format() >= message.SlotMovesFormat {
			j.report.OldClients = append(j.report.OldClients, n.ID)
		}
	}
	if len(j.report.OldClients) > 0 {
		j.warn("automatic slot moves are paused, because a program that cannot follow them is using %s; rebuild it with a current dmalloc client", nodes(j.report.OldClients))
	}
}
