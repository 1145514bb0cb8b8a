package health

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// partial returns Report.Partial. A company that looks unavailable may be serving elsewhere if a majority of its owners neither
// answers nor is known to be down (HEALTH6).
func (ev *evaluator) partial() string {
	unseen := func(n message.NodeID) bool { return ev.states[n] == silent || ev.states[n] == unknown }
	doubtful := 0 // companies that may be serving elsewhere
	for _, c := range ev.report.Companies {
		owners := 0
		for _, n := range c.Missing {
			if unseen(n) {
				owners++
			}
		}
		if 2*owners > len(c.Owners) {
			doubtful++
		}
	}
	if doubtful == 0 {
		return ""
	}

	var seen []message.NodeID
	others := 0
	for _, n := range ev.report.Nodes {
		if n.Answers {
			seen = append(seen, n.ID)
		} else if unseen(n.ID) {
			others++
		}
	}

	whose := "only the view of " + nodes(seen)
	switch {
	case len(seen) == 0:
		whose = "no node's view"
	case len(seen) > maxNamedViewers:
		whose = "only the view of " + plural.Count(len(seen), "node")
	}
	return fmt.Sprintf("%s: %s that cannot be reached from here may still be serving %s",
		whose, plural.Count(others, "node"), plural.Count(doubtful, "company"))
}

// maxNamedViewers limits the nodes that Report.Partial lists.
const maxNamedViewers = 5

// cutByTopology adds the pairs of responding nodes to ev.cuts that have no path of running nodes between them. Only a caller with
// direct connections to the nodes gets replies from both nodes of such a pair.
func (ev *evaluator) cutByTopology() {
	if len(ev.d.Links()) == 0 {
		return
	}

	root := ev.islands(nil)
	groups := map[message.NodeID][]message.NodeID{}
	for _, n := range ev.report.Nodes {
		if n.Answers {
			groups[root(n.ID)] = append(groups[root(n.ID)], n.ID)
		}
	}

	for x, from := range groups {
		for y, to := range groups {
			if x == y {
				continue
			}
			for _, a := range from {
				for _, b := range to {
					ev.cuts[[2]message.NodeID{a, b}] = true
				}
			}
		}
	}
}

// islands finds the connected components of the network, assuming that the nodes in revived are running too. It returns a
// function that maps each node to a representative of its component. Two nodes have the same representative if a path of running
// nodes connects them.
func (ev *evaluator) islands(revived []message.NodeID) func(message.NodeID) message.NodeID {
	parent := map[message.NodeID]message.NodeID{} // a union-find forest
	var root func(message.NodeID) message.NodeID
	root = func(n message.NodeID) message.NodeID {
		if up, ok := parent[n]; ok {
			parent[n] = root(up)
			return parent[n]
		}
		return n
	}

	relays := func(n message.NodeID) bool {
		state := ev.states[n]
		running := state != "" && state != "dead" && state != "paused"
		return running || slices.Contains(revived, n)
	}
	for _, e := range ev.d.Links() {
		if a, b := root(e.A), root(e.B); a != b && relays(e.A) && relays(e.B) {
			parent[a] = b
		}
	}
	return root
}
