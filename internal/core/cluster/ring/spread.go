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

// sharing counts how many of the others are in the zone of s, and how many are on its host. A host without a zone counts as a
// zone of its own. If all such hosts formed one zone, the first node that was given a zone would attract a replica of
// everything.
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

// exposure rates how vulnerable the voters of a Raft group are. It is 0 if a majority survives the loss of any one zone or host.
// It adds 1 if losing some host would cost the majority, and 2 if losing some zone would.
func exposure(d *message.Directory, voters []message.NodeID) (grade int) {
	sites := make([]Site, len(voters))
	for i, n := range voters {
		sites[i] = d.Site(n)
	}
	for _, s := range sites {
		zone, host := sharing(s, sites) // including this voter; losing half of the voters or more costs the majority
		if 2*host >= len(sites) {
			grade |= 1
		}
		if 2*zone >= len(sites) {
			grade |= 2
		}
	}
	return grade
}

// Misplaced reports whether the voters are more exposed to the loss of a zone or host than the same number of voters would be if
// Spread chose them from nodes.
func Misplaced(d *message.Directory, voters, nodes []message.NodeID) bool {
	return exposure(d, Spread(nodes, len(voters), d.Site)) < exposure(d, voters)
}

// directoryOwners returns the number of replicas that the directory should have, if there are enough nodes.
func directoryOwners(d *message.Directory) int {
	// Only a node that was admitted after the cluster's creation has a Key. Boot counts its starts.
	neverStarted := func(id message.NodeID) bool { return d.Nodes[id].Key != 0 && d.Nodes[id].Boot == 0 }
	return directorySize(d, CompanyFactor(d), neverStarted)
}

// directorySize returns the number of replicas for the directory, which is normally DirectoryOwners. If the companies have three
// replicas, the directory also gets only three in case more would make it depend on one zone or host. For example, four voters
// in three zones cannot lose the zone that has two. Nodes for which ignore is true do not count.
func directorySize(d *message.Directory, replicas int, ignore func(message.NodeID) bool) int {
	if replicas == 3 {
		candidates := slices.DeleteFunc(stayingWithout(d, message.NoNode), ignore)
		best := Spread(candidates, DirectoryOwners, d.Site)
		if len(best) > replicas && exposure(d, best[:replicas]) < exposure(d, best) {
			return replicas
		}
	}
	return DirectoryOwners
}
