package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/core/span"
	"dmalloc/message"
)

// window is the company in whose window an address lies. Nodes that come bring companies, of which this client may not
// have heard: that it knows of none is no answer yet. So it asks all nodes first, of which those that own the company
// know it.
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

// find is locate, but asks for companies that are not known.
func (h *Heap) find(ctx context.Context, a message.Addr) (span.Place, error) {
	p, err := h.locate(a)
	if err == nil {
		return p, nil
	}
	if _, err := h.companyOf(ctx, a); err != nil {
		return span.Place{}, err
	}
	return h.locate(a)
}
