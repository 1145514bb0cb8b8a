package ring

import (
	"maps"
	"slices"

	"dmalloc/message"
)

// This file runs the planner ahead on a copy of the directory, so that commands and reports can say what it will do. A prediction
// repeatedly asks some of the planner's rules (next.go) for a change, and applies it to the copy as if it had finished at once.
//
// Two kinds of change occur. A MOVE adds, replaces or removes a replica. A NEEDS records the companies' usage, by which the
// nodes' memory is then divided instead of equally. After either, the companies' capacities are computed again.

// rule is one of the planner's rules.
type rule func(*planner) (Change, bool)

// first returns the change of the first rule that has one.
func (p *planner) first(rules ...rule) (Change, bool) {
	for _, next := range rules {
		change, ok := next(p)
		if ok {
			return change, true
		}
	}
	return Change{}, false
}

// without predicts the owners and capacities after a node has left.
func without(d *message.Directory, id message.NodeID) *message.Directory {
	return settle(withLeaving(d, id))
}

// withLeaving returns a copy of d in which a node has begun to leave.
func withLeaving(d *message.Directory, id message.NodeID) *message.Directory {
	d = d.Clone()
	d.Nodes[id].Leaving = true
	return d
}

// settle predicts the owners and capacities after the planner's moves, if all nodes are up and all data fits.
func settle(d *message.Directory) *message.Directory {
	return exhaust(d, Liveness{}, (*planner).replace, (*planner).trim, (*planner).balance)
}

// exhaust predicts the owners and capacities once some rules have no more changes. It assumes that all data fits.
func exhaust(d *message.Directory, b Liveness, rules ...rule) *message.Directory {
	b.Used = nil
	d = withMovesFinished(d)
	for { // terminates by RING5
		change, ok := newPlanner(d, b).first(rules...)
		if !ok {
			return d
		}
		complete(d, change)
	}
}

// withMovesFinished returns a copy of d in which no membership change is in progress.
func withMovesFinished(d *message.Directory) *message.Directory {
	d = placementOf(d) // a copy whose companies may be changed
	for i := range d.Companies {
		c := &d.Companies[i]
		c.Owners = finalOwners(c)
		for at := range c.Owners {
			c.Owners[at].Joining = false
		}
	}
	SetCapacities(d)
	return d
}

// complete applies NEEDS or a whole MOVE to d.
func complete(d *message.Directory, change Change) {
	if change.Op == message.NEEDS {
		SetNeeds(d, change.Needs)
		return
	}

	c := d.Company(change.Move.Company)
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Replica == change.Move.From })
	added := message.Owner{Node: change.Move.Node, Replica: c.Next}
	switch {
	case at < 0: // the move only adds a replica
		c.Owners = append(c.Owners, added)
	case added.Node == message.NoNode:
		c.Owners = slices.Delete(c.Owners, at, at+1)
	default:
		c.Owners[at] = added
	}
	c.Next++
	SetCapacities(d)
}

// Unplaced predicts the companies that will be left waiting for a new replica, because it fits on none of the nodes that could
// own it (RING8). It omits those that lack a majority or such a node, which more space would not help.
func Unplaced(d *message.Directory, b Liveness) []message.CompanyID {
	d = withMovesFinished(d)
	unplaced := map[message.CompanyID]bool{}
	for { // terminates by RING5
		p := newPlanner(d, b)
		p.unplaced = unplaced // repairs only add replicas to nodes, so a company that did not fit need not be tried again
		// Repair what can be repaired. If some company did not fit, see whether removing or moving other replicas makes space.
		change, ok := p.replace()
		if !ok && len(unplaced) > 0 {
			change, ok = p.first((*planner).trim, (*planner).balance)
			if ok { // it may have made space
				clear(unplaced)
			}
		}
		if !ok {
			return slices.Sorted(maps.Keys(unplaced))
		}
		complete(d, change)
	}
}

// MemoryToReplace returns a --memory with which the planner could move every replica of the dead nodes to the node that it
// prefers. It returns 0 if the nodes already have enough. It is much faster than Unplaced, but it does not try other nodes, so
// less memory may suffice.
func MemoryToReplace(d *message.Directory, b Liveness) uint64 {
	wanted := withHeadroom(b.Used()) // the capacities with which no company would be nearly full
	var largest uint64
	for _, bytes := range wanted {
		largest = max(largest, bytes)
	}
	if anyPlacementFits(d, b.Dead, largest) {
		return 0
	}

	next := exhaust(d, b, (*planner).replace)
	_, why := Fit(d, next, wanted) // why is empty if the data fits
	if why == "" {
		return 0
	}

	// It does not fit. Compute the memory with which every node could give its companies the wanted capacities.
	SetNeeds(next, wanted)
	return memoryForNeeds(next)
}

// anyPlacementFits is a quick test of the worst case: the node with the least memory has the most replicas, and also takes all
// those of the dead nodes. It reports whether equal shares would even then cover largest bytes. It saves running the planner for
// each node of a large cluster.
func anyPlacementFits(d *message.Directory, dead func(message.NodeID) bool, largest uint64) bool {
	load := make([]uint64, len(d.Nodes))
	var moved uint64
	for _, c := range d.Companies[1:] {
		for _, o := range c.Owners {
			load[o.Node]++
			if dead(o.Node) {
				moved++
			}
		}
	}

	needed := (slices.Max(load) + moved) * (largest + message.PageSize) // shares are whole pages
	return !slices.ContainsFunc(Allowances(d), func(a Allowance) bool { return a.Bytes < needed })
}
