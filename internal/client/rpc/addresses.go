package rpc

import (
	"context"

	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// CompanyOf returns the company whose window (address range) contains a. New nodes bring new companies, which this client may not
// know yet. So before it reports an address as outside the heap, it asks all nodes for the newest directory. If the company
// exists, at least its owners have a directory that lists it.
func (cl *Client) CompanyOf(ctx context.Context, a message.Addr) (message.CompanyID, error) {
	c, ok := a.Company()
	if ok && cl.Directory().Company(c) == nil {
		cl.LearnNewestDirectory(ctx)
		if err := ctx.Err(); err != nil {
			return 0, message.Errorf(message.Unavailable, "%s is not in any company known to this client, and no node could be reached to refresh the directory: %v", a, err)
		}
	}
	if !ok || cl.Directory().Company(c) == nil {
		return 0, cl.OutsideHeapError(a)
	}
	return c, nil
}

// OutsideHeapError returns the error for an address that is in no company's window (address range).
func (cl *Client) OutsideHeapError(a message.Addr) error {
	if a >= message.PrivateBase && a < message.PrivateBase+message.PrivateSize {
		return message.Errorf(message.Forbidden, "%s is in the address range of programs' private heaps, which other clients cannot access; run `maps` to list them", a)
	}
	if a.Sparse() {
		return message.Errorf(message.NotAllocated, "%s is in the address range of programs that run with --threads, which supports "+
			"only single reads and writes, outside transactions and snapshots; use `r` or `w`", a)
	}
	last := message.CompanyID(max(1, len(cl.Directory().Companies)-1))
	return message.Errorf(message.NotAllocated, "%s is outside the heap, which spans %s to %s", a, message.Addr(message.HeapBase), last.Limit()-1)
}

// CompanyIn returns the company of an address, or nil if d has none.
func CompanyIn(d *message.Directory, a message.Addr) *message.Company {
	if id, ok := a.Company(); ok {
		return d.Company(id)
	}
	return nil
}

// AtAddress sends m to the leader of the company whose window contains m.Address. It returns a refusal as an error.
func (cl *Client) AtAddress(ctx context.Context, m *message.Message) (*message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	c, err := cl.CompanyOf(ctx, m.Address)
	if err != nil {
		return nil, err
	}
	return cl.Ask(ctx, c, m)
}
