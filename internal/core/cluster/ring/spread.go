package ring

import (
	"math"
	"slices"

	"dmalloc/message"
)

// Site is where a node runs.
type Site = message.Site

// zoneCost makes one shared zone worse than any number of shared hosts.
const zoneCost = message.MaxNodes

// sharing counts the sites that are in the zone of s, and those on its host. A host without a zone is a zone of its own, so the
// first node that is given a zone does not attract a replica of everything.
func sharing(s Site, others []Site) (zone, host int) {
	for _, o := range others {
		sameHost := s.Host == o.Host
		if sameHost {
			host++
		}

		sameZone := sameHost
		if s.Zone != "" && o.Zone != "" {
			sameZone = s.Zone == o.Zone
		}
		if sameZone {
			zone++
		}
	}
	return zone, host
}

// Crowding is the cost of a copy at s, given the sites of the other copies (RING7).
func Crowding(s Site, others []Site) int {
	zone, host := sharing(s, others)
	return zone*zoneCost + host
}

// Spread picks up to r candidates: each time, the first one with the least Crowding. It must never change, because it determines
// where stored data is.
func Spread[T any](ranked []T, r int, site func(T) Site) []T {
	r = max(0, min(r, len(ranked)))
	all := slices.Clone(ranked)
	taken := make([]Site, 0, r)
	for next := range r {
		best, least := next, math.MaxInt
		for i := next; i < len(all) && least > 0; i++ {
			if cost := Crowding(site(all[i]), taken); cost < least {
				best, least = i, cost
			}
		}

		// Move the choice to position next, and keep the other candidates in their order.
		picked := all[best]
		copy(all[next+1:], all[next:best])
		all[next] = picked
		taken = append(taken, site(picked))
	}
	return slices.Clone(all[:r]) // a caller that keeps the result should not keep all candidates
}

// exposure grades the voters of a Raft group: 0 if a majority survives the loss of any zone or host. A host that it cannot lose adds
// 1, and such a zone adds 2.
func exposure(d *message.Directory, voters []message.NodeID) (grade int) {
	sites := make([]Site, len(voters))
	for i, n := range voters {
		sites[i] = d.Site(n)
	}
	for _, s := range sites {
		zone, host := sharing(s, sites)
		if 2*host >= len(sites) {
			grade |= 1
		}
		if 2*zone >= len(sites) {
			grade |= 2
		}
	}
	return grade
}

// Misplaced reports whether as many voters, chosen from nodes, would survive the loss of any zone or host while these do not.
func Misplaced(d *message.Directory, voters, nodes []message.NodeID) bool {
	return exposure(d, Spread(nodes, len(voters), d.Site)) < exposure(d, voters)
}

// directoryOwners returns the number of replicas that the directory should have, if there are enough nodes.
func directoryOwners(d *message.Directory) int {
	neverStarted := func(id message.NodeID) bool { return d.Nodes[id].Key != 0 && d.Nodes[id].Boot == 0 }
	return directorySize(d, CompanyFactor(d), neverStarted)
}

// directorySize gives the directory only three replicas, like the companies, if more would make it depend on one zone or host. For
// example, four voters in three zones cannot lose the zone that has two.
func directorySize(d *message.Directory, replicas int, ignore func(message.NodeID) bool) int {
	if replicas == 3 && d.Format() >= message.ZonesFormat {
		candidates := slices.DeleteFunc(stayingWithout(d, message.NoNode), ignore)
		best := Spread(candidates, DirectoryOwners, d.Site)
		if len(best) > replicas && exposure(d, best[:replicas]) < exposure(d, best) {
			return replicas
		}
	}
	return DirectoryOwners
}
