package ring

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// Usage has the bytes that companies use; see [Occupied].
type Usage = map[message.CompanyID]uint64

// SetNeeds records the usage of some companies as their Need, and recomputes the capacities.
func SetNeeds(d *message.Directory, used Usage) {
	for id, bytes := range used {
		if c := d.Company(id); c != nil && id != 0 {
			c.Need = max(1, bytes) // even an empty company needs some capacity
		}
	}
	SetCapacities(d)
}

// SetCapacities divides each node's Allowance into shares for its companies, and sets each company's capacity to the smallest share
// that any of its owners gives it (RING4). If a node has two replicas of a company, one of which is lost, they count as one.
func SetCapacities(d *message.Directory) {
	held := make([][]*message.Company, len(d.Nodes)) // the companies of each node
	for i := 1; i < len(d.Companies); i++ {
		c := &d.Companies[i]
		c.Capacity = 0
		for _, n := range c.OwnerNodes() {
			held[n] = append(held[n], c)
			c.Capacity = MaxCapacity // divide lowers it
		}
	}

	for n, allowance := range Allowances(d) {
		pages := allowance.Bytes / message.PageSize
		if allowance.Shortage != nil {
			ration(pages, held[n])
		} else {
			divide(pages, held[n])
		}
	}
}

// divide limits the capacities of a node's companies to their shares of its pages.
//
// The shares are equal, except that each must cover its company's Need plus some headroom. The total headroom is a third of all
// needs, but at most half of the pages that remain after them. Each company gets a part of it in proportion to its need. If the
// needs together exceed the node's pages, they are ignored.
func divide(pages uint64, companies []*message.Company) {
	needed := totalNeed(companies)
	fits := 0 < needed && needed <= pages
	headroom := min(needed/3, (pages-min(pages, needed))/2)
	if fits { // the largest needs come first, because what they leave determines the equal share of the others
		slices.SortStableFunc(companies, func(a, b *message.Company) int { return cmp.Compare(b.Need, a.Need) })
	}

	equals := uint64(len(companies)) // the number of companies that share the remaining pages equally
	for _, c := range companies {
		share := pages / equals
		if fits {
			// least is the company's need plus its part of the headroom. If an equal share is smaller, the company gets least,
			// and the others divide the rest.
			if least := neededPages(c) * (needed + headroom) / needed; least > share {
				share = least
				pages -= least
				equals--
			}
		}
		c.Capacity = min(c.Capacity, share*message.PageSize)
	}
}

// ration is divide for a node with a Shortage. Its machine may not even hold the data that its companies have. Equal shares would then
// let the emptier companies grow, so each gets a part of its need instead, and thus no free space.
func ration(pages uint64, companies []*message.Company) {
	needed := totalNeed(companies)
	if needed <= pages {
		divide(pages, companies)
	}
	for _, c := range companies {
		if needed > pages {
			c.Capacity = min(c.Capacity, scale(pages, neededPages(c), needed)*message.PageSize)
		}
		c.Capacity = max(c.Capacity, message.PageSize) // a company without any capacity counts as not founded yet
	}
}

// totalNeed returns the pages that some companies need together.
func totalNeed(companies []*message.Company) (pages uint64) {
	for _, c := range companies {
		pages += neededPages(c)
	}
	return pages
}

func neededPages(c *message.Company) uint64 {
	return (min(c.Need, MaxCapacity) + message.PageSize - 1) / message.PageSize
}

// EnoughMemory returns the smallest --memory, in whole MiB, with which every node covers the needs of its companies.
func EnoughMemory(d *message.Directory) string { return message.FormatSize(memoryForNeeds(d)) }

// memoryForNeeds returns the bytes that the busiest node needs for its companies, rounded up to a whole MiB.
func memoryForNeeds(d *message.Directory) uint64 {
	pages := make([]uint64, len(d.Nodes))
	for i := range d.Companies {
		for _, n := range d.Companies[i].OwnerNodes() {
			pages[n] += neededPages(&d.Companies[i])
		}
	}
	const mask = 1<<20 - 1
	return (slices.Max(pages)*message.PageSize + mask) &^ mask
}
