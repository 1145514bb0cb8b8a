package dotgen

import (
	"slices"

	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/message"
)

// The allocations graph has a header, and then a section for each company:
//
//	company 1  nodes 0★, 1, 2          bar of 512 B; 2 blocks, 1 hole      the heading
//	|██████████████|      |█|                                       |      the bar, which is to scale
//	|              |      |  \___                                          a funnel from each range to its box
//	|    128 B     | hole | 16 B |            unused                |      the boxes, which are wide enough for their labels
//
// A range (heapmap.Range) is a block, a hole, an arena (space set aside for the values of tables and documents), reserved space,
// or several neighbors merged into one. This file collects the sections, layout.go decides their sizes, headings.go draws the
// header and the headings, ranges.go draws the bars and the boxes, label.go words the boxes, and sheet.go writes the DOT.

// Heap is what DrawHeap draws.
type Heap struct {
	State picture.State
	Maps  map[message.CompanyID]CompanyMap // of the companies that could be read
	Names []message.Name                   // those that only the directory stores
}

// CompanyMap is what is known about the contents of a company.
type CompanyMap struct {
	*heapmap.Map      // nil if the company could not be read
	Old          bool // the company may have changed since the map was read
	Superseded   bool // another company is known to have a later change
}

// section is a company in the allocations graph.
type section struct {
	company picture.Company
	CompanyMap
	ranges []heapmap.Range // those that get a box; fewer than those of the Map, if they had to be merged
	bar    message.Bar     // of the Map's ranges

	// The layout sets these.
	boxes  []rangeBox   // of ranges
	detail detail       // of the text of boxes
	lines  [][]rangeBox // boxes, divided into lines
}

// changed reports whether to highlight r because it holds the latest change. A change of a key has no address. It can be
// attributed to r only if r holds all of the company's table data.
func (s *section) changed(r *heapmap.Range) bool {
	if s.Superseded {
		return false
	}
	if r.Contains(s.Last.Address) {
		return true
	}
	keyChanged := s.Last.Operation != "" && s.Last.Address == 0
	return keyChanged && r.ArenaBytes > 0 && r.ArenaBytes == s.Total().ArenaBytes
}

// top returns the part of the bar after the last range, if it is known to be free and the company has capacity for a page.
func (s *section) top() (heapmap.Range, bool) {
	if len(s.ranges) == 0 {
		return heapmap.Range{}, false
	}
	start := s.ranges[len(s.ranges)-1].End()
	size := s.bar.Length - uint64(start-s.bar.Start)
	free := heapmap.Range{Address: start, Length: size, Contents: heapmap.Contents{HoleBytes: size}}
	return free, s.LargestFree >= message.PageSize
}

// heapDrawing is an allocations graph in progress.
type heapDrawing struct {
	sheet
	layout
	ids        idSet
	nodeStates map[message.NodeID]string
}

// DrawHeap draws each company's blocks and free ranges in address order, as a bar that is to scale and as labeled boxes. The size
// of the drawing depends only on the number of companies: as the heap grows, its ranges get smaller boxes, and are then merged.
func DrawHeap(in Heap) string {
	in.State = ordered(in.State)
	sections := sectionsOf(in)
	height := sheetHeightFor(len(sections))
	d := heapDrawing{
		layout:     chooseLayout(sections, height-headerHeight),
		ids:        idSet{},
		nodeStates: states(in.State),
	}

	d.header(sections, in.State)
	y := headerHeight
	for _, row := range d.rows {
		d.row(row, y)
		y += row.height
	}
	return header("allocations") + d.finish("allocations", height)
}

// sectionsOf returns the companies of the state, and any others that have a map.
func sectionsOf(in Heap) []section {
	companies := shards(in.State)
	for id := range in.Maps {
		if !slices.ContainsFunc(companies, func(c picture.Company) bool { return c.ID == id }) {
			companies = append(companies, picture.Company{ID: id})
		}
	}
	slices.SortFunc(companies, func(a, b picture.Company) int { return int(a.ID) - int(b.ID) })

	// A block that has no name in its company's map may have one in the directory.
	names := map[message.Addr]string{}
	for _, n := range in.Names {
		names[n.Address] = n.Name
	}

	all := make([]section, len(companies))
	for i, c := range companies {
		s := section{company: c, CompanyMap: in.Maps[c.ID]}
		if s.Map != nil {
			s.ranges = slices.Clone(s.Ranges)
		}
		for k := range s.ranges {
			if r := &s.ranges[k]; r.IsBlock() && r.Name == "" {
				r.Name = names[r.Address]
			}
		}
		all[i] = s
	}
	return all
}
