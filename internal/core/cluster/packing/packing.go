package packing

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Grouping says which companies form a set.
type Grouping int

const (
	// ByHosts groups the companies whose owners run on the same hosts. Before message.HostPackingFormat it equals ByOwners,
	// because the directory applies it when it creates a table.
	ByHosts Grouping = iota
	// ByOwners groups only the companies that have the same owners. It is slower if nodes share a host, but gives every node data.
	ByOwners
)

// InUse returns the companies that take new data while they have space, in ascending order: the first Widened+1 of each set. In a
// cluster that is not packed, it returns all companies. It never includes the directory.
func InUse(d *message.Directory) []message.CompanyID { return ByHosts.InUse(d) }

// InUse is like the function InUse, for the sets of g.
func (g Grouping) InUse(d *message.Directory) []message.CompanyID {
	var ids []message.CompanyID
	var taken [message.MaxCompany + 1]int // how many companies of each set have been seen so far
	for id, set := range g.sets(d) {
		taken[set]++
		inUse := !d.Settings.Packed || taken[set] <= d.Widened+1
		if id > 0 && inUse {
			ids = append(ids, message.CompanyID(id))
		}
	}
	return ids
}

// HasSpare reports whether WIDEN would put another company in the set of id to use.
func HasSpare(d *message.Directory, id message.CompanyID) bool {
	if !d.Settings.Packed || id == 0 || d.Company(id) == nil {
		return false
	}

	sets := ByHosts.sets(d)
	members := 0
	for _, set := range sets {
		if set == sets[id] {
			members++
		}
	}
	return members > d.Widened+1
}

// Weight returns the number of companies whose data id takes: how many different sets of owners there are in its set. Each of
// those would have a company in use if the nodes had hosts of their own. The limits of id are multiplied by it (PACKING4).
func Weight(d *message.Directory, id message.CompanyID) int {
	if !d.Settings.Packed || id == 0 || d.Company(id) == nil {
		return 1
	}

	byHosts := ByHosts.sets(d)
	weight := 0
	for other, first := range ByOwners.sets(d) {
		if message.CompanyID(other) == first && byHosts[other] == byHosts[id] {
			weight++
		}
	}
	return weight
}

// sets returns the set of each company, indexed by ID. A set is identified by its lowest ID. The directory is alone in set 0.
func (g Grouping) sets(d *message.Directory) []message.CompanyID {
	sets := make([]message.CompanyID, len(d.Companies))
	machines := make([][]machine, len(d.Companies))
	for id := 1; id < len(d.Companies); id++ {
		machines[id] = g.machinesOf(d, &d.Companies[id])
		sets[id] = 1
		for !slices.Equal(machines[id], machines[sets[id]]) {
			sets[id]++
		}
	}
	return sets
}

// machine is where a replica runs: either a host, or a node that is taken to have a host to itself. Only one field is set.
type machine struct {
	host string
	node message.NodeID
}

// machinesOf returns the machine of each voting replica of c, sorted. Learners do not count, so the result changes only when a
// membership change is complete.
func (g Grouping) machinesOf(d *message.Directory, c *message.Company) []machine {
	byHosts := g == ByHosts && d.Format() >= message.HostPackingFormat
	machines := make([]machine, 0, len(c.Owners))
	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		m := machine{node: o.Node}
		if n := d.Node(o.Node); byHosts && n != nil && n.Host != "" {
			m = machine{host: n.Host}
		}
		machines = append(machines, m)
	}

	slices.SortFunc(machines, func(a, b machine) int {
		return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.node, b.node))
	})
	return machines
}
