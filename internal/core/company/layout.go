package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/company/ordered"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// barResolution is the resolution of a layout's bar. The dashboard draws it about 600 pixels wide, and receives it for every
// company whenever it changes.
const barResolution = 128

// Layout is a snapshot of the positions of the allocations.
type Layout struct {
	extents *Company // from cloneExtents
	left    uint64   // unused capacity
}

// Layout captures the records in constant time. Like Snapshot, it needs exclusive access to the company.
func (c *Company) Layout() *Layout {
	return &Layout{
		extents: c.cloneExtents(),
		left:    min(c.bytesLeft(), c.leftByKeys(latestRules)),
	}
}

// Space summarizes which addresses are in use, for drawing. It walks all records, and may run concurrently with Apply.
func (l *Layout) Space() message.Layout {
	c := l.extents

	// The summary covers as many addresses as the capacity, or up to the end of the last record if that is further.
	span := message.PageSize + c.cfg.Capacity // the first page is never allocated
	if last, ok := c.records.Max(); ok {
		span = max(span, uint64(last.at)*message.Alignment+block.Footprint(last.size))
	}

	extents := func(yield func(at, size uint64) bool) {
		ordered.Ascend(c.records, func(r record) bool {
			return yield(uint64(r.at)*message.Alignment, block.Footprint(r.size))
		})
	}
	s := summarizeOccupancy(extents, span, uint64(c.cfg.Limit-c.cfg.Base))
	s.Free = min(s.Free, l.left) // a free range is usable only as far as the capacity allows

	source := MapSource{extents: c}
	bar := heapmap.NewBar(source.Map().Ranges, barResolution)
	s.Bar = &bar
	return s
}
