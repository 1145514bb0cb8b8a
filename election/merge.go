package election

import (
	"cmp"
	"math"
	"slices"

	"dmalloc/message"
)

// Each node sees a tenure from its own position: it may learn of it late, lose contact, or crash before the end. One node's
// record of a tenure is an observation. Merging turns a company's observations into one sequence of tenures:
//
//  1. Group them by term (mergeCompany).
//  2. Within a term, group those that overlap in time. Each group is one tenure (splitTerm).
//  3. A tenure begins with its earliest observation. Its end depends on which observers can be trusted (tenureEnd).
//
// For example, nodes A and B follow a leader that crashes at time 50, and B is cut off from time 20 on:
//
//	A        0 ────────────── 50        53 ───────▶
//	B         1 ── 20                       60 ───▶
//	merged   0 ────────────── 50  gap   53 ───────▶
//
// An observation is open, with a ToMS of 0, if its observer believes that the tenure still lasts. Otherwise EndSeenBy says what its
// end means: ByLeader, the leader's own last contact with a majority; ByFollower, the last message that a follower got; ByNobody,
// only a lower bound, because the observer stopped watching.

// resolutionMS is the shortest interruption of a term that Merge reports, and also the shortest continuation. A node that was paused
// receives old heartbeats when it resumes, which look like a brief return of their sender.
const resolutionMS = 1000

// Merge combines the histories of several nodes into one, sorted by company and term.
//
// A tenure begins at its earliest observation, and lasts while any node hears its leader (tenureEnd has the exact rules). It
// never ends after the next one begins, and the last tenure is open (its ToMS is 0) if any node has it open.
//
// If the histories name two leaders for one term, which Raft rules out, the one with more observations wins, and the lower ID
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

// endUnseen reports whether the observer did not see the tenure end, as after its own crash. The leader may then have led for
// longer.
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
	var terms, tenures [][]observation // each element has the observations of one term, or of one tenure
	var beganMS int64                  // when the previous term began
	for len(all) > 0 {
		n := prefixLen(all, func(t observation) bool { return t.Term != all[0].Term })
		seen := mostReportedLeader(all[:n])
		// The nodes' clocks may disagree, but the order of terms is certain, so no term may begin before the previous one.
		for i := range seen {
			seen[i].FromMS = max(seen[i].FromMS, beganMS)
			seen[i].Tenure = sanitize(seen[i].Tenure) // the beginning may now be after the end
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
		t.ToMS = 0 // the end is filled in when the next tenure is processed, or below for the last one
		t.EndSeenBy = ""
		// The first tenure has no predecessor here from which to compute its gap, so it keeps the shortest gap that any node saw.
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

// splitTerm groups the observations of a term by tenure. A term has several tenures if no node heard its leader for a while.
// all must be sorted by beginning. nextTermMS is when the next term began, and lastTerm says that there is none.
func splitTerm(all []observation, nextTermMS int64, lastTerm bool) (tenures [][]observation) {
	for len(all) > 0 {
		// The first n observations overlap or nearly touch, so they describe one tenure.
		from := all[0].FromMS
		to := from
		n := 0
		for n < len(all) && all[n].FromMS-to < resolutionMS {
			to = max(to, cmp.Or(all[n].ToMS, math.MaxInt64)) // an open observation, whose ToMS is 0, never ends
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
			// This tenure looks too short only because a crash has cut its record short, so the leader may really have returned.
			// Drop it, but mark the end of the previous tenure as uncertain.
			before := tenures[len(tenures)-1]
			for i := range before {
				before[i].EndSeenBy = ByNobody
			}
		}
		all = all[n:]
	}
	return tenures
}

// tenureEnd returns when a tenure ended, and the EndSeenBy for that end. tenure has its observations. The following tenure begins
// at nextMS, and next has its observations, or is nil. The successor is the node that first observed that next tenure, which is
// normally its leader. The first of these rules that applies decides:
//
//  1. If the leader saw the end itself, the end is the later of its own and the successor's. Other followers do not count,
//     because a minority may still have heard the leader after it had lost its majority.
//  2. Otherwise, as when the leader crashed, the end is the latest that the successor, a follower or a ByNobody record has. It
//     is certain (ByFollower) only if it comes from a follower, and enough followers saw the tenure end.
//  3. If there is none of these, the records are from older versions, which left EndSeenBy empty. They have the time at which
//     the node learned of the end, which is reliable only on the successor. The latest of them is used.
func tenureEnd(tenure, next []observation, nextMS int64) (end int64, seenBy string) {
	last := map[int]observation{} // each observer's last observation that has a usable end
	for _, o := range tenure {
		if o.ToMS != 0 && o.ToMS <= nextMS { // a later end comes from delayed messages
			last[o.observer] = o
		}
	}
	if len(last) == 0 {
		return nextMS, "" // no node saw an end, so the tenure lasted until the next one began
	}

	latest := map[string]int64{} // the latest end that each kind of witness recorded, keyed by EndSeenBy
	followers := 0
	for _, o := range last {
		if o.EndSeenBy == ByFollower {
			followers++
		}
		latest[o.EndSeenBy] = max(latest[o.EndSeenBy], o.ToMS)
	}

	var successor int64 // the end according to the successor, or 0; if several nodes tie for that role, the earliest end
	for _, n := range next {
		if o, ok := last[n.observer]; ok && n.FromMS == next[0].FromMS {
			successor = min(o.ToMS, cmp.Or(successor, o.ToMS))
		}
	}

	// Choose the end by the rules above. There are enough followers if they are several, and at least half of the observers.
	end = max(successor, latest[ByFollower], latest[ByNobody])
	enoughFollowers := followers > 1 && 2*followers >= len(last) // fewer may just have been isolated
	switch {
	case latest[ByLeader] != 0: // rule 1
		return max(successor, latest[ByLeader]), ByLeader
	case end == 0: // rule 3; the remaining cases are rule 2
		return latest[""], ""
	case end == latest[ByFollower] && enoughFollowers:
		return end, ByFollower
	case end == latest[ByFollower], end == latest[ByNobody]: // the leader may have led for longer
		return end, ByNobody
	}
	return end, "" // the end comes from the successor, whose record is of an older version, as in rule 3
}

// mostReportedLeader returns the observations of the leader that has the most in a term. all must be sorted by leader.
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
