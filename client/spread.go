package client

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

// The keys of a table belong to fixed companies, so one full company breaks every table. Large allocations therefore leave
// headroom. Headroom is only a preference: an allocation that needs it gets it.
const (
	minHeadroom    = 32 // an allocation is spread rather than leave a company less than 1/32 of its capacity
	wantedHeadroom = 8  // once spread, it takes enough companies to leave each 1/8
)

// unspreadKey marks the context of an allocation that should stay in one company if it can, such as shared memory.
type unspreadKey struct{}

// spreadsForHeadroom reports whether size should be spread, because it would nearly fill the company with the most free space
// and spreading avoids that. For a large size it first asks the companies for their free space.
func (h *Heap) spreadsForHeadroom(ctx context.Context, size uint64) bool {
	if size <= message.MaxData || h.seqs.Pinned || ctx.Value(unspreadKey{}) != nil {
		return false
	}
	heap := h.directory().Companies[1:]
	if len(heap) < 2 || !slices.ContainsFunc(heap, func(c message.Company) bool { return size >= c.Capacity/minHeadroom }) {
		return false
	}
	companies, err := h.Companies(ctx)
	if err != nil {
		return false // ctx has ended, which the allocation will report
	}
	var led []space
	for _, c := range companies {
		if c.ID != 0 && c.Leader != nil {
			h.setFreeSpace(c.ID, c.Room)
			led = append(led, space{id: c.ID, bytes: c.Room, capacity: c.Capacity})
		}
	}
	sortSpaces(led)
	if len(led) < 2 || keepsHeadroom(size, led[:1], minHeadroom) || fewestKeeping(size, led, minHeadroom) == 0 {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, c := range companies { // the others have enough space, so do not wait for a company without a leader
		if r, ok := h.freeSpace[c.ID]; ok && c.Leader == nil {
			r.avoidUntil = time.Now().Add(avoidFor)
			h.freeSpace[c.ID] = r
		}
	}
	return true
}

// planBlocks divides size over at least two companies, in whole pages.
func (h *Heap) planBlocks(size uint64) ([]message.Block, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := h.spaces()
	usable := slices.DeleteFunc(slices.Clone(all), func(s space) bool { return s.leaderless || s.bytes < message.PageSize })
	if levelBlocks(size, usable) == nil {
		return nil, outOfMemoryError(size, all)
	}
	blocks := divide(size, usable)
	if len(blocks) < 2 {
		return nil, message.Errorf(message.Busy, "the free space of company %s has just changed; try again", blocks[0].Company)
	}
	return blocks, nil
}

// divide takes as few companies as leave headroom, and all of them if that is impossible. spaces are sorted, and hold size.
func divide(size uint64, spaces []space) []message.Block {
	for _, fraction := range []uint64{wantedHeadroom, minHeadroom} {
		if n := fewestKeeping(size, spaces, fraction); n > 0 {
			return levelBlocks(size, spaces[:n])
		}
	}
	return levelBlocks(size, spaces)
}

// fewestKeeping returns how many of the first spaces it takes to hold size and keep 1/fraction of each free; 0 if all are too few.
func fewestKeeping(size uint64, spaces []space, fraction uint64) int {
	for n := 1; n <= len(spaces); n++ {
		if keepsHeadroom(size, spaces[:n], fraction) {
			return n
		}
	}
	return 0
}

func keepsHeadroom(size uint64, spaces []space, fraction uint64) bool {
	blocks := levelBlocks(size, spaces)
	for i, b := range blocks {
		if s := spaces[i]; s.bytes-b.Size < s.capacity/fraction {
			return false
		}
	}
	return blocks != nil
}

// levelBlocks takes size from the spaces, which are sorted with the largest first, so that those it uses are left with equal free
// space, to within a page. Only the last block may end inside a page. It returns nil if size does not fit.
func levelBlocks(size uint64, spaces []space) []message.Block {
	pages := func(i int) uint64 { return spaces[i].bytes / message.PageSize }
	need := size/message.PageSize + min(size%message.PageSize, 1)
	n, sum := 0, uint64(0)
	for ; n < len(spaces) && (n == 0 || sum < need || (sum-need)/uint64(n) < pages(n)); n++ {
		sum += pages(n)
	}
	if n == 0 || sum < need {
		return nil
	}
	keep, extra := (sum-need)/uint64(n), (sum-need)%uint64(n)
	var blocks []message.Block
	for i := 0; i < n && size > 0; i++ {
		take := pages(i) - keep
		if uint64(n-i) <= extra { // the last ones keep a page more
			take--
		}
		b := message.Block{Size: min(size, take*message.PageSize), Company: spaces[i].id}
		blocks, size = append(blocks, b), size-b.Size
	}
	return blocks
}
