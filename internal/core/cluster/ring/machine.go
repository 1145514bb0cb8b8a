package ring

import (
	"fmt"
	"math/bits"
	"slices"

	"dmalloc/message"
)

// This file reduces the nodes' --memory to what their machines and cgroups can hold (RING9). It counts what the nodes may be asked
// to store, and not what they use now, because an allocation is granted before its pages take any memory.
//
// The directory applies these rules, so the constants and the arithmetic may change only with the data format.

const (
	// processMemory is what a node needs besides its pages: message.Overhead and the default cache.
	processMemory = 256 << 20
	// The pages get at least 1/leastHeapDivisor of a limit. Many nodes on a small machine would otherwise have no heap at all. They
	// can do with less than processMemory each, because they then collect their garbage sooner.
	leastHeapDivisor = 4
	// maxMemory is the most --memory that a node can use. Larger values count as this one, so that no sum overflows.
	maxMemory = message.MaxCompany * message.WindowSize
)

// Allowance is the memory that a node may use.
type Allowance struct {
	Bytes    uint64    // for its pages
	Process  uint64    // for everything else: processMemory, or less if many nodes share a small machine
	Shortage *Shortage // why Bytes is less than the node's --memory, or nil if it is not
}

// Crowded reports whether the node shares a limit with so many others that it has less than usual for everything but its pages.
func (a Allowance) Crowded() bool { return a.Process > 0 && a.Process < processMemory }

// Shortage describes a limit that cannot hold the --memory of the nodes that share it.
type Shortage struct {
	Limit  message.MemoryLimit
	Nodes  int    // how many share the limit
	Memory uint64 // the sum of their --memory
	Fits   uint64 // how much of that the limit can hold
	Enough uint64 // the limit that would hold all of it
}

// Allowances returns the allowance of each node, by ID.
func Allowances(d *message.Directory) []Allowance {
	all := make([]Allowance, len(d.Nodes))
	for id := range all {
		all[id] = Allowance{Bytes: d.Memory(message.NodeID(id)), Process: processMemory}
	}

	groups := sharedLimits(d)
	if len(groups) == 0 {
		return all
	}

	needs, busiest := nodeNeeds(d)
	for _, g := range groups {
		process := (g.limit.Bytes - pageMemory(g.limit, len(g.nodes))) / uint64(len(g.nodes))
		for _, n := range g.nodes {
			all[n].Process = min(all[n].Process, process)
		}

		short := shortage(g.limit, g.memories, busiest)
		if short == nil {
			continue
		}
		for i, share := range g.divide(short.Fits, needs) {
			spills := g.memories[i] == 0
			if a := &all[g.nodes[i]]; !spills && share < a.Bytes {
				a.Bytes = share
				a.Shortage = short
			}
		}
	}
	return all
}

// ShortageOf returns the shortage of a planned cluster whose nodes all share one limit, or nil if its --memory fits. It assumes the
// default numbers of companies and replicas.
func ShortageOf(limit message.MemoryLimit, nodes int, memory uint64) *Shortage {
	const companiesPerNode = 3
	return shortage(limit, slices.Repeat([]uint64{min(memory, maxMemory)}, nodes), companiesPerNode)
}

// shortage checks whether a limit holds nodes with the given --memory, each of which is divided among the given number of companies.
// It returns nil if so.
//
// Besides its pages and processMemory, a node needs space for a second copy of one company, while it writes or loads a snapshot.
func shortage(limit message.MemoryLimit, memories []uint64, companies uint64) *Shortage {
	const mib = 1 << 20
	s := &Shortage{Limit: limit, Nodes: len(memories)}
	var secondCopies uint64
	for _, memory := range memories {
		s.Memory += memory
		secondCopies += memory / companies / mib * mib // rounded down, so that a limit that an operator has rounded suffices
	}

	forPages := pageMemory(limit, s.Nodes)
	wanted := s.Memory + secondCopies
	if wanted <= forPages {
		return nil
	}
	s.Fits = scale(forPages, companies, companies+1)
	s.Enough = min(wanted+uint64(s.Nodes)*processMemory, wanted*leastHeapDivisor)
	return s
}

// pageMemory returns the part of a limit that the given number of nodes may use for pages, including their second copies.
func pageMemory(limit message.MemoryLimit, nodes int) uint64 {
	processes := min(limit.Bytes, uint64(nodes)*processMemory)
	return max(limit.Bytes-processes, limit.Bytes/leastHeapDivisor)
}

// group is the nodes that share a limit.
type group struct {
	limit    message.MemoryLimit
	nodes    []message.NodeID
	memories []uint64 // the --memory of each node, or 0 if its pages are on disk
}

// sharedLimits returns each recorded limit with the nodes that share it. A dead node counts, because it may be restarted. So does
// one that has yet to record its machine, if its host is that of a node that has.
func sharedLimits(d *message.Directory) []group {
	ofHost := map[string]*message.Machine{}
	for _, n := range d.Nodes {
		if n.Machine != nil && !n.Gone {
			ofHost[n.Host] = n.Machine
		}
	}

	var groups []group
	index := map[uint64]int{} // of a limit's group, by the limit's ID
	for _, n := range d.Nodes {
		machine := n.Machine
		if machine == nil {
			machine = ofHost[n.Host]
		}
		if machine == nil || n.Gone {
			continue
		}
		memory := min(d.Memory(n.ID), maxMemory)
		if machine.Spills {
			memory = 0
		}

		for _, limit := range machine.Limits {
			if _, known := index[limit.ID]; !known {
				index[limit.ID] = len(groups)
				groups = append(groups, group{limit: limit})
			}
			g := &groups[index[limit.ID]]
			if limit.Bytes < g.limit.Bytes { // the limit was changed, and only some of the nodes have reported that
				g.limit = limit
			}
			g.nodes = append(g.nodes, n.ID)
			g.memories = append(g.memories, memory)
		}
	}
	return groups
}

// nodeNeeds returns the bytes that the companies of each node are recorded to need, and the largest number of companies on a node.
func nodeNeeds(d *message.Directory) (needs []uint64, busiest uint64) {
	needs = make([]uint64, len(d.Nodes))
	counts := make([]uint64, len(d.Nodes))
	for i := 1; i < len(d.Companies); i++ {
		c := &d.Companies[i]
		for _, n := range c.OwnerNodes() {
			needs[n] += neededPages(c) * message.PageSize
			counts[n]++
		}
	}
	return needs, max(1, slices.Max(counts))
}

// divide returns the share of each node of g in the given bytes. Stored data cannot move, so the nodes' needs come first. The rest
// is divided in proportion to the --memory that is still unused.
func (g group) divide(bytes uint64, needs []uint64) []uint64 {
	shares := make([]uint64, len(g.nodes))
	var needed, unused uint64
	for i, n := range g.nodes {
		shares[i] = min(needs[n], g.memories[i])
		needed += shares[i]
		unused += g.memories[i] - shares[i]
	}

	for i, need := range shares {
		if needed > bytes {
			shares[i] = scale(bytes, need, needed)
		} else if unused > 0 {
			shares[i] += scale(bytes-needed, g.memories[i]-need, unused)
		}
	}
	return shares
}

// scale returns n * part / whole without overflow. part must not exceed whole.
func scale(n, part, whole uint64) uint64 {
	high, low := bits.Mul64(n, part)
	quotient, _ := bits.Div64(high, low, whole)
	return quotient
}

// Limiter returns the owner of a company whose shortage limits the company's capacity. The shortage is nil if there is none.
func Limiter(d *message.Directory, c *message.Company) (message.NodeID, *Shortage) {
	all := Allowances(d)
	smallest := message.NoNode
	for _, n := range c.OwnerNodes() {
		if smallest == message.NoNode || all[n].Bytes < all[smallest].Bytes {
			smallest = n
		}
	}
	if smallest == message.NoNode {
		return message.NoNode, nil
	}
	return smallest, all[smallest].Shortage
}

// Cause explains why some company has less capacity than the --memory of its owners would give it, or returns "" if none has.
func Cause(d *message.Directory) string {
	for id, a := range Allowances(d) {
		if a.Shortage != nil && HasReplica(d, message.NodeID(id)) {
			return a.Shortage.Text(message.NodeID(id))
		}
	}
	return ""
}

// Text describes the shortage as that of one of its nodes.
func (s *Shortage) Text(id message.NodeID) string {
	place := "machine"
	if s.Limit.Cgroup {
		place = "cgroup (container)"
	}
	text := fmt.Sprintf("the %s of node %s has %s of memory", place, id, message.RoughSize(s.Limit.Bytes))
	if s.Nodes == 1 {
		return text + fmt.Sprintf(", which holds only %s of the node's --memory of %s", message.RoughSize(s.Fits), message.RoughSize(s.Memory))
	}
	return text + fmt.Sprintf(" for %d nodes, which holds only %s of their total --memory of %s",
		s.Nodes, message.RoughSize(s.Fits), message.RoughSize(s.Memory))
}

// Advice says how to end the shortage.
func (s *Shortage) Advice() string {
	unit := uint64(1 << 20)
	if s.Enough > 4<<30 {
		unit = 1 << 30
	}
	enough := message.RoughSize((s.Enough + unit - 1) / unit * unit) // rounded up, so that it does suffice
	if s.Nodes == 1 {
		return fmt.Sprintf("provide %s, lower --memory, or use --spill", enough)
	}
	return fmt.Sprintf("provide %s, lower --memory, run fewer nodes there, or use --spill", enough)
}
