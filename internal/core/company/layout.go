package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/ordered"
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
	return &Layout{c.cfg, min(c.bytesLeft(), c.leftByKeys(keyCostsFormat)), ordered.Clone(c.records)}
}

// Space summarizes the layout. It walks all records, and may run concurrently with Apply.
func (l *Layout) Space() message.Layout {
	span := message.PageSize + l.cfg.Capacity // the first page is never allocated
	if last, ok := l.records.Max(); ok {
		span = max(span, uint64(last.at)*message.Alignment+block.Footprint(last.size))
	}
	s := message.Layout{Cell: message.PageSize}
	for (span-1)/s.Cell >= message.MaxCells {
		s.Cell *= 2
	}
	var cells [message.MaxCells]uint64
	end, widest := uint64(message.PageSize), uint64(0) // offsets from the base
	last := -1
	ordered.Ascend(l.records, func(r record) bool {
		at := uint64(r.at) * message.Alignment
		if at > end {
			s.Holes++
			widest = max(widest, at-end)
		}
		end = at + block.Footprint(r.size)
		for from := at; from < end; {
			cell := from / s.Cell
			to := min(end, (cell+1)*s.Cell)
			cells[cell] += to - from
			from, last = to, int(cell)
		}
		return true
	})
	widest = max(widest, uint64(l.cfg.Limit-l.cfg.Base)-min(end, uint64(l.cfg.Limit-l.cfg.Base)))
	s.Free = min(widest, l.left)
	digits := make([]byte, last+1)
	for i := range digits {
		switch used := cells[i]; {
		case used == 0:
			digits[i] = '0'
		case used >= s.Cell:
			digits[i] = '9'
		default:
			digits[i] = '1' + byte(used*8/s.Cell) // 1 to 8
		}
	}
	s.Used = string(digits)
	return s
}
