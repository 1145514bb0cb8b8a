package client

import (
	"context"
	"slices"
	"time"

	"dmalloc/internal/core/cluster/packing"
	"dmalloc/message"
)

// unspreadKey marks the context of an allocation that should stay in one company if it can, such as shared memory.
type unspreadKey struct{}

// spreadsForHeadroom reports whether an allocation should be spread over several companies although it may fit in one. That is
// so if it would nearly fill the company with the most free space, and spreading avoids that. A full company would refuse new
// table keys. For a large size, spreadsForHeadroom first asks the companies for their free space.
func (h *Heap) spreadsForHeadroom(ctx context.Context, size uint64) bool {
	if size <= message.MaxData || h.seqs.Keyed || ctx.Value(unspreadKey{}) != nil {
		return false
	}
	// Skip the requests below if the size is small for every company: less than the headroom that a company should keep free.
	heap := h.directory().Companies[1:]
	needsCheck := func(c message.Company) bool { return size >= c.Capacity/packing.MinHeadroom }
	if len(heap) < 2 || !slices.ContainsFunc(heap, needsCheck) {
		return false
	}

	companies, err := h.Companies(ctx)
	if err != nil {
		return false // ctx has ended, which the allocation will report
	}
	var led []packing.Space // the companies that have a leader
	for _, c := range companies {
		if c.ID != directoryCompany && c.Leader != nil {
			h.setFreeSpace(c.ID, c.Room) // Room is the largest size that the company can allocate
			led = append(led, packing.Space{ID: c.ID, Bytes: c.Room, Capacity: c.Capacity})
		}
	}
	packing.Sort(led)
	if !packing.ShouldDivide(size, led) {
		return false
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range companies { // the others have enough space, so do not wait for a company without a leader
		if c.Leader == nil {
			h.freeSpace.Avoid(c.ID, time.Now())
		}
	}
	return true
}

// divide divides size over as many companies as it needs, in whole pages.
func (h *Heap) divide(size uint64) ([]message.Block, error) {
	all := h.spaces()
	unusable := func(s packing.Space) bool { return s.Leaderless || s.Bytes < message.PageSize }
	usable := slices.DeleteFunc(slices.Clone(all), unusable)
	blocks := packing.Divide(size, usable)
	if blocks == nil {
		return nil, outOfMemoryError(size, all)
	}
	return blocks, nil
}

// planBlocks is divide for at least two companies.
func (h *Heap) planBlocks(size uint64) ([]message.Block, error) {
	blocks, err := h.divide(size)
	if len(blocks) == 1 { // the estimates have changed since the caller decided to spread
		return nil, message.Errorf(message.Busy, "the free space of company %s has just changed; try again", blocks[0].Company)
	}
	return blocks, err
}
