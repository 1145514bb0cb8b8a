package mapped

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/message"
)

// SharedPage combines the nodes' reports on one page of a shared memory. Its State is one of these:
//
//	exclusive  one node has the page, and may write to it
//	shared     the Holders have copies for reading
//	lost       its latest contents may be on a node that is gone
//	logged     no node has it, so its contents are those in the company's log
//	moving     no node had it at the moment of its report, but it keeps changing hands
type SharedPage struct {
	Address message.Addr      `json:"address"`
	Memory  string            `json:"memory"` // the name of the shared memory
	Home    message.NodeID    `json:"home"`
	State   string            `json:"state"`
	Holders []message.NodeID  `json:"holders"`
	Version uint64            `json:"version"`              // the highest reported; it grows when the page moves
	Faults  uint64            `json:"faults"`               // summed over the nodes
	Rate    uint64            `json:"handovers_per_second"` // summed over the nodes
	WaitUS  int64             `json:"wait_p50_us"`          // the median wait of a fault, at the node that waits longest
	Uses    []message.PageUse `json:"nodes"`                // the reports themselves
}

// describePage combines the nodes' reports (uses) on the page at a, which belongs to the mapping x.
func describePage(x *message.Mapping, name string, uses []message.PageUse, a message.Addr) SharedPage {
	p := SharedPage{
		Address: a,
		Memory:  name,
		Home:    x.Home,
		State:   "logged", // only the log has the page, unless a report below says otherwise
		Holders: []message.NodeID{},
		Uses:    append([]message.PageUse{}, uses...),
	}
	unit, _ := x.UnitsOf(a, 1)                                      // the unit that contains the page; 0 in a sparse mapping
	if x.Units[unit].Loan == message.LentToWrite && !x.Attended() { // programs may have changed it, and no member is left
		p.State = "lost"
	}

	for _, u := range uses {
		p.Faults += u.Faults
		p.Rate += u.Rate
		p.WaitUS = max(p.WaitUS, u.WaitUS)

		// The reports are from different moments, so they may conflict. The first case that matches applies: a report of a loss
		// marks the page as lost, a further shared copy adds a holder, and otherwise the node with the newest version becomes the
		// only holder. A node that reports "absent" does not have the page.
		newest := len(p.Holders) == 0 || u.Version > p.Version
		switch {
		case u.State == "lost":
			p.State = u.State
		case u.State == "shared" && p.State == "shared":
			p.Holders = append(p.Holders, u.Node)
		case u.State != "absent" && newest:
			p.State = u.State
			p.Holders = []message.NodeID{u.Node}
		}
		p.Version = max(p.Version, u.Version)
	}

	if p.State == "logged" && p.Rate > 1 { // the page changes hands, but no node had it at the moment of its report
		p.State = "moving"
	}
	return p
}

// pageID identifies a page. All sparse mappings have the same addresses, so a page of one needs the address of its mapping too.
type pageID struct{ address, sparse message.Addr }

// describePages combines the nodes' reports on each page in uses. It omits pages that are not mapped.
func (mc MapClient) describePages(ctx context.Context, uses map[pageID][]message.PageUse) ([]SharedPage, error) {
	all := []SharedPage{}
	mappings := map[message.CompanyID][]*message.Mapping{}
	names := map[message.CompanyID]map[message.Addr]string{}

	// Find the mapping of each page. Each company's mappings are listed only once.
	for page, u := range uses {
		a := cmp.Or(page.sparse, page.address) // an address in the mapping's allocation
		c, err := mc.memory.CompanyOf(ctx, a)
		if err == nil && mappings[c] == nil {
			mappings[c], err = mc.memory.Mappings(ctx, c)
			names[c] = mc.namesOf(ctx, mappings[c]...)
		}
		if err != nil && !listing.From(ctx).Skip(c) {
			return nil, err
		}

		containsPage := func(x *message.Mapping) bool { return uint64(a-x.Address) < x.Size } // wraps around if a is below x
		if i := slices.IndexFunc(mappings[c], containsPage); i >= 0 {
			x := mappings[c][i]
			all = append(all, describePage(x, names[c][x.Address], u, page.address))
		}
	}
	return all, nil
}

// pageUses returns the nodes' reports by page. They cover the given page or, for 0, the busiest pages.
func (mc MapClient) pageUses(ctx context.Context, page message.Addr) map[pageID][]message.PageUse {
	uses := map[pageID][]message.PageUse{}
	for _, r := range mc.queryDaemons(ctx, page) {
		for _, u := range slices.Concat(r.Pages, r.SparsePages) {
			id := pageID{address: u.Address, sparse: u.Memory}
			uses[id] = append(uses[id], u)
		}
	}
	return uses
}

// Page describes the page of a shared memory that contains an address. Missing means that it is not mapped.
func (mc MapClient) Page(ctx context.Context, a message.Addr) (SharedPage, error) {
	if err := scope.Refuse(ctx); err != nil {
		return SharedPage{}, err
	}

	page := a &^ (message.PageSize - 1)
	uses := mc.pageUses(ctx, page)
	maps.DeleteFunc(uses, func(id pageID, _ []message.PageUse) bool { return id.address != page }) // page 0 gets the busiest

	if len(uses) == 0 { // no node has a report, but the page may be in the log
		uses[pageID{address: page}] = nil
	}
	all, err := mc.describePages(ctx, uses)
	if err != nil {
		return SharedPage{}, err
	}
	if len(all) == 0 {
		return SharedPage{}, message.Errorf(message.Missing, "%s is not in a shared memory region; run `maps` to list the regions", a)
	}
	// Several jobs may have a page at this address.
	return slices.MaxFunc(all, func(a, b SharedPage) int { return cmp.Compare(a.Faults, b.Faults) }), nil
}

// Hot lists up to ten shared pages that moved between nodes most often in the last second.
func (mc MapClient) Hot(ctx context.Context) ([]SharedPage, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	all, err := mc.describePages(ctx, mc.pageUses(ctx, 0))
	slices.SortFunc(all, func(a, b SharedPage) int {
		return cmp.Or(cmp.Compare(b.Rate, a.Rate), cmp.Compare(a.Address, b.Address))
	})
	return all[:min(len(all), 10)], err
}
