package client

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file lists the allocations of the heap, company by company.

// tablePage is how many allocations a company lists at once.
const tablePage = 1000

// Table lists at most limit allocations in address order, starting at from. A shorter result means that there are no more. The
// companies' leaders are asked one after another, so the list is not an atomic view. If one fails, Table returns the allocations
// listed so far with the error.
func (h *Heap) Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	if p := snapshotOf(ctx); p != nil {
		return h.tableInSnapshot(p, from, limit)
	}
	return listCompanies(ctx, h, from, limit, h.tablePage, nil)
}

// DetailedAllocation is a row of [Heap.DetailedTable].
type DetailedAllocation struct {
	message.DetailedAllocation
	Old *OldCopy // nil if the row is from the company's leader
}

// OldCopy says where the rows of an unavailable company come from.
type OldCopy struct {
	Node   message.NodeID // the owner whose replica has them, or NoNode if this Heap remembers them
	Listed time.Time      // when they were read
}

// DetailedTable is like Table, but also reports the holes next to each allocation. It is meant for display. In the shell, it lists
// the last known rows of an unavailable company. It cannot read a snapshot.
func (h *Heap) DetailedTable(ctx context.Context, from message.Addr, limit int) ([]DetailedAllocation, error) {
	return listCompanies(ctx, h, from, limit, h.detailedPage, h.lastKnownPage)
}

// pageFunc lists at most limit allocations of one company, starting at from. It also returns where the next page starts, or 0 after
// the last page. A page may be short without being the last.
type pageFunc[T any] func(ctx context.Context, id message.CompanyID, from message.Addr, limit int) ([]T, message.Addr, error)

// listCompanies collects the pages that current returns. A partial listing omits a company that is down, and takes its rows from
// lastKnown instead, unless that is nil.
func listCompanies[T any](ctx context.Context, h *Heap, from message.Addr, limit int, current, lastKnown pageFunc[T]) ([]T, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	h.reportRuns(ctx)
	ctx = multistep.Begin(ctx) // all pages must be from the same side of a restore
	d := rpc.CurrentDirectory(ctx, caller{h})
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
		if !h.mayMatch(ctx, id, l.Only) {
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
func (h *Heap) tablePage(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) ([]message.Allocation, message.Addr, error) {
	answer, err := rpc.Ask(ctx, caller{h}, id, tableRequest(from, limit))
	if err != nil {
		return nil, 0, err
	}
	page, err := h.decodeRows(id, answer)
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
func (h *Heap) detailedPage(
	ctx context.Context, id message.CompanyID, from message.Addr, limit int,
) ([]DetailedAllocation, message.Addr, error) {
	m := tableRequest(from, limit)
	m.Size = message.TableDetails
	answer, err := rpc.Ask(ctx, caller{h}, id, m)
	if err != nil {
		return nil, 0, err
	}
	page, err := h.decodeRows(id, answer)
	if err != nil {
		return nil, 0, err
	}

	h.lastRows.remember(id, from, page)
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
func (h *Heap) decodeRows(id message.CompanyID, answer *message.Message) (rowPage, error) {
	page := rowPage{next: message.Addr(answer.Value), index: answer.Index, listed: time.Now()}
	if err := json.Unmarshal(answer.Data, &page.rows); err != nil {
		return rowPage{}, fmt.Errorf("decode the allocations of company %s: %w", id, err)
	}
	for i := range page.rows {
		page.rows[i].Blocks = h.withBehind(h.withNodes(page.rows[i].Blocks))
		page.rows[i].Handle = h.usable(page.rows[i].Handle)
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
