package packing

import (
	"slices"

	"dmalloc/message"
)

// InUse returns the companies that take new data while they have space, in ascending order: the first Widened+1 of each set of
// companies with the same owners. In a cluster that is not packed, it returns all companies. It never includes the directory.
func InUse(d *message.Directory) []message.CompanyID {
	var ids []message.CompanyID
	var taken [message.MaxCompany + 1]int // how many companies of each set have been seen so far
	for id, set := range ownerSets(d) {
		taken[set]++
		inUse := !d.Settings.Packed || taken[set] <= d.Widened+1
		if id > 0 && inUse {
			ids = append(ids, message.CompanyID(id))
		}
	}
	return ids
}

// HasSpare reports whether WIDEN would put another company with the same owners as id to use.
func HasSpare(d *message.Directory, id message.CompanyID) bool {
	if !d.Settings.Packed || id == 0 || d.Company(id) == nil {
		return false
	}
	same := 0
	for i := 1; i < len(d.Companies); i++ {
		if SameOwners(&d.Companies[i], d.Company(id)) {
			same++
		}
	}
	return same > d.Widened+1
}

// ownerSets returns the set of each company, indexed by ID. A set consists of the companies with the same owners, and is
// identified by its lowest ID. The directory is alone in set 0.
func ownerSets(d *message.Directory) []message.CompanyID {
	sets := make([]message.CompanyID, len(d.Companies))
	for id := 1; id < len(d.Companies); id++ {
		sets[id] = 1
		for !SameOwners(&d.Companies[id], &d.Companies[sets[id]]) {
			sets[id]++
		}
	}
	return sets
}

// SameOwners reports whether two companies have their voting replicas on the same nodes. Learners do not count, so the answer
// changes only when a membership change is complete.
func SameOwners(a, b *message.Company) bool { return votersWithin(a, b) && votersWithin(b, a) }

// votersWithin reports whether every node with a voting replica of a also has one of b.
func votersWithin(a, b *message.Company) bool {
	for _, x := range a.Owners {
		voterOnSameNode := func(y message.Owner) bool { return y.Node == x.Node && !y.Joining }
		if !x.Joining && !slices.ContainsFunc(b.Owners, voterOnSameNode) {
			return false
		}
	}
	return true
}
