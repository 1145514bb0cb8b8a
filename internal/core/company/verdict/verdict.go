package verdict

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// Vote is the fingerprint of one replica's state.
type Vote struct {
	Node message.NodeID
	Sum  uint64
	// Source is the node whose Raft snapshot the replica has loaded, if no majority has confirmed the result yet. Otherwise it is
	// message.NoNode.
	Source message.NodeID
	// Reloaded says that the replica has loaded its own files again, because it differed from another owner.
	Reloaded bool
}

// Verdict is what the votes say about one replica.
type Verdict string

const (
	Agreed   Verdict = "agreed"   // a majority of independent votes has its fingerprint, or all voters have it
	Outvoted Verdict = "outvoted" // such a majority has another one

	Unopposed Verdict = "unopposed" // a majority has its fingerprint only if copies count, and no vote differs
	Undecided Verdict = "undecided" // no vote differs, but there are too few
	Tied      Verdict = "tied"      // the votes differ without a majority, and a reload may still settle that
	Disputed  Verdict = "disputed"  // they still differ after all have reloaded
)

// Final reports whether further votes cannot change the verdict.
func (v Verdict) Final() bool { return v == Agreed || v == Outvoted }

// Judge returns the verdict on a replica with the given fingerprint. votes are those of the company's voters that have answered,
// and include the replica's own unless it is a learner. voters is the number of all voters.
func Judge(sum uint64, votes []Vote, voters int) Verdict {
	for _, v := range votes {
		if 2*weight(votes, v.Sum) <= voters {
			continue
		}
		if v.Sum == sum {
			return Agreed
		}
		return Outvoted
	}

	opposed := slices.ContainsFunc(votes, func(v Vote) bool { return v.Sum != sum })
	allReloaded := !slices.ContainsFunc(votes, func(v Vote) bool { return !v.Reloaded })
	switch {
	case opposed && allReloaded:
		return Disputed
	case opposed:
		return Tied
	case len(votes) == voters:
		return Agreed
	case 2*len(votes) > voters:
		return Unopposed
	}
	return Undecided
}

// weight returns the number of independent votes for a fingerprint (VERDICT2).
func weight(votes []Vote, sum uint64) int {
	side := map[message.NodeID]bool{}
	for _, v := range votes {
		if v.Sum == sum {
			side[v.Node] = true
		}
	}

	origins := map[message.NodeID]bool{}
	for _, v := range votes {
		switch {
		case v.Sum != sum:
		case v.Source == message.NoNode:
			origins[v.Node] = true
		case !side[v.Source]: // otherwise the source's own vote stands for it
			origins[v.Source] = true
		}
	}
	return max(1, len(origins)) // two replicas may have copied each other in turn
}

// Advice tells a user how to end the dispute of a company with the given number of voters.
func Advice(id message.CompanyID, voters int) string {
	const breakTie = "start any owner that is down with `revive ID`, so that it breaks the tie; "
	switch {
	case voters > 2:
		return breakTie + "otherwise keep the leader's copy: run `kill ID` and `revive ID --wipe` for each other owner in turn, " +
			"beginning with those that are down"
	case id != 0: // a wipe would leave no majority to admit the new replica
		return fmt.Sprintf("give up one of the two copies: run `kill ID` for its node, and then `recover %s`", id)
	}
	return "stop the cluster, and rebuild it from one node's files with `dmalloc snap salvage`"
}
