package past

import (
	"slices"

	"dmalloc/internal/core/snapshots/image"
	"dmalloc/message"
)

// Loss describes the unreadable parts of a snapshot.
type Loss struct {
	Companies   []message.CompanyID  `json:"companies,omitempty"`   // companies that have lost even their allocation table
	Allocations []message.Allocation `json:"allocations,omitempty"` // allocations that have lost data
	Registers   bool                 `json:"registers,omitempty"`   // some of the registers are lost
}

// Lost reads the whole snapshot, and reports what is affected by missing or damaged chunks.
func (h *Heap) Lost() (l Loss, err error) {
	// The codes Missing and Corrupt mean that a chunk is lost. Any other error, such as an unreachable node, ends the search.
	for _, err := range h.Registers() {
		c := message.CodeOf(err)
		l.Registers = c == message.Missing || c == message.Corrupt
		if err != nil && !l.Registers {
			return l, err
		}
	}

	// Find the lost pages of each company.
	gone := map[message.CompanyID][][2]uint64{} // half-open page ranges
	allPages := [][2]uint64{{0, ^uint64(0)}}
	for _, id := range h.Record.Companies {
		err := h.load(id) // reads everything but the memory, and fills in h.parts[id]
		if c := message.CodeOf(err); c == message.Missing || c == message.Corrupt {
			l.Companies = append(l.Companies, id)
			gone[id] = allPages
			continue
		}
		if err != nil {
			return l, err
		}
		p := h.parts[id]
		if p.Memory == nil { // the company has no pages
			continue
		}
		err = image.Lost(h.src, *p.Memory, func(first, end uint64) {
			gone[id] = append(gone[id], [2]uint64{first, end})
		})
		if err != nil {
			return l, err
		}
	}
	if len(gone) == 0 {
		return l, nil
	}

	// Find the allocations that have a block on those pages.
	for _, id := range h.Record.Companies {
		if slices.Contains(l.Companies, id) {
			continue
		}
		for x, err := range h.tableOf(id, 0) { // all allocations whose home is this company
			if err != nil {
				return l, err
			}
			if slices.ContainsFunc(x.Blocks, func(k message.Block) bool { return overlaps(gone[k.Company], k) }) {
				l.Allocations = append(l.Allocations, x)
			}
		}
	}
	return l, nil
}

// overlaps reports whether a block touches one of the page ranges.
func overlaps(gone [][2]uint64, k message.Block) bool {
	off := uint64(k.Behind - k.Company.Base())
	first := off / message.PageSize
	end := (off+k.Size-1)/message.PageSize + 1
	return slices.ContainsFunc(gone, func(s [2]uint64) bool { return s[0] < end && first < s[1] })
}
