package health

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// This file checks that the other nodes have space for the replicas of nodes that fail or leave. It asks the planner (package
// ring) two questions:
//
//	findUnplaced        Does a company need a new replica now, for which no node has space?
//	warnOfReplacements  Would that happen if one more node, host or zone failed?

// replacesNodes reports whether the cluster replaces dead nodes by itself.
func (ev *evaluator) replacesNodes() bool {
	_, enabled := ev.d.Settings.ReplacementDelay()
	return enabled
}

// beliefs returns the planner's input for a future in which the unreachable nodes stay away, and the nodes listed in failed are
// lost too. used is the space that each company occupies.
//
// The planner replaces the replicas of a Dead node, and chooses a Down node last for new ones. A node that is starting is about
// to return, so it does not count as Dead.
func (ev *evaluator) beliefs(used ring.Usage, failed []message.NodeID) ring.Liveness {
	away := func(n message.NodeID) bool { return ev.states[n] != "alive" || slices.Contains(failed, n) }
	return ring.Liveness{
		Dead: func(n message.NodeID) bool { return ev.replacesNodes() && away(n) && ev.states[n] != "starting" },
		Down: func(n message.NodeID) bool { return away(n) || ev.d.Nodes[n].DiskFull },
		Away: away,
		Used: func() ring.Usage { return used },
	}
}

// usage returns what each company occupies. Like the planner, it counts a company as full if none of its owners reports its size.
func (ev *evaluator) usage() ring.Usage {
	used := ring.Usage{}
	for _, c := range ev.d.Companies {
		r := ev.newestReplica(&c)
		if r.Company == c.ID { // an owner has reported
			used[c.ID] = ring.Occupied(r)
		} else {
			used[c.ID] = c.Capacity
		}
	}
	return used
}

// findUnplaced finds the companies that need a new replica for which no node has space, and says what to do.
func (ev *evaluator) findUnplaced() {
	r := &ev.report
	r.unplaced = ring.Unplaced(ev.d, ev.beliefs(ev.usage(), nil))
	if len(r.unplaced) == 0 {
		return
	}

	// A leaving node that owns such a company is stranded: it cannot leave until its replica has a new place.
	for _, id := range r.unplaced {
		for _, n := range ev.d.Company(id).OwnerNodes() {
			if ev.d.Nodes[n].Leaving {
				r.stranded = append(r.stranded, n)
			}
		}
	}

	advice := "add a node or delete data"
	if full := ev.fullDisks(); len(full) > 0 {
		advice = "free disk space on " + nodes(full) + ", " + advice
	}
	if away := ev.unanswering(false); len(away) > 0 { // false: omit the nodes that are still starting
		advice = "bring back " + nodes(away) + ", " + advice
	}
	ev.warn("%s to wait for a new replica, because it does not fit on the other nodes with space left for writes; %s",
		companies(r.unplaced), advice)
}

// fullDisks returns the reachable nodes whose disks are nearly full.
func (ev *evaluator) fullDisks() (all []message.NodeID) {
	for _, n := range ev.d.Present() {
		if n.DiskFull && ev.states[n.ID] == "alive" {
			all = append(all, n.ID)
		}
	}
	return all
}

// lacksSpace reports whether a company has fewer owners than it should, because no node has space for another.
func (ev *evaluator) lacksSpace(id message.CompanyID) bool {
	return slices.Contains(ev.report.unplaced, id) && len(ev.d.Company(id).Owners) < ring.Wanted(ev.d, id)
}

// loss is a set of nodes that may fail together.
type loss struct {
	name  string
	nodes []message.NodeID
}

// warnOfReplacements warns if the other nodes would lack the memory to replace a zone, a host or a node (HEALTH11). It is silent
// where more memory would not help, because too few nodes or no majority would be left.
func (ev *evaluator) warnOfReplacements() {
	unavailable := slices.ContainsFunc(ev.report.Companies, func(c Company) bool { return c.State == Unavailable })
	if !ev.replacesNodes() || unavailable || len(ev.report.unplaced) > 0 {
		return
	}

	used := ev.usage()
	var example string // the first loss after which some replica would not fit
	var memory uint64  // a value of --memory that suffices for every loss
	for _, l := range ev.tolerableLosses() {
		beliefs := ev.beliefs(used, l.nodes)
		enough := ring.MemoryToReplace(ev.d, beliefs)
		memory = max(memory, enough)
		// enough is 0 if the nodes have the memory already. Otherwise it is only an upper bound, so the slower Unplaced must
		// confirm that some replica really does not fit.
		if enough > 0 && example == "" && len(ring.Unplaced(ev.d, beliefs)) > 0 {
			example = l.name
		}
	}
	if example == "" {
		return
	}

	advice := "add nodes, delete data, or restart the nodes with --memory " + message.FormatSize(memory) + " or more"
	if ring.Cause(ev.d) != "" { // a larger --memory would not fit either
		advice = "add nodes on other machines, delete data, or provide more memory"
	}
	ev.warn("if %s fails, its replicas will not all fit on the other nodes, so some companies will stay under-replicated; %s", example, advice)
}

// tolerableLosses lists the zones, hosts and nodes that own companies, and without which every company keeps its majority. The
// largest come first.
func (ev *evaluator) tolerableLosses() []loss {
	domains, of := ev.domains()
	all := make([]loss, len(domains))
	for i, d := range domains {
		all[i].name = d.Kind + " " + d.Name
	}
	for _, n := range ev.d.Present() {
		for _, i := range of[n.ID] {
			all[i].nodes = append(all[i].nodes, n.ID)
		}
		all = append(all, loss{name: fmt.Sprint("node ", n.ID), nodes: []message.NodeID{n.ID}})
	}

	slices.SortStableFunc(all, func(a, b loss) int { return len(b.nodes) - len(a.nodes) })
	// A zone, a host and a node can be the same set of nodes. Of such neighbors in the list, keep only the first.
	all = slices.CompactFunc(all, func(a, b loss) bool { return slices.Equal(a.nodes, b.nodes) })
	return slices.DeleteFunc(all, func(l loss) bool { return !ev.needsReplacement(l) })
}

// needsReplacement reports whether a loss would take replicas from some companies, and the majority from none.
func (ev *evaluator) needsReplacement(l loss) bool {
	affected := false
	for _, c := range ev.report.Companies {
		serving := c.serving()
		left := len(serving)
		for _, n := range serving {
			if slices.Contains(l.nodes, n) {
				left--
			}
		}
		if 2*left <= len(c.Owners) {
			return false
		}
		// The directory (company 0) takes no capacity, so a new replica of it always fits.
		affected = affected || (c.ID != 0 && left < len(serving))
	}
	return affected
}
