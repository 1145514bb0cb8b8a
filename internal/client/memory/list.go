package memory

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file lists the allocations of the heap, company by company.

// tablePage is how many allocations a company lists at once.
const tablePage = 1000

// Table implements client.Heap.Table.
func (mc *Client) Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	if p := scope.Snapshot(ctx); p != nil {
		return mc.tableInSnapshot(p, from, limit)
	}
	return listCompanies(ctx, mc, from, limit, mc.tablePage, nil)
}

// DetailedAllocation is a row of [Client.DetailedTable].
type DetailedAllocation struct {
	message.DetailedAllocation
	Old *OldCopy // nil if the row is from the company's leader
}

// OldCopy says where the rows of an unavailable company come from.
type OldCopy struct {
	Node   message.NodeID // the owner whose replica has them, or NoNode if this Client remembers them
	Listed time.Time      // when they were read
}

// DetailedTable implements client.Heap.DetailedTable.
func (mc *Client) DetailedTable(ctx context.Context, from message.Addr, limit int) ([]DetailedAllocation, error) {
	return listCompanies(ctx, mc, from, limit, mc.detailedPage, mc.lastKnownPage)
}

// pageFunc lists at most limit allocations of one company, starting at from. It also returns where the next page starts, or 0 after
// the last page. A page may be short without being the last.
type pageFunc[T any] func(ctx context.Context, id message.CompanyID, from message.Addr, limit int) ([]T, message.Addr, error)

// listCompanies collects the pages that current returns. A partial listing omits a company that is down, and takes its rows from
// lastKnown instead, unless that is nil.
func listCompanies[T any](ctx context.Context, mc *Client, from message.Addr, limit int, current, lastKnown pageFunc[T]) ([]T, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	mc.cfg.Runs.Report(ctx)
	ctx = multistep.Begin(ctx) // all pages must be from the same side of a restore
	d := mc.CurrentDirectory(ctx)
	first := message.CompanyID(1)
	if c, ok := from.Company(); ok {
		first = c
	} else if from >= message.HeapBase { // from is beyond the last possible company
		return nil, nil
	}

	var all []T
	// collect appends the pages of a company. If one fails, it returns where that one starts.
	collect := func(read pageFunc[T], id message.CompanyID, next message.Addr) (message.Addr, error) {
		for next != 0 && len(all) < limit {
			page, after, err := read(ctx, id, next, min(limit-len(all), tablePage))
			if err != nil {
				return next, err
			}
			all = append(all, page...)
			next = after
		}
		return 0, nil
	}

	l := listing.From(ctx)
	for id := first; int(id) < len(d.Companies); id++ {
		rest, err := collect(current, id, max(from, id.Base()))
		if err == nil {
			continue
		}
		if !l.Down(id) {
			return all, err
		}
		if !mc.mayMatch(ctx, id, l.Only) {
			continue
		}

		l.Omit(id)
		if lastKnown != nil {
			_, _ = collect(lastKnown, id, rest) // the listing already fails for this company
		}
	}
	return all, nil
}

// tablePage is the pageFunc of Table.
func (mc *Client) tablePage(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) ([]message.Allocation, message.Addr, error) {
	answer, err := mc.Ask(ctx, id, tableRequest(from, limit))
	if err != nil {
		return nil, 0, err
	}
	page, err := mc.decodeRows(id, answer)
	if err != nil {
		return nil, 0, err
	}

	all := make([]message.Allocation, len(page.rows))
	for i := range page.rows {
		all[i] = page.rows[i].Allocation
	}
	return all, page.next, nil
}

// detailedPage is the pageFunc of DetailedTable.
func (mc *Client) detailedPage(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) ([]DetailedAllocation, message.Addr, error) {
	m := tableRequest(from, limit)
	m.Size = message.TableDetails
	answer, err := mc.Ask(ctx, id, m)
	if err != nil {
		return nil, 0, err
	}
	page, err := mc.decodeRows(id, answer)
	if err != nil {
		return nil, 0, err
	}

	mc.lastRows.remember(id, from, page)
	return page.withSource(nil), page.next, nil
}

func tableRequest(from message.Addr, limit int) *message.Message {
	m := message.New(message.TABLE)
	m.Address = from
	m.Value = uint64(limit)
	return m
}

// rowPage is one reply with allocations of a company.
type rowPage struct {
	rows   []message.DetailedAllocation
	next   message.Addr // where the next page starts, or 0
	index  uint64       // the last log entry that the replica had applied
	listed time.Time
}

// decodeRows decodes the reply to a TABLE, or to a SPACE for rows.
func (mc *Client) decodeRows(id message.CompanyID, answer *message.Message) (rowPage, error) {
	page := rowPage{next: message.Addr(answer.Value), index: answer.Index, listed: time.Now()}
	if err := json.Unmarshal(answer.Data, &page.rows); err != nil {
		return rowPage{}, fmt.Errorf("decode the allocations of company %s: %w", id, err)
	}
	for i := range page.rows {
		page.rows[i].Blocks = mc.withBehind(mc.withNodes(page.rows[i].Blocks))
		page.rows[i].Handle = mc.usable(page.rows[i].Handle)
	}
	return page, nil
}

// withSource returns the rows for the caller of DetailedTable.
func (p rowPage) withSource(old *OldCopy) []DetailedAllocation {
	all := make([]DetailedAllocation, len(p.rows))
	for i, row := range p.rows {
		all[i] = DetailedAllocation{DetailedAllocation: row, Old: old}
	}
	return all
}

// mayMatch reports whether a listing of allocations may miss some if it skips the company home, which is unavailable.
//
// The function only is the listing's filter, and nil selects all companies. The listing wants each allocation that has a block in
// a selected company. But an allocation that spans companies is listed only by its home, the company of its first block. So even
// if home is not selected, mayMatch must ask the selected companies whether they store a block whose home it is.
func (mc *Client) mayMatch(ctx context.Context, home message.CompanyID, only func(message.Company) bool) bool {
	d := mc.Directory()
	if c := d.Company(home); only == nil || c == nil || only(*c) {
		return true
	}
	return slices.ContainsFunc(d.Companies[1:], func(c message.Company) bool {
		if !only(c) {
			return false
		}
		// A TABLE with a block asks for the number of extents in c whose home is the block's company.
		m := message.New(message.TABLE)
		m.Address = c.Base
		m.Value = 1 // list as few allocations as possible
		m.Blocks = []message.Block{{Company: home}}
		a, err := mc.Ask(ctx, c.ID, m)
		return err != nil || len(a.Blocks) == 0 || a.Blocks[0].Size > 0 // Size is that number
	})
}
