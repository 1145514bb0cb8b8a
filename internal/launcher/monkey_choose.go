package launcher

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/message"
)

// PlannedFault is a fault that the monkey plans to inject. Its target node is chosen at injection time.
type PlannedFault struct {
	After    time.Duration // the delay from the start of the previous fault
	Duration time.Duration
	Kind     string            // kill, pause, partition, oneway, slow, drop, disk-slow, memory
	At       string            // message.MonkeyLeaders, or MonkeyBackups for followers; empty: any node
	Company  message.CompanyID // the company whose leader or follower is targeted, if possible
	Pick     int               // selects among equivalent targets
	All      bool              // oneway: drop the node's messages to all other nodes, not just to one
	Amount   string            // for slow, drop and disk-slow, such as 50ms or 10%
	Seed     uint64            // for memory: selects the bit
}

// removesNode reports whether the fault makes its target unavailable to its companies. A flip in memory does that to
// one of them, while the replica is repaired.
func (p PlannedFault) removesNode() bool {
	return p.hitsProcess() || p.Kind == "partition" || p.Kind == "oneway"
}

// hitsProcess reports whether the fault is an event in its target's process, as opposed to a lasting fault of its links or disk.
func (p PlannedFault) hitsProcess() bool {
	return p.Kind == "kill" || p.Kind == "pause" || p.Kind == "memory"
}

// downNodes returns the sorted IDs of the nodes that are unavailable to some company or register.
func downNodes(r health.Report) []message.NodeID {
	all := slices.Clone(r.Registers.Down)
	for _, c := range r.Companies {
		all = slices.Concat(all, c.Missing, c.Broken, c.CutOff) // the owners that are unavailable, for three kinds of reasons
	}
	slices.Sort(all)
	return slices.Compact(all)
}

// faultTolerance returns how many nodes may be down at once, assuming that any two may share a company or register.
func faultTolerance(r health.Report) int {
	smallestGroup := min(len(r.Nodes), r.Cluster.Replicas, max(1, r.Cluster.RegisterReplicas))
	minority := (smallestGroup - 1) / 2
	if r.Cluster.Signed { // signed registers tolerate Byzantine replicas, and so need more than a majority
		return min(minority, signed.MaxFaulty(r.Cluster.RegisterReplicas))
	}
	return minority
}

// victims returns the nodes that the fault may target, in order of preference.
func (p PlannedFault) victims(r health.Report) (all []message.NodeID) {
	add := func(n message.NodeID) {
		if !slices.Contains(all, n) {
			all = append(all, n)
		}
	}

	leads := map[message.NodeID]bool{}
	preferred := 0 // the index of p.Company
	for i, c := range r.Companies {
		if c.Leader != nil {
			leads[*c.Leader] = true
		}
		if c.ID == p.Company {
			preferred = i
		}
	}
	companies := slices.Concat(r.Companies[preferred:], r.Companies[:preferred]) // rotated, so that p.Company comes first

	switch p.At {
	case message.MonkeyLeaders:
		for _, c := range companies {
			if c.Leader != nil {
				add(*c.Leader)
			}
		}
	case message.MonkeyBackups:
		for _, leadsAnother := range []bool{false, true} { // prefer nodes that lead no company
			for _, c := range companies {
				for i := range c.Owners {
					n := c.Owners[(i+p.Pick)%len(c.Owners)]
					follows := c.Leader != nil && n != *c.Leader
					if follows && leads[n] == leadsAnother {
						add(n)
					}
				}
			}
		}
	default:
		for i := range r.Nodes {
			add(r.Nodes[(i+p.Pick)%len(r.Nodes)].ID)
		}
	}
	return all
}

// choose picks a target in the current cluster, and returns the fault as a shell command. It returns false if every choice would
// put a majority at risk (CLUSTER14). edges is the topology, or empty for a full mesh.
func (p PlannedFault) choose(r health.Report, edges []message.Edge) (words string, victim message.NodeID, ok bool) {
	guardMajority := p.removesNode() && !plantedBlind // plantedBlind is an injected bug for tests, and normally false
	if guardMajority && len(downNodes(r))+1 > faultTolerance(r) {
		return "", 0, false
	}

	for _, n := range p.victims(r) {
		i := slices.IndexFunc(r.Nodes, func(x health.Node) bool { return x.ID == n })
		if i < 0 {
			continue
		}
		node := &r.Nodes[i]
		healthy := node.Answers && node.State == "alive"
		indispensable := guardMajority && node.KillCosts != "" // some company would lose its majority without the node
		if !healthy || indispensable {
			continue
		}

		// A fault of the process has been checked above. Any other is checked for each command, because it depends on the links.
		for _, words := range p.commands(n, r, edges) {
			if p.hitsProcess() || r.CutCosts(words) == "" { // CutCosts is "" if the network fault leaves every company a majority
				return words, n, true
			}
		}
	}
	return "", 0, false
}

// commands returns the shell commands that could apply the fault to node n.
func (p PlannedFault) commands(n message.NodeID, r health.Report, edges []message.Edge) (all []string) {
	var others []message.NodeID // the other nodes that answer, in an order that p.Pick rotates
	for i := range r.Nodes {
		other := r.Nodes[(i+p.Pick)%len(r.Nodes)]
		if other.ID != n && other.Answers {
			others = append(others, other.ID)
		}
	}
	names := make([]string, len(others))
	for i, other := range slices.Sorted(slices.Values(others)) {
		names[i] = other.String()
	}

	switch p.Kind {
	case "kill", "pause":
		return []string{p.Kind + " " + n.String()}
	case "memory":
		return []string{fmt.Sprintf("corrupt %s --seed %d", n, p.Seed)}
	case "disk-slow":
		return []string{fmt.Sprintf("disk slow %s %s", n, p.Amount)}
	case "partition":
		return []string{fmt.Sprintf("partition %s|%s", n, strings.Join(names, ","))}
	case "oneway":
		if p.All {
			return []string{fmt.Sprintf("partition %s>%s", n, strings.Join(names, ","))}
		}
	}

	// The remaining faults affect a single link, so there is one command for each neighbor.
	for _, other := range others {
		if !areLinked(edges, n, other) {
			continue
		}
		if p.Kind == "oneway" {
			all = append(all, fmt.Sprintf("partition %s>%s", n, other))
		} else {
			all = append(all, fmt.Sprintf("%s %s %s %s", p.Kind, n, other, p.Amount))
		}
	}
	return all
}

// areLinked reports whether a topology has a direct link between two nodes. An empty topology is a full mesh.
func areLinked(edges []message.Edge, a, b message.NodeID) bool {
	if len(edges) == 0 {
		return true
	}
	return slices.ContainsFunc(edges, func(e message.Edge) bool {
		return (e.A == a && e.B == b) || (e.A == b && e.B == a)
	})
}
