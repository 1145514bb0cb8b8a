package election

import (
	"cmp"
	"math"
	"slices"

	"dmalloc/message"
)

// resolutionMS is the shortest interruption of a term that Merge reports, and also the shortest continuation. A node that was paused
// receives old heartbeats when it resumes, which look like a brief return of their sender.
const resolutionMS = 1000

// Merge combines the histories of several nodes into one, sorted by company and term.
//
// A tenure begins at its earliest observation, and lasts while any node hears its leader; see tenureEnd. It never ends after the
// next one begins, and the last tenure is open if any node has it open.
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
		return cmp.Or(
			cmp.Compare(a.Company, b.Company),
			cmp.Compare(a.Term, b.Term),
			cmp.Compare(a.Leader, b.Leader),
			cmp.Compare(a.FromMS, b.FromMS),
		)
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

func (o observation) open() bool { return o.ToMS == 0 }

func (o observation) endUnseen() bool { return o.EndSeenBy == ByNobody }

// prefixLen returns the number of elements before the first one that satisfies stop.
func prefixLen(all []observation, stop func(observation) bool) int {
	if i := slices.IndexFunc(all, stop); i >= 0 {
		return i
	}
	return len(all)
}

// mergeCompany merges the observations of one company, which must be sorted by term, leader and beginning.
func mergeCompany(all []observation) (out []message.Tenure) {
	// Group the observations by term.
	var terms, tenures [][]observation
	var beganMS int64
	for len(all) > 0 {
		n := prefixLen(all, func(t observation) bool { return t.Term != all[0].Term })
		seen := mostReportedLeader(all[:n])
		for i := range seen { // clocks may disagree, but the order of terms is certain
			seen[i].FromMS = max(seen[i].FromMS, beganMS)
			seen[i].Tenure = sanitize(seen[i].Tenure)
		}
		terms = append(terms, seen)
		beganMS = seen[0].FromMS
		all = all[n:]
	}

	// Divide each term into its tenures.
	for i, seen := range terms {
		nextTermMS := int64(math.MaxInt64)
		if i+1 < len(terms) {
			nextTermMS = terms[i+1][0].FromMS
		}
		tenures = append(tenures, splitTerm(seen, nextTermMS, i == len(terms)-1)...)
	}

	// Combine the observations of each tenure. The beginning of one decides when the one before it ended.
	for i, seen := range tenures {
		t := seen[0].Tenure
		t.ToMS = 0
		t.EndSeenBy = ""
		for _, o := range seen {
			t.GapMS = min(t.GapMS, o.GapMS)
		}
		if i > 0 {
			before := &out[i-1]
			before.ToMS, before.EndSeenBy = tenureEnd(tenures[i-1], seen, t.FromMS)
			t.GapMS = t.FromMS - before.ToMS
		}
		if i == len(tenures)-1 && !slices.ContainsFunc(seen, observation.open) {
			t.ToMS, t.EndSeenBy = tenureEnd(seen, nil, math.MaxInt64)
		}
		out = append(out, t)
	}
	return out[max(0, len(out)-maxTenures):]
}

// splitTerm groups the observations of a term by tenure. There are several if no node heard the leader for a while.
func splitTerm(all []observation, nextTermMS int64, lastTerm bool) (tenures [][]observation) {
	for len(all) > 0 {
		// The first n observations overlap or nearly touch, so they describe one tenure.
		from := all[0].FromMS
		to := from
		n := 0
		for n < len(all) && all[n].FromMS-to < resolutionMS {
			to = max(to, cmp.Or(all[n].ToMS, math.MaxInt64))
			n++
		}
		group := all[:n]

		// Keep the term's first tenure, but a later one only if it is still open or was long enough.
		end, _ := tenureEnd(group, nil, nextTermMS)
		open := lastTerm && slices.ContainsFunc(group, observation.open)
		switch {
		case tenures == nil || open || end-from >= resolutionMS:
			tenures = append(tenures, group)
		case from < nextTermMS && slices.ContainsFunc(group, observation.endUnseen):
			// A crash has cut the record short, so the leader may really have returned.
			before := tenures[len(tenures)-1]
			for i := range before {
				before[i].EndSeenBy = ByNobody
			}
		}
		all = all[n:]
	}
	return tenures
}

// tenureEnd returns when a tenure ended, and who saw that. next has the observations of the tenure that begins at nextMS, if any.
//
// If the leader crashed, the end is its last sign on any node. If it saw the end itself, a minority may have heard it after it had
// lost the majority, so only the leader and its successor count. Older versions recorded when they learned of the end, which is
// reliable only on the successor.
func tenureEnd(tenure, next []observation, nextMS int64) (end int64, seenBy string) {
	last := map[int]observation{} // by observer
	for _, o := range tenure {
		if o.ToMS != 0 && o.ToMS <= nextMS { // a later end comes from delayed messages
			last[o.observer] = o
		}
	}
	if len(last) == 0 {
		return nextMS, ""
	}

	latest := map[string]int64{} // keyed by EndSeenBy
	followers := 0
	for _, o := range last {
		if o.EndSeenBy == ByFollower {
			followers++
		}
		latest[o.EndSeenBy] = max(latest[o.EndSeenBy], o.ToMS)
	}

	var successor int64 // the end according to the node that first observed the next tenure
	for _, n := range next {
		if o, ok := last[n.observer]; ok && n.FromMS == next[0].FromMS {
			successor = min(o.ToMS, cmp.Or(successor, o.ToMS))
		}
	}

	end = max(successor, latest[ByFollower], latest[ByNobody])
	enoughFollowers := followers > 1 && 2*followers >= len(last) // fewer may just have been isolated
	switch {
	case latest[ByLeader] != 0:
		return max(successor, latest[ByLeader]), ByLeader
	case end == 0:
		return latest[""], ""
	case end == latest[ByFollower] && enoughFollowers:
		return end, ByFollower
	case end == latest[ByFollower], end == latest[ByNobody]:
		return end, ByNobody
	}
	return end, ""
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

// sanitize repairs invalid times in a tenure. A History never produces them, but the input comes from other nodes.
func sanitize(t message.Tenure) message.Tenure {
	t.FromMS = max(t.FromMS, 1)
	t.GapMS = max(t.GapMS, 0)
	if t.ToMS != 0 {
		t.ToMS = max(t.ToMS, t.FromMS)
	}
	return t
}
