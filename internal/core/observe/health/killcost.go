package health

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// This file predicts which companies a further fault would make unavailable. The text that names them is the fault's cost. The
// shell shows it to the user, and the monkey avoids network faults that have one.
//
//	setKillCosts  the cost of losing one node, which the report stores in Node.KillCosts
//	KillCosts     the cost of losing several nodes at once
//	CutCosts      the cost of one more network fault
//
// Each asks canElect twice: for the cluster as it is, and with the fault. A company that cannot elect a leader now adds no cost.
//
// Only setKillCosts knows the topology. A component is a set of nodes that can reach each other, directly or through relays. In
// the chain 0-1-2, the loss of node 1 leaves the components {0} and {2}. A company that only nodes 0 and 2 own then has no
// majority, although both are running.

// setKillCosts records, for each node, which companies would lose their majority if it were killed, paused or isolated. If the
// network is not a full mesh, that includes the loss of the nodes that are reachable only through it.
func (ev *evaluator) setKillCosts() {
	// First find what each node costs as an owner, in the network as it is. now has each node's component, and parts counts them.
	now, parts := ev.components(message.NoNode)
	lost := map[message.NodeID][]message.CompanyID{}
	var led []Company // the companies that can elect a leader now
	for _, c := range ev.report.Companies {
		if !c.canElect(message.NoNode, ev.cuts, now) {
			continue
		}
		led = append(led, c)
		for _, n := range c.serving() {
			if !c.canElect(n, ev.cuts, now) {
				lost[n] = append(lost[n], c.ID)
			}
		}
	}

	// Then add what each node costs as a relay. If its loss splits the network, that can affect companies that it does not own.
	for i := range ev.report.Nodes {
		n := &ev.report.Nodes[i]
		then, partsWithout := ev.components(n.ID)
		if n.Answers && partsWithout > parts {
			for _, c := range led {
				if c.spansComponents(then) && !slices.Contains(lost[n.ID], c.ID) && !c.canElect(n.ID, ev.cuts, then) {
					lost[n.ID] = append(lost[n.ID], c.ID)
				}
			}
			slices.Sort(lost[n.ID])
		}
		n.KillCosts = describeLoss(lost[n.ID], "until an owner returns")
	}
}

// KillCosts describes the companies that would lose their majority without all of the given nodes. It returns "" if there are none.
func KillCosts(r Report, down []message.NodeID) string {
	span := 0   // the highest node ID plus one
	alone := "" // the cost of the first node in down that has one
	for _, n := range r.Nodes {
		span = max(span, int(n.ID)+1)
		if slices.Contains(down, n.ID) && alone == "" {
			alone = n.KillCosts // it also covers the nodes that are reachable only through n
		}
	}

	cuts := CutBy(r.Faults, span)
	var lost []message.CompanyID
	for _, c := range r.Companies {
		then := c
		then.Missing = slices.Concat(c.Missing, down)
		if c.canElect(message.NoNode, cuts, nil) && !then.canElect(message.NoNode, cuts, nil) {
			lost = append(lost, c.ID)
		}
	}
	// The loop above ignores the topology, which the cost of a single node takes into account. So prefer that cost if only one
	// node is down, or if the loop has found no loss.
	if len(down) == 1 || len(lost) == 0 {
		return alone
	}
	return describeLoss(lost, "until an owner returns")
}

// CutCosts describes the companies that would lose their majority with one more network fault, such as "partition 0|1|2". It
// returns "" if there are none.
func (r Report) CutCosts(fault string) string {
	span := 0
	for _, n := range r.Nodes {
		span = max(span, int(n.ID)+1)
	}
	now := CutBy(r.Faults, span)
	withFault := append(slices.Clone(r.Faults), Fault{Fault: fault})
	then := CutBy(withFault, span)

	var lost []message.CompanyID
	for _, c := range r.Companies {
		if c.canElect(message.NoNode, now, nil) && !c.canElect(message.NoNode, then, nil) {
			lost = append(lost, c.ID)
		}
	}
	return describeLoss(lost, "until the fault is healed")
}

// serving returns the owners that respond and run their replica, including partitioned ones.
func (c Company) serving() []message.NodeID {
	return slices.DeleteFunc(slices.Clone(c.Owners), func(n message.NodeID) bool {
		return slices.Contains(c.Missing, n) || slices.Contains(c.Broken, n)
	})
}

// canElect reports whether some owner of c could be elected after the failure of one node, which the parameter `without` names.
// message.NoNode means that no node fails. cuts are the cut links. components is the first result of evaluator.components, or nil
// to ignore the topology.
func (c Company) canElect(without message.NodeID, cuts Cuts, components []int) bool {
	living := slices.DeleteFunc(c.serving(), func(n message.NodeID) bool { return n == without })
	if components != nil { // treat the links between different components as cut too
		apart := Cuts{}
		for _, a := range living {
			for _, b := range living {
				if cuts.separates(a, b) || components[a] != components[b] {
					apart[[2]message.NodeID{a, b}] = true
				}
			}
		}
		cuts = apart
	}
	return len(MayLead(living, len(c.Owners), cuts)) > 0
}

// spansComponents reports whether c has owners in different connected components.
func (c Company) spansComponents(components []int) bool {
	first := -1
	for _, n := range c.Owners {
		at := components[n]
		if at < 0 { // the node is down or was removed, so it is in no component
			continue
		}
		if first >= 0 && at != first {
			return true
		}
		first = at
	}
	return false
}

// components returns the connected components of the network, and their number. It leaves out the node that the parameter
// `without` names. part maps each node ID to the first node of its component, or to -1 if the node is down or left out. For a
// full mesh, the results are nil and 0 whichever node is left out, so no loss appears to split it.
func (ev *evaluator) components(without message.NodeID) (part []int, parts int) {
	if len(ev.d.Settings.Topology) == 0 {
		return nil, 0
	}

	// Build the graph on the first call. A node relays if its process is running, even if it has not answered (silent).
	if ev.neighbors == nil {
		ev.neighbors = make([][]message.NodeID, len(ev.d.Nodes))
		ev.relays = make([]bool, len(ev.d.Nodes))
		for _, e := range ev.d.Links() {
			ev.neighbors[e.A] = append(ev.neighbors[e.A], e.B)
			ev.neighbors[e.B] = append(ev.neighbors[e.B], e.A)
		}
		for i := range ev.relays {
			state := ev.states[message.NodeID(i)]
			ev.relays[i] = state == "alive" || state == silent
		}
	}

	part = make([]int, len(ev.neighbors))
	for i := range part {
		part[i] = -1
	}
	var queue []message.NodeID
	visit := func(n message.NodeID, first int) {
		if part[n] < 0 && n != without && ev.relays[n] {
			part[n] = first
			queue = append(queue, n)
		}
	}

	// Search breadth first from each node that is in no component yet. The queue stays empty for any other node.
	for first := range part {
		visit(message.NodeID(first), first)
		if len(queue) == 0 {
			continue
		}
		parts++
		for ; len(queue) > 0; queue = queue[1:] {
			for _, n := range ev.neighbors[queue[0]] {
				visit(n, first)
			}
		}
	}
	return part, parts
}

// describeLoss says that the given companies would lose their majority. It returns "" if there are none.
func describeLoss(lost []message.CompanyID, until string) string {
	switch more := len(lost) - maxNamedCompanies; {
	case len(lost) == 0:
		return ""
	case len(lost) == 1 && lost[0] == 0:
		return "the directory (company 0) would lose its majority and be unavailable " + until
	case len(lost) == 1:
		return "company " + lost[0].String() + " would lose its majority and be unavailable " + until
	case more > 0:
		return fmt.Sprintf("companies %s and %d more would lose their majority and be unavailable %s",
			list(lost[:maxNamedCompanies]), more, until)
	}
	return "companies " + list(lost) + " would lose their majority and be unavailable " + until
}

// maxNamedCompanies limits the companies that describeLoss lists.
const maxNamedCompanies = 12
