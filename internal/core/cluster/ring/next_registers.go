package ring

import (
	"slices"

	"dmalloc/message"
)

// This file has the planner's rule for the members that replicate registers.

// moveRegisters keeps the registers on the usable nodes. It lets a reconfiguration in progress finish first, unless that is
// waiting for a dead node.
func (p *planner) moveRegisters() (Change, bool) {
	r := p.d.Registers
	if len(r.Members) == 0 {
		return Change{}, false
	}

	wanted := r.Members  // the members that the registers have, or are moving to
	if len(r.Next) > 0 { // a reconfiguration is in progress
		wanted = r.Next
		if !slices.ContainsFunc(r.Next, func(m message.Member) bool { return p.dead(m.Node) }) {
			return Change{}, false
		}
	}

	nodes := p.registerNodes(wanted)
	if p.d.Settings.Signed {
		nodes = p.padSigned(nodes)
	}
	// Propose the change only if it would alter the list of nodes.
	same := len(wanted) == len(nodes)
	for i := range wanted {
		same = same && wanted[i].Node == nodes[i]
	}
	return Change{Op: message.REGCHANGE, Nodes: nodes, Epoch: p.d.Epoch}, !same
}

// registerNodes returns the nodes that should store the registers. now has the members that the registers have or are moving to.
//
// Normally the result is all usable nodes. If a user has chosen the members (Chosen), it is the first of these that is not empty:
//
//  1. The nodes of now that stay in the cluster. During a reconfiguration dead ones are dropped too, because every operation then
//     also needs a quorum of the new members.
//  2. The current members that stay in the cluster, dead or not.
//  3. All usable nodes.
func (p *planner) registerNodes(now []message.Member) []message.NodeID {
	if !p.d.Chosen {
		return p.usable
	}
	changing := len(p.d.Registers.Next) > 0
	stay := p.staying(now, func(n message.NodeID) bool { return !changing || !p.dead(n) })
	if len(stay) == 0 {
		stay = p.staying(p.d.Registers.Members, func(message.NodeID) bool { return true })
	}
	if len(stay) == 0 {
		return p.usable
	}
	return stay
}

// padSigned adds nodes until signed registers have their full number of replicas. A dead member is better than smaller quorums.
func (p *planner) padSigned(nodes []message.NodeID) []message.NodeID {
	// The candidates are, in order: the usable nodes, the next and the present members, and any node that stays in the cluster.
	all := func(message.NodeID) bool { return true }
	more := slices.Concat(p.usable, p.staying(p.d.Registers.Next, all), p.staying(p.d.Registers.Members, all))
	for _, n := range p.d.Nodes {
		if !n.Gone && !n.Leaving {
			more = append(more, n.ID)
		}
	}

	nodes = slices.Clone(nodes)
	for _, n := range more {
		if len(nodes) < FullMembers(p.d) && !slices.Contains(nodes, n) {
			nodes = append(nodes, n)
		}
	}
	slices.Sort(nodes)
	return nodes
}

// staying returns the nodes of the members that are neither gone nor leaving and that satisfy may.
func (p *planner) staying(members []message.Member, may func(message.NodeID) bool) (stay []message.NodeID) {
	for _, m := range members {
		if n := p.d.Nodes[m.Node]; !n.Gone && !n.Leaving && may(m.Node) {
			stay = append(stay, m.Node)
		}
	}
	return stay
}
