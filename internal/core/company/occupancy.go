package company

import (
	"iter"

	"dmalloc/message"
)

// This file summarizes which parts of a company's address range are in use, for the views that draw the heap.
//
// It only computes: layout.go captures the extents, and package owner decides when to scan them.

// summarizeOccupancy divides the first span bytes of an address range into cells, and reports how full each is. The range has window
// bytes. extents yields offsets and sizes in ascending order, all within the span.
func summarizeOccupancy(extents iter.Seq2[uint64, uint64], span, window uint64) message.Layout {
	// Cell is the size of a cell in bytes. Double it until the span fits into message.MaxCells cells.
	s := message.Layout{Cell: message.PageSize}
	for (span-1)/s.Cell >= message.MaxCells {
		s.Cell *= 2
	}

	var cells [message.MaxCells]uint64 // the used bytes of each cell
	end := uint64(message.PageSize)    // the offset at which the previous extent ends; the first page is never allocated
	widest := uint64(0)                // the size of the largest hole
	last := -1                         // the last cell that is in use
	for at, size := range extents {
		if at > end {
			s.Holes++
			widest = max(widest, at-end)
		}

		end = at + size
		for from := at; from < end; {
			cell := from / s.Cell
			to := min(end, (cell+1)*s.Cell)
			cells[cell] += to - from
			from = to
			last = int(cell)
		}
	}
	s.Free = max(widest, window-min(end, window)) // the largest hole, or the space after the last extent

	// Each cell becomes a digit, from 0 for an empty one to 9 for a full one.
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
