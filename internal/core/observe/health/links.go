package health

import (
	"slices"

	"dmalloc/message"
)

// search finds the smallest sets of nodes whose return satisfies needs, taking the topology into account. exact reports whether
// the search was exhaustive. For a full mesh, minimalSets does all the work.
//
// With a topology, a returned node counts only if a path of live nodes connects it to the responding ones. Conversely, a running
// node that does not answer (silent) counts as soon as the returned nodes give it such a path. For example, in the chain 0-1-2,
// let node 0 answer and the others be dead. A company that needs node 2 then gets the set {1, 2}, even if node 1 does not own it.
//
// Any node that is down may thus be part of the result, so search tries the subsets of all of them.
func (ev *evaluator) search(needs []need) (sets [][]message.NodeID, exact bool) {
	needs = distinct(needs)
	if len(needs) == 0 || len(ev.d.Settings.Topology) == 0 {
		return minimalSets(needs)
	}

	var down []message.NodeID
	for _, n := range ev.d.Present() {
		if _, answers := ev.answers(n.ID); !answers && ev.states[n.ID] != silent {
			down = append(down, n.ID)
		}
	}

	// Try the subsets of the nodes that are down, smallest first.
	budget := maxSearchSteps
	for size := 1; size <= len(down); size++ {
		var found [][]message.NodeID
		full := false // there are more than maxSets sets of this size
		forEachSubset(down, size, func(set []message.NodeID) bool {
			back := ev.reachableWith(set)
			component := ev.islands(set)
			budget -= len(needs) + len(ev.d.Nodes)
			if budget <= 0 {
				return false
			}

			// A need is met if enough of its members would respond, and a quorum of them could also reach each other.
			unmet := func(n need) bool { return !satisfied(n, back) || !joined(n, component) }
			if slices.ContainsFunc(needs, unmet) {
				return true // try the next subset
			}
			full = len(found) == maxSets
			if !full {
				found = append(found, slices.Clone(set))
			}
			return !full
		})
		if len(found) > 0 {
			return found, budget > 0 && !full
		}
		if budget <= 0 {
			break
		}
	}

	// No subset suffices, or the budget is used up. Fall back to a search that ignores the topology. A need with k <= 0 has
	// enough members and lacks only a relay, which that search cannot find, so omit those needs.
	needs = slices.DeleteFunc(needs, func(n need) bool { return n.k <= 0 })
	sets, _ = minimalSets(needs)
	return sets, false
}

// joined reports whether one component of the network has a quorum of a need's members. The quorum is the members that already
// serve, plus n.k more. component maps each node to its component.
func joined(n need, component func(message.NodeID) message.NodeID) bool {
	if len(n.with) == 0 { // a full mesh, or no member serves
		return true
	}
	members := map[message.NodeID]int{}
	for _, x := range slices.Concat(n.with, n.of) {
		c := component(x)
		members[c]++
		if members[c] >= n.k+len(n.with) {
			return true
		}
	}
	return false
}

// reachableWith returns the nodes that would respond if those in set returned: all that have a path to a node that responds now
// or, if none does, to set[0].
func (ev *evaluator) reachableWith(set []message.NodeID) map[message.NodeID]bool {
	living := func(n message.NodeID) bool {
		_, answers := ev.answers(n)
		return answers || ev.states[n] == silent || slices.Contains(set, n)
	}

	reached := map[message.NodeID]bool{}
	var queue []message.NodeID
	for _, n := range ev.d.Present() {
		if _, answers := ev.answers(n.ID); answers {
			queue = append(queue, n.ID)
			reached[n.ID] = true
		}
	}
	if len(queue) == 0 {
		queue = append(queue, set[0])
		reached[set[0]] = true
	}

	for len(queue) > 0 {
		at := queue[0]
		queue = queue[1:]
		for _, e := range ev.d.Links() {
			to := e.B
			if e.B == at {
				to = e.A
			} else if e.A != at {
				continue
			}
			if !reached[to] && living(to) {
				reached[to] = true
				queue = append(queue, to)
			}
		}
	}
	return reached
}

// forEachSubset calls f with each subset of the given size, in order, until f returns false.
func forEachSubset(of []message.NodeID, size int, f func([]message.NodeID) bool) {
	set := make([]message.NodeID, 0, size)
	var rest func(from int) bool
	rest = func(from int) bool {
		if len(set) == size {
			return f(set)
		}
		for i := from; i <= len(of)-(size-len(set)); i++ {
			set = append(set, of[i])
			if !rest(i + 1) {
				return false
			}
			set = set[:len(set)-1]
		}
		return true
	}
	rest(0)
}
