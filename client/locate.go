package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// companyOf returns the company whose window (address range) contains a. New nodes bring new companies, which this client may not
// know yet. So before it reports an address as outside the heap, it asks all nodes for the newest directory. If the company
// exists, at least its owners have a directory that lists it.
func (h *Heap) companyOf(ctx context.Context, a message.Addr) (message.CompanyID, error) {
	c, ok := a.Company()
	if ok && h.directory().Company(c) == nil {
		rpc.LearnNewestDirectory(ctx, caller{h})
		if err := ctx.Err(); err != nil {
			return 0, message.Errorf(message.Unavailable, "%s is not in any company known to this client, and no node could be reached to refresh the directory: %v", a, err)
		}
	}
	if !ok || h.directory().Company(c) == nil {
		return 0, h.outsideHeapError(a)
	}
	return c, nil
}

// find returns where the byte at an address is stored: its company, and its address there. Heap.locate does that from the caches
// alone. find also refreshes the directory if the address belongs to an unknown company.
func (h *Heap) find(ctx context.Context, a message.Addr) (span.Place, error) {
	return h.findNamed(ctx, a, referenceAt(ctx, a))
}

// findNamed is find for an address that came from looking up a name. named is the result of that lookup, or nil if there was
// none.
func (h *Heap) findNamed(ctx context.Context, a message.Addr, named *message.Reference) (span.Place, error) {
	p, err := h.locateNamed(a, named)
	if err == nil {
		return p, nil
	}
	if _, err := h.companyOf(ctx, a); err != nil { // called for its refresh of the directory
		return span.Place{}, err
	}
	return h.locateNamed(a, named)
}
