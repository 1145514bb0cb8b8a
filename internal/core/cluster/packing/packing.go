package packing

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Grouping says which companies form a set.
type Grouping int

const (
	// ByHosts groups the companies whose owners run on the same hosts.
	ByHosts Grouping = iota
	// ByOwners groups only the companies that have the same owners. It is slower if nodes share a host, but gives every node data.
	ByOwners
)

// InUse returns the companies that take new data while they have space, in ascending order. In a cluster that is not packed, it
// returns all companies. It never includes the directory.
func InUse(d *message.Directory) []message.CompanyID { return ByHosts.InUse(d) }

// InUse is like the function InUse, for the sets of g.
func (g Grouping) InUse(d *message.Directory) []message.CompanyID {
	var ids []message.CompanyID
	var taken [message.MaxCompany + 1]int // how many companies of each set have been seen so far
	for id, s := range g.sets(d) {
		taken[s.first]++
		inUse := !d.Settings.Packed || taken[s.first] <= s.inUse(d)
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
	s := ByHosts.sets(d)[id]
	return s.members > s.inUse(d)
}

// Weight returns the factor by which the limits of a company are multiplied (PACKING4). That is the number of companies whose
// data it may take, at most message.MaxWeight.
func Weight(d *message.Directory, id message.CompanyID) int {
	if !d.Settings.Packed || id == 0 || d.Company(id) == nil {
		return 1
	}
	return min(ByHosts.sets(d)[id].ownerSets, message.MaxWeight)
}

// set describes companies that are filled one after another.
type set struct {
	first   message.CompanyID // the member with the lowest ID, which identifies the set
	members int
	// ownerSets is how many different sets of owners the members have. So many would be in use if no nodes shared a host.
	ownerSets int
}

// inUse returns how many members take new data: enough for their weights to add up to ownerSets, and one more for each WIDEN.
func (s set) inUse(d *message.Directory) int {
	return (s.ownerSets+message.MaxWeight-1)/message.MaxWeight + d.Widened
}

// sets returns the set of each company, indexed by ID. The directory is alone in its set.
func (g Grouping) sets(d *message.Directory) []set {
	firsts := g.firstMembers(d)
	withSameOwners := ByOwners.firstMembers(d)

	sets := make([]set, len(firsts))
	for id, first := range firsts {
		s := &sets[first]
		s.first = first
		s.members++
		if withSameOwners[id] == message.CompanyID(id) {
			s.ownerSets++
		}
	}

	for id, first := range firsts {
		sets[id] = sets[first]
	}
	return sets
}

// firstMembers returns the lowest ID in the set of each company, indexed by ID.
func (g Grouping) firstMembers(d *message.Directory) []message.CompanyID {
	firsts := make([]message.CompanyID, len(d.Companies))
	machines := make([][]machine, len(d.Companies))
	for id := 1; id < len(d.Companies); id++ {
		machines[id] = g.machinesOf(d, &d.Companies[id])
		firsts[id] = 1
		for !slices.Equal(machines[id], machines[firsts[id]]) {
			firsts[id]++
		}
	}
	return firsts
}

// machine is where a replica runs: either a host, or a node that is taken to have a host to itself. Only one field is set.
type machine struct {
	host string
	node message.NodeID
}

// machinesOf returns the machine of each voting replica of c, sorted. Learners do not count, so the result changes only when a
// membership change is complete.
func (g Grouping) machinesOf(d *message.Directory, c *message.Company) []machine {
	machines := make([]machine, 0, len(c.Owners))
	for _, o := range c.Owners {
		if o.Joining {
			continue
		}
		m := machine{node: o.Node}
		if n := d.Node(o.Node); g == ByHosts && n != nil && n.Host != "" {
			m = machine{host: n.Host}
		}
		machines = append(machines, m)
	}

	slices.SortFunc(machines, func(a, b machine) int {
		return cmp.Or(cmp.Compare(a.host, b.host), cmp.Compare(a.node, b.node))
	})
	return machines
}
