package ring

// The directory's log does not contain a cluster's first directory. Every node computes it again with Plan at each start, and
// replays the log on top of it. Plan must therefore return exactly what the release that created the cluster has computed.
//
// This file has the differences between those releases. Only Plan may use them: the planner has one set of rules for all clusters.

// firstRules selects how Plan computes a first directory.
type firstRules struct {
	// spreadsFounders spreads each company's owners over zones and hosts. Without it, they are neighbors on the circle.
	spreadsFounders bool
}

// firstRulesOf returns the rules for a cluster that was created in the given data format.
func firstRulesOf(format int) firstRules {
	return firstRules{spreadsFounders: format >= 8}
}
