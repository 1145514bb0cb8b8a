package ring

import (
	"cmp"
	"math/bits"
	"slices"

	"dmalloc/message"
)

const (
	// DirectoryOwners is the number of replicas of the directory, which therefore tolerates two failures.
	DirectoryOwners = 5
	// RegisterReplicas is the default number of replicas of a register.
	RegisterReplicas = 3
	// MinCompanyMemory is the least total memory that justifies a company.
	MinCompanyMemory = 64 << 10
	// MaxCapacity is the usable size of a company's address window, whose first page is never allocated.
	MaxCapacity = message.WindowSize - message.PageSize
)

// Companies returns the default number of companies for the given number of nodes and memory per node:
//
//	max(1, min(nodes, 64, nodes * memory / 64 KiB))
//
// It aims for one per node. With more, there would be more logs to sync; with fewer, some nodes would be idle.
func Companies(nodes int, memory uint64) int {
	if nodes < 1 {
		return 1
	}
	companies := min(nodes, message.MaxCompany)
	high, total := bits.Mul64(uint64(nodes), memory) // if high is not 0, the total has overflowed, and memory is no limit
	if pieces := total / MinCompanyMemory; high == 0 && pieces < uint64(companies) {
		companies = int(pieces)
	}
	return max(companies, 1)
}

// Plan returns the initial directory of a cluster. hosts gives the host of each node by ID; missing entries count as empty. Plan
// clamps settings that are out of range, which the launcher has already rejected.
func Plan(s message.Settings, hosts []string) *message.Directory {
	nodes := max(0, min(s.Nodes, message.MaxNodes))
	if s.Companies <= 0 {
		s.Companies = Companies(nodes, s.Memory)
	}
	s.Companies = min(s.Companies, message.MaxCompany)

	d := &message.Directory{Epoch: 1, Settings: s, Nodes: make([]message.Node, nodes)}
	for i := range d.Nodes {
		d.Nodes[i] = message.Node{ID: message.NodeID(i)}
		if i < len(hosts) {
			d.Nodes[i].Host = hosts[i]
		}
		if i < len(s.Zones) {
			d.Nodes[i].Zone = s.Zones[i]
		}
	}

	// All nodes store registers, from register epoch 1 on. Signed registers also record in which epochs each node is a member.
	if s.RegisterReplicas <= 0 {
		s.RegisterReplicas = RegisterReplicas
	}
	d.Registers = message.Registers{
		Cluster:  s.Cluster,
		Epoch:    1,
		Replicas: s.RegisterReplicas,
		Members:  make([]message.Member, nodes),
	}
	for i := range d.Registers.Members {
		d.Registers.Members[i].Node = message.NodeID(i)
		if s.Signed {
			d.Signers = append(d.Signers, message.Signer{Member: d.Registers.Members[i], Epochs: []uint64{1}})
		}
	}

	// The directory gets the first nodes of the circle, and each other company a run of consecutive ones.
	around := circle(d.Nodes)
	d.Companies = append(d.Companies, company(0, around[:min(DirectoryOwners, nodes)]))
	replicas := max(0, min(max(s.Replicas, 1), nodes))
	for k := range s.Companies {
		// With evenly spaced starting points, the number of companies per node differs by at most one (RING3).
		owners := make([]message.NodeID, replicas)
		for i := range owners {
			owners[i] = around[(k*nodes/s.Companies+i)%nodes]
		}
		d.Companies = append(d.Companies, company(message.CompanyID(k+1), owners))
	}
	if firstRulesOf(s.Version).spreadsFounders {
		spreadFounders(d, around)
	}

	for i := range d.Companies[1:] {
		c := &d.Companies[i+1]
		c.Base = c.ID.Base()
		c.Limit = c.ID.Limit()
	}
	SetCapacities(d)
	return d
}

// spreadFounders spreads each company's initial owners over zones and hosts (RING7). around is the circle. A company is Misplaced
// if other owners would better survive the loss of a zone or host. If none is, only the directory's owners may change. The
// preferred leaders never change.
func spreadFounders(d *message.Directory, around []message.NodeID) {
	ignoreNone := func(message.NodeID) bool { return false }
	size := directorySize(d, d.Settings.Replicas, ignoreNone)
	d.Companies[0] = company(0, Spread(around, size, d.Site))

	companies := d.Companies[1:]
	misplaced := func(c message.Company) bool { return Misplaced(d, c.OwnerNodes(), around) }
	if !slices.ContainsFunc(companies, misplaced) {
		return
	}

	// Choose all owners again, except for the leaders. load counts the replicas that each node has been given so far.
	load := make([]int, len(around))
	for _, c := range companies {
		load[c.Owners[0].Node]++
	}
	for i, c := range companies {
		// Rank the leader first, and then the other nodes by load. Ties follow the circle from the leader.
		leader := slices.Index(around, c.Owners[0].Node)
		ranked := slices.Concat(around[leader:], around[:leader])
		slices.SortStableFunc(ranked[1:], func(a, b message.NodeID) int { return load[a] - load[b] })
		owners := Spread(ranked, len(c.Owners), d.Site)
		for _, n := range owners[1:] {
			load[n]++
		}
		companies[i] = company(c.ID, owners)
	}
}

// company returns a new company on the given nodes, with replica IDs from 1. The first owner is the preferred leader.
func company(id message.CompanyID, nodes []message.NodeID) message.Company {
	c := message.Company{ID: id, Owners: make([]message.Owner, len(nodes)), Next: uint64(len(nodes)) + 1}
	for i, n := range nodes {
		c.Owners[i] = message.Owner{Node: n, Replica: uint64(i) + 1}
	}
	return c
}

// circle orders the nodes so that neighbors are in different zones or, without zones, on different hosts where possible. To that
// end, it spaces the nodes of each zone or host evenly around the circle.
func circle(nodes []message.Node) []message.NodeID {
	size := map[string]int{}
	for _, n := range nodes {
		size[cmp.Or(n.Zone, n.Host)]++
	}

	type place struct {
		node      message.NodeID
		at, parts int // the node is number at of parts in its zone or host; its position is (2*at+1)/(2*parts) of a full turn
	}
	seen := map[string]int{}
	places := make([]place, len(nodes))
	for i, n := range nodes {
		domain := cmp.Or(n.Zone, n.Host)
		places[i] = place{n.ID, seen[domain], size[domain]}
		seen[domain]++
	}

	// Sort by position. The fractions are compared by cross-multiplication, which is exact.
	slices.SortFunc(places, func(a, b place) int {
		return cmp.Or(cmp.Compare((2*a.at+1)*b.parts, (2*b.at+1)*a.parts), cmp.Compare(a.node, b.node))
	})
	around := make([]message.NodeID, len(places))
	for i, p := range places {
		around[i] = p.node
	}
	return around
}
