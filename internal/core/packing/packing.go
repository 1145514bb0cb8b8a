package packing

import (
	"slices"

	"dmalloc/message"
)

// InUse returns the companies that take new data while they have space, in ascending order: the first Widened+1 of each set of
// companies with the same owners. In a cluster that is not packed, it returns all companies. It never includes the directory.
func InUse(d *message.Directory) []message.CompanyID {
	var ids []message.CompanyID
	for id, rank := range ranks(d) {
		if id > 0 && rank <= d.Widened {
			ids = append(ids, message.CompanyID(id))
		}
	}
	return ids
}

// ranks returns, for each company, how many companies with lower IDs it is packed with.
func ranks(d *message.Directory) []int {
	ranks := make([]int, len(d.Companies))
	if !d.Settings.Packed {
		return ranks
	}
	for id := 2; id < len(d.Companies); id++ {
		for before := id - 1; before > 0; before-- {
			if SameOwners(&d.Companies[id], &d.Companies[before]) {
				ranks[id] = ranks[before] + 1
				break
			}
		}
	}
	return ranks
}

// SameOwners reports whether two companies have their voting replicas on the same nodes. Learners do not count, so the answer
// changes only when a membership change is complete.
func SameOwners(a, b *message.Company) bool { return votersWithin(a, b) && votersWithin(b, a) }

func votersWithin(a, b *message.Company) bool {
	for _, x := range a.Owners {
		if !x.Joining && !slices.ContainsFunc(b.Owners, func(y message.Owner) bool { return y.Node == x.Node && !y.Joining }) {
			return false
		}
	}
	return true
}
