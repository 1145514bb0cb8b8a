package drill

import (
	"slices"
	"time"

	"dmalloc/message"
)

// State tracks a cluster's members and active faults, as inferred from the commands run so far.
type State struct {
	nodes  []message.NodeID // current members, in ascending order
	next   message.NodeID   // the ID of the next node to join
	active []activeFault
}

// activeFault is a fault that has not ended.
type activeFault struct {
	command Command
	out     []message.NodeID // nodes that it makes, or may make, unavailable; here a lying node counts as out too
	ends    time.Duration    // when it expires; 0 means never
}

// newState returns the state of a healthy cluster. next is the ID of the next node to join.
func newState(nodes []message.NodeID, next message.NodeID) *State {
	return &State{nodes: slices.Clone(nodes), next: next}
}

// firstNodes returns the node IDs 0 to n-1.
func firstNodes(n int) []message.NodeID {
	all := make([]message.NodeID, max(0, n))
	for i := range all {
		all[i] = message.NodeID(i)
	}
	return all
}

// has reports whether n is a member.
func (s *State) has(n message.NodeID) bool { return slices.Contains(s.nodes, n) }

// Do records a command that was run at the given time. Its nodes must be node IDs, not the placeholders (victims) of a plan.
func (s *State) Do(at time.Duration, c Command) {
	s.expire(at)
	if c.Memory { // the node keeps running, and repairs itself
		return
	}
	switch c.Verb {
	case "", "reg spread": // moving registers is not a fault, and is not undone
	case "node add":
		s.nodes = append(s.nodes, s.next)
		s.next++ // IDs are not reused
	case "node remove":
		n := c.Nodes[0].Node
		s.nodes = slices.DeleteFunc(s.nodes, func(x message.NodeID) bool { return x == n })
		// The removed node's own faults end with it.
		s.active = slices.DeleteFunc(s.active, func(a activeFault) bool {
			return len(a.command.Nodes) == 1 && a.command.Nodes[0].Node == n
		})
	case "revive":
		s.end(c.Nodes[0].Node, "kill", "disk full", "corrupt", "pause")
	case "resume":
		s.end(c.Nodes[0].Node, "pause")
	case "heal":
		s.active = slices.DeleteFunc(s.active, func(a activeFault) bool { return !needsRevive(a.command.Verb) })
	default: // every other verb starts a fault
		a := activeFault{command: c, out: s.outOf(c)}
		if c.For > 0 {
			a.ends = at + c.For
		} else if c.Verb == "kill all" {
			a.ends = at + time.Second // the launcher's default
		}
		s.active = append(s.active, a)
	}
}

// needsRevive reports whether a fault outlasts a heal. A full disk does, because it may have stopped the node.
func needsRevive(verb string) bool {
	return verb == "kill" || verb == "corrupt" || verb == "disk full"
}

// expire removes the faults that have expired. A full disk stays active, because a node that it stopped needs a revive.
func (s *State) expire(at time.Duration) {
	s.active = slices.DeleteFunc(s.active, func(a activeFault) bool {
		return a.ends > 0 && a.ends <= at && a.command.Verb != "disk full"
	})
}

// end removes the faults of node n that one of the verbs started.
func (s *State) end(n message.NodeID, verbs ...string) {
	s.active = slices.DeleteFunc(s.active, func(a activeFault) bool {
		return slices.Contains(verbs, a.command.Verb) && a.command.Nodes[0].Node == n
	})
}

// outOf returns the nodes that a fault takes out: those that stop or lie, and those on the smaller sides of a partition.
func (s *State) outOf(c Command) []message.NodeID {
	switch c.Verb {
	case "kill", "pause", "disk full", "corrupt", "lie":
		return []message.NodeID{c.Nodes[0].Node}
	case "kill all":
		return slices.Clone(s.nodes)
	case "partition":
		// Find the largest group. The nodes of all other groups are out.
		largest := 0
		for i, g := range c.Groups {
			size, largestSize := len(g), len(c.Groups[largest])
			// A one-way cut drops what the first group sends. If both groups have the same size, that first group is out.
			winsTie := c.OneWay && i > 0
			if size > largestSize || (size == largestSize && winsTie) {
				largest = i
			}
		}

		var out []message.NodeID
		for i, g := range c.Groups {
			for _, w := range g {
				if i != largest {
					out = append(out, w.Node)
				}
			}
		}
		return out
	}
	return nil
}

// onlyLostPower reports whether a node is down by a power failure, and its files have not been corrupted since.
func (s *State) onlyLostPower(n message.NodeID) (only bool) {
	for _, a := range s.active {
		if c := a.command; c.targets(nodeRef(n)) {
			if c.Verb == "corrupt" {
				return false
			}
			only = only || c.Power
		}
	}
	return only
}

// Out returns the nodes that are down, paused, cut off or lying, in ascending order.
func (s *State) Out(at time.Duration) []message.NodeID {
	s.expire(at)
	var out []message.NodeID
	for _, a := range s.active {
		out = append(out, a.out...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// HealCommands returns the commands that end all active faults: resumes first, then a heal for links and disks, then revives.
func (s *State) HealCommands() []Command {
	var resumes, revives []Command
	for _, n := range s.nodes {
		for _, a := range s.active {
			if len(a.command.Nodes) != 1 || a.command.Nodes[0].Node != n {
				continue
			}
			if a.command.Verb == "pause" {
				resumes = append(resumes, Command{Verb: "resume", Nodes: []NodeRef{nodeRef(n)}})
			}
			if needsRevive(a.command.Verb) {
				revives = append(revives, Command{Verb: "revive", Nodes: []NodeRef{nodeRef(n)}})
				break
			}
		}
	}
	return slices.Concat(resumes, []Command{{Verb: "heal"}}, revives)
}
