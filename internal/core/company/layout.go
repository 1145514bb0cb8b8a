package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/message"
)

// Layout is a snapshot of the positions of the allocations.
type Layout struct {
	cfg     Config
	left    uint64 // unused capacity
	records ordered.Tree[record]
}

// Layout captures the records in constant time. Like Snapshot, it needs exclusive access to the company.
func (c *Company) Layout() *Layout {
	return &Layout{
		cfg:     c.cfg,
		left:    min(c.bytesLeft(), c.leftByKeys(message.KeyCostsFormat)),
		records: ordered.Clone(c.records),
	}
}

// Space summarizes which addresses are in use, for drawing. It walks all records, and may run concurrently with Apply.
func (l *Layout) Space() message.Layout {
	// The summary covers as many addresses as the capacity, or up to the end of the last record if that is further.
	span := message.PageSize + l.cfg.Capacity // the first page is never allocated
	if last, ok := l.records.Max(); ok {
		span = max(span, uint64(last.at)*message.Alignment+block.Footprint(last.size))
	}

	extents := func(yield func(at, size uint64) bool) {
		ordered.Ascend(l.records, func(r record) bool {
			return yield(uint64(r.at)*message.Alignment, block.Footprint(r.size))
		})
	}
	s := summarizeOccupancy(extents, span, uint64(l.cfg.Limit-l.cfg.Base))
	s.Free = min(s.Free, l.left) // a free range is usable only as far as the capacity allows
	return s
}
