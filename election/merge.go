package election

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Merge makes one history of what several nodes saw, by company and term.
//
// A tenure begins with its first sighting, and it ended when the node that saw its successor first believes so: that is
// nearly always the successor. A leader that was frozen or cut off believes to have led until it heard of the next one, and
// does not count. Where that node saw nothing of the tenure, its last sighting ends it, but no later than the next one
// began; the last tenure lasts if anybody says so. Of two leaders of one term, which Raft excludes, the one whom more nodes
// name is taken, and of equals the lesser. Tenures that contradict the others are left out.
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

// observation is a tenure as the history with this number has it.
type observation struct {
	message.Tenure
	observer int
}

// prefixLen is how many come before the first that is other.
func prefixLen(all []observation, stop func(observation) bool) int {
	if i := slices.IndexFunc(all, stop); i >= 0 {
		return i
	}
	return len(all)
}

// mergeCompany merges the sightings of one company, which come by term and leader.
func mergeCompany(all []observation) []message.Tenure {
	var out []message.Tenure
	var last []observation // of the tenure before
	open := false          // the last one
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
			t.FromMS = max(t.FromMS, before.FromMS) // clocks differ, terms do not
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

// observedEnd is when a tenure ended for those who saw the next one begin first; false if none of them saw both.
func observedEnd(tenure, next []observation, first int64) (end int64, ok bool) {
	for _, n := range next {
		if n.FromMS != first {
			continue
		}
		for _, t := range tenure {
			if t.observer == n.observer && t.ToMS != 0 {
				end, ok = max(end, t.ToMS), true
			}
		}
	}
	return end, ok
}

// mostReportedLeader are the sightings of a term, which come by leader, of the leader whom most of them name.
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

// mergeTerm merges the sightings of one leader's term. It ends with the last end that was seen, 0 if none was; lasts says
// that somebody saw none.
func mergeTerm(all []observation) (m message.Tenure, open bool) {
	m = all[0].Tenure
	for _, t := range all {
		m.FromMS, m.GapMS = min(m.FromMS, t.FromMS), min(m.GapMS, t.GapMS)
		m.ToMS, open = max(m.ToMS, t.ToMS), open || t.ToMS == 0
	}
	return m, open
}

// sanitize mends a tenure that no History would have written: it came from elsewhere.
func sanitize(t message.Tenure) message.Tenure {
	t.FromMS, t.GapMS = max(t.FromMS, 1), max(t.GapMS, 0)
	if t.ToMS != 0 {
		t.ToMS = max(t.ToMS, t.FromMS)
	}
	return t
}
