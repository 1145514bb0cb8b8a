package memory

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// Find returns where the byte at an address is stored: its company, and its address there. Client.Locate does that from the caches
// alone. find also refreshes the directory if the address belongs to an unknown company.
func (mc *Client) Find(ctx context.Context, a message.Addr) (span.Place, error) {
	return mc.FindNamed(ctx, a, rpc.ReferenceAt(ctx, a))
}

// FindNamed is find for an address that came from looking up a name. named is the result of that lookup, or nil if there was
// none.
func (mc *Client) FindNamed(ctx context.Context, a message.Addr, named *message.Reference) (span.Place, error) {
	p, err := mc.locateNamed(a, named)
	if err == nil {
		return p, nil
	}
	if _, err := mc.CompanyOf(ctx, a); err != nil { // called for its refresh of the directory
		return span.Place{}, err
	}
	return mc.locateNamed(a, named)
}

// Locate returns where the byte at an address is stored, using the cached block lists of spanning allocations.
func (mc *Client) Locate(a message.Addr) (span.Place, error) {
	if mc.hasSpans.Load() { // most clients have none, and skip the lock
		mc.mu.Lock()
		p, ok := mc.spans.Find(a)
		mc.mu.Unlock()
		if ok {
			return p, nil
		}
	}
	c, ok := a.Company()
	if !ok || mc.Directory().Company(c) == nil {
		return span.Place{}, mc.OutsideHeapError(a)
	}
	return span.Place{Company: c, Backing: a}, nil
}

// updateSpans calls f to change the cached block lists.
func (mc *Client) updateSpans(f func(*span.Lists)) {
	mc.mu.Lock()
	defer mc.mu.Unlock()
	f(&mc.spans)
	mc.hasSpans.Store(mc.spans.Len() > 0)
}

// ForgetSpan drops the cached block list that contains an address.
func (mc *Client) ForgetSpan(a message.Addr) { mc.updateSpans(func(l *span.Lists) { l.Forget(a) }) }

// locateNamed is locate for an address that may have come from a name. It discards a cached block list that belongs to another
// allocation. The request then goes to the home company, which checks the name before it reveals the list.
func (mc *Client) locateNamed(a message.Addr, named *message.Reference) (span.Place, error) {
	p, err := mc.Locate(a)
	inOtherCompany := err == nil && !p.Txn.IsZero() // only a block outside the home company has its allocation's transaction
	if named == nil || !inOtherCompany || p.Txn == named.Txn {
		return p, err
	}

	mc.ForgetSpan(a)
	home, _ := named.Address.Company()
	return span.Place{Company: home, Backing: a}, nil
}

// withBehind fills in each block's backing address (Block.Behind) from the cache, where it can. Listings do not include it.
func (mc *Client) withBehind(blocks []message.Block) []message.Block {
	if len(blocks) == 0 {
		return blocks
	}
	blocks[0].Behind = blocks[0].Address // the home company stores the first block at its own address
	if len(blocks) == 1 {
		return blocks
	}
	for i, b := range blocks {
		// Use a cached block only if it matches the listed one.
		if p, err := mc.Locate(b.Address); err == nil && p.Company == b.Company && p.Left == b.Size {
			blocks[i].Behind = p.Backing
		}
	}
	return blocks
}
