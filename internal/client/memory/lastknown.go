package memory

import (
	"context"
	"slices"
	"sync"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file finds the last known allocations of a company that is unavailable.

// lastKnownPage is a pageFunc that needs no leader. It returns the newest of the copies that the reachable owners have, and of the
// rows that this Client has listed before.
func (mc *Client) lastKnownPage(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) ([]DetailedAllocation, message.Addr, error) {
	page, node := mc.newestCopy(ctx, id, from, limit)
	remembered, known := mc.lastRows.recall(id, from, limit)

	// An owner that was cut off, or has just restarted, may know less than this Client has seen.
	if known && (node == message.NoNode || page.index < remembered.index) {
		return remembered.withSource(&OldCopy{Node: message.NoNode, Listed: remembered.listed}), remembered.next, nil
	}
	if node == message.NoNode {
		return nil, 0, message.Errorf(message.Unavailable, "no owner of company %s can list its allocations", id)
	}
	mc.lastRows.remember(id, from, page)
	return page.withSource(&OldCopy{Node: node, Listed: page.listed}), page.next, nil
}

// newestCopy asks all owners for their own copy of a page. It returns NoNode if none has sent one.
func (mc *Client) newestCopy(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) (newest rowPage, source message.NodeID) {
	source = message.NoNode
	company := mc.Directory().Company(id)
	if company == nil {
		return newest, source
	}

	var mu sync.Mutex // guards the results
	ask := func(n message.NodeID) error {
		m := message.New(message.SPACE)
		m.Company = id
		m.Value = message.SpaceRows
		m.Address = from
		m.Size = uint64(limit)
		answer, err := mc.Call(ctx, n, m, rpc.StatusWait)
		if err != nil {
			return err
		}
		if err := answer.Err(); err != nil {
			return err
		}
		page, err := mc.decodeRows(id, answer)
		if err != nil {
			return err
		}

		mu.Lock()
		defer mu.Unlock()
		winsTie := page.index == newest.index && n < source // so that the result does not depend on who is faster
		if source == message.NoNode || page.index > newest.index || winsTie {
			newest, source = page, n
		}
		return nil
	}
	_ = wait.Each(company.OwnerNodes(), ask) // one copy is enough
	return newest, source
}

// rememberedRows holds the first page that was last listed of each company, for the case that all of its owners fail. That bounds
// it to tablePage rows for each company. It is safe for concurrent use.
type rememberedRows struct {
	mu    sync.Mutex // guards pages
	pages map[message.CompanyID]rowPage
}

// remember keeps a page that starts at from, if it is the company's first. A glance at a few rows does not replace a longer page.
func (r *rememberedRows) remember(id message.CompanyID, from message.Addr, page rowPage) {
	r.mu.Lock()
	defer r.mu.Unlock()
	glance := page.next != 0 && len(page.rows) < len(r.pages[id].rows)
	if from != id.Base() || glance {
		return
	}
	if r.pages == nil {
		r.pages = map[message.CompanyID]rowPage{}
	}
	r.pages[id] = page
}

// recall returns at most limit remembered rows, starting at from. known is false if nothing is remembered about those addresses.
func (r *rememberedRows) recall(id message.CompanyID, from message.Addr, limit int) (page rowPage, known bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	page, known = r.pages[id]
	if beyond := page.next != 0 && from >= page.next; !known || beyond {
		return rowPage{}, false
	}

	before := func(a message.DetailedAllocation) bool { return a.Address < from }
	page.rows = slices.DeleteFunc(slices.Clone(page.rows), before)
	if len(page.rows) > limit {
		page.next = page.rows[limit].Address
		page.rows = page.rows[:limit]
	}
	return page, true
}
