package ring

import (
	"math"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

const (
	oneMiB = 1 << 20
	oneGiB = 1 << 30
)

// onMachines plans a cluster whose nodes have the given --memory and limits. Each has a host of its own.
func onMachines(nodes int, memory uint64, limits func(id uint64) []message.MemoryLimit) *message.Directory {
	d := Plan(message.Settings{Nodes: nodes, Replicas: 3, Memory: memory}, nil)
	for id := range d.Nodes {
		d.Nodes[id].Host = message.NodeID(id).String()
		d.Nodes[id].Machine = &message.Machine{Limits: limits(uint64(id))}
	}
	SetCapacities(d)
	return d
}

func allWith(bytes uint64) func(uint64) []message.MemoryLimit {
	return func(uint64) []message.MemoryLimit { return []message.MemoryLimit{{Bytes: bytes}} }
}

func eachWith(bytes uint64) func(uint64) []message.MemoryLimit {
	return func(id uint64) []message.MemoryLimit { return []message.MemoryLimit{{ID: id, Bytes: bytes}} }
}

func TestAllowances(t *testing.T) {
	nested := func(id uint64) []message.MemoryLimit {
		return []message.MemoryLimit{{ID: 99, Bytes: 3 * oneGiB}, {ID: id, Bytes: 2 * oneGiB, Cgroup: true}}
	}
	for _, c := range []struct {
		name   string
		nodes  int
		memory uint64
		limits func(uint64) []message.MemoryLimit
		want   uint64
	}{
		{"containers of the manual's size", 3, oneGiB, eachWith(1621 * oneMiB), oneGiB},
		{"the manual's example", 3, 12 * oneGiB, eachWith(17 * oneGiB), 12 * oneGiB},
		{"one machine of the manual's size", 5, oneGiB, allWith(5 * 1621 * oneMiB), oneGiB},
		{"small containers", 3, oneGiB, eachWith(512 * oneMiB), 192 * oneMiB},
		{"containers that fit, on a machine that does not", 3, oneGiB, nested, 576 * oneMiB},
		{"many nodes on a small machine", 16, oneGiB, allWith(oneGiB), 12 * oneMiB},
		{"many small nodes on a small machine", 20, 3 * oneMiB, allWith(oneGiB), 3 * oneMiB},
		{"the largest --memory", 4, math.MaxUint64, allWith(5 * oneGiB), 768 * oneMiB},
	} {
		d := onMachines(c.nodes, c.memory, c.limits)
		for id, a := range Allowances(d) {
			if short := c.want < c.memory; a.Bytes != c.want || (a.Shortage != nil) != short {
				t.Errorf("%s: node %d has %+v, want %d bytes", c.name, id, a, c.want)
			}
		}
	}
}

func TestWhichNodesShareALimit(t *testing.T) {
	for _, c := range []struct {
		name         string
		change       func(n *message.Node) // of node 3
		first, other uint64                // the allowances of nodes 0 and 3, in MiB
	}{
		{"all", func(*message.Node) {}, 576, 576},
		{"not started yet, on the same host", func(n *message.Node) { n.Machine, n.Host = nil, "0" }, 576, 576},
		{"not started yet, on another host", func(n *message.Node) { n.Machine = nil }, 832, 1024},
		{"removed", func(n *message.Node) { n.Gone = true }, 832, 1024},
		{"with --spill", func(n *message.Node) { n.Machine.Spills = true }, 768, 1024},
	} {
		d := onMachines(4, oneGiB, allWith(4*oneGiB))
		c.change(&d.Nodes[3])
		all := Allowances(d)
		if first, other := all[0].Bytes/oneMiB, all[3].Bytes/oneMiB; first != c.first || other != c.other {
			t.Errorf("%s: the nodes have %d and %d MiB, want %d and %d", c.name, first, other, c.first, c.other)
		}
	}
}

// A packed heap has all its data in one company, which the idle nodes of the machine must make space for.
func TestNeedsComeBeforeEqualAllowances(t *testing.T) {
	d := onMachines(20, oneGiB, allWith(8*oneGiB))
	SetNeeds(d, Usage{1: 340 * oneMiB})
	if got := d.Company(1).Capacity; got < 340*oneMiB {
		t.Errorf("company 1 has a capacity of %d, want at least its need", got)
	}
}

// RING9
func TestCapacitiesFitTheMachine(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		nodes := rapid.IntRange(1, 200).Draw(t, "nodes")
		ram := rapid.Uint64Range(128*oneMiB, 64*oneGiB).Draw(t, "RAM")
		d := onMachines(nodes, oneGiB, allWith(ram))
		companies := rapid.IntRange(1, len(d.Companies)-1)
		needs := Usage{}
		for range rapid.IntRange(0, 8).Draw(t, "companies with data") {
			needs[message.CompanyID(companies.Draw(t, "company"))] = rapid.Uint64Range(0, 300*oneMiB).Draw(t, "need")
		}
		SetNeeds(d, needs)

		var promised uint64
		for _, c := range d.Companies[1:] {
			if c.Capacity == 0 {
				t.Fatalf("company %s has no capacity", c.ID)
			}
			promised += c.Capacity * uint64(len(c.Owners))
		}
		forPages := max(ram/leastHeapDivisor, ram-min(ram, uint64(nodes)*processMemory))
		if promised > forPages {
			t.Fatalf("%d bytes are promised, but only %d are available", promised, forPages)
		}
	})
}
