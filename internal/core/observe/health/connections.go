package health

import "dmalloc/message"

// connections warns about nodes whose clients have used nine tenths of their connections.
func (ev *evaluator) connections() {
	var crowded []message.NodeID
	var use message.ClientConnections
	for _, n := range ev.d.Present() {
		s, answers := ev.answers(n.ID)
		if answers && s.Clients.Limit > 0 && 10*s.Clients.Open >= 9*s.Clients.Limit {
			crowded = append(crowded, n.ID)
			use = s.Clients
		}
	}

	if len(crowded) > 0 {
		ev.warn("clients have %d of %d connections to %s; at the limit, idle connections are closed, and if none is idle, "+
			"new clients are refused; look for a program that connects again and again without closing",
			use.Open, use.Limit, nodes(crowded))
	}
}
