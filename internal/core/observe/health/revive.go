package health

import (
	"cmp"
	"maps"
	"slices"

	"dmalloc/message"
)

// need describes something unavailable that becomes available when any k of the given nodes return.
type need struct {
	k  int
	of []message.NodeID // sorted
	// with lists the members that already serve, and is set only if the network has a topology. They count only if they have a
	// path to each other. A need with k <= 0 has enough members, but may still lack a node that relays between them.
	with []message.NodeID
}

const (
	maxSearchSteps = 2_000_000 // needs examined, a few tenths of a second; after that, the search returns the greedy result
	maxSets        = 64        // sets returned
)

// minimalSets finds the smallest sets of nodes that satisfy every need (HEALTH3). It uses iterative deepening: it tries each
// size in turn, from the largest k of any need up to the size of a greedy solution. exact reports whether the search was
// exhaustive. Every need must be satisfiable.
func minimalSets(needs []need) (sets [][]message.NodeID, exact bool) {
	needs = distinct(needs)
	if len(needs) == 0 {
		return nil, true
	}

	s := search{needs: needs, in: map[message.NodeID]bool{}, out: map[message.NodeID]bool{}, steps: maxSearchSteps}
	enough := greedy(needs)
	for size := needs[0].k; size <= len(enough) && s.steps > 0 && len(s.found) == 0; size++ {
		s.deepen(size)
	}
	if len(s.found) == 0 {
		return [][]message.NodeID{enough}, false
	}
	slices.SortFunc(s.found, slices.Compare)
	return s.found, s.steps > 0 && !s.full
}

// distinct sorts the needs by descending k and removes duplicates.
func distinct(needs []need) []need {
	needs = slices.Clone(needs)
	slices.SortFunc(needs, func(a, b need) int {
		if a.k != b.k {
			return b.k - a.k
		}
		return cmp.Or(slices.Compare(a.of, b.of), slices.Compare(a.with, b.with))
	})
	return slices.CompactFunc(needs, func(a, b need) bool {
		return a.k == b.k && slices.Equal(a.of, b.of) && slices.Equal(a.with, b.with)
	})
}

// greedy repeatedly adds the node that appears in the most unsatisfied needs, until all are satisfied.
func greedy(needs []need) []message.NodeID {
	set := map[message.NodeID]bool{}
	for {
		wanted := map[message.NodeID]int{}
		best, bestCount := message.NoNode, 0
		for _, n := range needs {
			if satisfied(n, set) {
				continue
			}
			for _, x := range n.of {
				if set[x] {
					continue
				}
				wanted[x]++
				if c := wanted[x]; c > bestCount || (c == bestCount && x < best) {
					best, bestCount = x, c
				}
			}
		}
		if bestCount == 0 {
			return sorted(set)
		}
		set[best] = true
	}
}

// satisfied reports whether the return of the nodes in set would satisfy n.
func satisfied(n need, set map[message.NodeID]bool) bool {
	have := 0
	for _, x := range n.of {
		if set[x] {
			have++
		}
	}
	return have >= n.k
}

func sorted(set map[message.NodeID]bool) []message.NodeID {
	out := make([]message.NodeID, 0, len(set))
	out = slices.AppendSeq(out, maps.Keys(set))
	slices.Sort(out)
	return out
}

// search enumerates all sets of one size by branching on the nodes of the first unsatisfied need. Later branches exclude the
// nodes that earlier ones chose, so no set is found twice.
type search struct {
	needs   []need
	in, out map[message.NodeID]bool // the nodes that the current branch has chosen, and those that it has excluded
	found   [][]message.NodeID
	steps   int  // the remaining budget
	full    bool // there are more than maxSets sets
}

// deepen records every way to satisfy all needs by adding at most left nodes to the current set.
func (s *search) deepen(left int) {
	s.steps -= len(s.needs)
	if s.steps <= 0 || s.full {
		return
	}

	var open *need // the first unsatisfied need
	for i := range s.needs {
		n := &s.needs[i]
		have, can := 0, 0 // the nodes of n that are chosen, and those that may still be chosen
		for _, x := range n.of {
			switch {
			case s.in[x]:
				have++
			case !s.out[x]:
				can++
			}
		}
		want := n.k - have
		if want > min(left, can) { // this branch cannot satisfy n
			return
		}
		if want > 0 && open == nil {
			open = n
		}
	}
	if open == nil {
		s.record()
		return
	}

	// Every solution has another node of the open need. Try each in turn, and exclude it from the branches that follow.
	var tried []message.NodeID
	for _, x := range open.of {
		if s.in[x] || s.out[x] {
			continue
		}
		s.in[x] = true
		s.deepen(left - 1)
		delete(s.in, x)
		s.out[x] = true
		tried = append(tried, x)
	}
	for _, x := range tried {
		delete(s.out, x)
	}
}

// record saves the current set. The search stops after the first size that has a solution, so all sets have the same size.
func (s *search) record() {
	s.full = len(s.found) == maxSets
	if s.full {
		return
	}
	s.found = append(s.found, sorted(s.in))
}
