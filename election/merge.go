package election

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Merge combines the histories of several nodes into one, sorted by company and term.
//
// A tenure begins at its earliest observation. Its end is taken from the node that first observed the next tenure, which is nearly
// always the successor itself. The old leader's own view is unreliable: if it was paused or partitioned, it believes that it led
// until it learned of its successor. If that node did not observe the tenure, the latest observed end is used. A tenure never ends
// after the next one begins, and the last tenure is open if any node has it open.
//
// If the histories name two leaders for one term, which Raft rules out, the one that more nodes report wins, and the lower ID
// breaks a tie. Tenures that contradict the others are omitted.
func Merge(histories ...[]message.Tenure) []message.Tenure {
	var all []observation
	for observer, h := range histories {
		for _, t := range h {
			if t.Company <= message.MaxCompany && t.Term != 0 && t.Leader != message.NoNode {
				all = append(all, observation{sanitize(t), observer})
			}
		}
	}
	slices.SortFunc(all, func(a, b observation) int {
		return cmp.Or(cmp.Compare(a.Company, b.Company), cmp.Compare(a.Term, b.Term), cmp.Compare(a.Leader, b.Leader))
	})
	out := []message.Tenure{}
	for len(all) > 0 {
		company := all[0].Company
		n := prefixLen(all, func(t observation) bool { return t.Company != company })
		out = append(out, mergeCompany(all[:n])...)
		all = all[n:]
	}
	return out
}

// observation is a tenure as it appears in one history. observer is the index of that history.
type observation struct {
	message.Tenure
	observer int
}

// prefixLen returns the number of elements before the first one that satisfies stop.
func prefixLen(all []observation, stop func(observation) bool) int {
	if i := slices.IndexFunc(all, stop); i >= 0 {
		return i
	}
	return len(all)
}

// mergeCompany merges the observations of one company, which must be sorted by term and leader.
func mergeCompany(all []observation) []message.Tenure {
	var out []message.Tenure
	var last []observation // the observations of the previous tenure
	open := false          // whether the latest tenure is open
	for len(all) > 0 {
		term := all[0].Term
		n := prefixLen(all, func(t observation) bool { return t.Term != term })
		seen := mostReportedLeader(all[:n])
		var t message.Tenure
		t, open = mergeTerm(seen)
		if len(out) > 0 {
			before := &out[len(out)-1]
			if end, ok := observedEnd(last, seen, t.FromMS); ok {
				before.ToMS = max(end, before.FromMS)
			}
			t.FromMS = max(t.FromMS, before.FromMS) // clocks may disagree, but the order of terms is certain
			if before.ToMS == 0 || before.ToMS > t.FromMS {
				before.ToMS = t.FromMS
			}
			if t.ToMS != 0 {
				t.ToMS = max(t.ToMS, t.FromMS)
			}
			t.GapMS = t.FromMS - before.ToMS
		}
		out, last, all = append(out, t), seen, all[n:]
	}
	if open {
		out[len(out)-1].ToMS = 0
	}
	return out[max(0, len(out)-maxTenures):]
}

// observedEnd returns the end of a tenure according to the nodes that observed the next tenure first, at the time first. ok is
// false if none of them observed both.
func observedEnd(tenure, next []observation, first int64) (end int64, ok bool) {
	for _, n := range next {
		if n.FromMS != first {
			continue
		}
		for _, t := range tenure {
			if t.observer == n.observer && t.ToMS != 0 && (!ok || t.ToMS < end) { // only the successor knows when the silence began
				end, ok = t.ToMS, true
			}
		}
	}
	return end, ok
}

// mostReportedLeader returns the observations of the leader that most nodes report for a term. all must be sorted by leader.
func mostReportedLeader(all []observation) []observation {
	best := all[:0]
	for rest := all; len(rest) > 0; {
		leader := rest[0].Leader
		n := prefixLen(rest, func(t observation) bool { return t.Leader != leader })
		if n > len(best) {
			best = rest[:n]
		}
		rest = rest[n:]
	}
	return best
}

// mergeTerm merges the observations of one tenure. The result has the latest observed end, or 0 if there is none. open reports
// whether some node has observed no end.
func mergeTerm(all []observation) (m message.Tenure, open bool) {
	m = all[0].Tenure
	for _, t := range all {
		m.FromMS, m.GapMS = min(m.FromMS, t.FromMS), min(m.GapMS, t.GapMS)
		m.ToMS, open = max(m.ToMS, t.ToMS), open || t.ToMS == 0
	}
	return m, open
}

// sanitize repairs invalid times in a tenure. A History never produces them, but the input comes from other nodes.
func sanitize(t message.Tenure) message.Tenure {
	t.FromMS, t.GapMS = max(t.FromMS, 1), max(t.GapMS, 0)
	if t.ToMS != 0 {
		t.ToMS = max(t.ToMS, t.FromMS)
	}
	return t
}
