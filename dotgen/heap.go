package dotgen

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/internal/core/observe/picture"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// The allocations graph has a header, and then a section for each company. A section is a bar, with the company's state and
// totals, above the company's ranges. A range (heapmap.Range) is a block, a hole, an arena (space set aside for the values of
// tables and documents), reserved space, or several neighbors merged into one. This file draws the header and the bars,
// ranges.go lays out the ranges, label.go words them, and sheet.go stacks the lines.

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

// Dimensions of the allocations graph, in points. It fills the window that `graph` opens at a zoom of about 1.
const (
	sheetWidth   = 1140
	sheetHeight  = 720
	headerHeight = 86
	barHeight    = 22
	barLetters   = 164 // characters that fit across the sheet at barFont
	barFont      = 11
	maxTallBars  = 12 // with more companies, the bars are thinner
	maxStacked   = 36 // with more companies, the ranges are beside the bars instead of below them
)

// section is a company in the allocations graph: a bar, and lines of ranges.
type section struct {
	company picture.Company
	CompanyMap
	ranges []heapmap.Range // those to draw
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

// top returns the free addresses after the last range, if they are known and the company has capacity for a page.
func (s *section) top() (heapmap.Range, bool) {
	if len(s.ranges) == 0 || s.BlocksOnly {
		return heapmap.Range{}, false
	}
	start := s.ranges[len(s.ranges)-1].End()
	size := uint64(s.company.ID.Limit() - start)
	free := heapmap.Range{Address: start, Length: size, Contents: heapmap.Contents{HoleBytes: size}}
	return free, s.LargestFree >= message.PageSize
}

// DrawHeap draws each company's blocks and free ranges in address order. The size of the drawing depends only on the number
// of companies: as the heap grows, its ranges get smaller cells, and are then merged.
func DrawHeap(in Heap) string {
	in.State = ordered(in.State)
	sections := sectionsOf(in)
	d := heapDrawing{
		sheet:      newSheet("allocations"),
		ids:        idSet{},
		spans:      spansOf(sections),
		nodeStates: states(in.State),
		barHeight:  barHeight,
		beside:     len(sections) > maxStacked,
	}
	if len(sections) > maxTallBars {
		d.barHeight = thinCells.height
	}

	// The header and the bars have fixed heights, and the ranges get the remaining space.
	fixed := headerHeight + gap + len(sections)*(d.barHeight+gap)
	width := sheetWidth
	space := max(sheetHeight-fixed, len(sections)*thinCells.height) // at least one line for each company
	if d.beside {
		width = 2 * sheetWidth
		space = 0
	}
	d.fit(sections, space)

	d.header(heading(sections), in.State)
	for i := range sections {
		d.section(&sections[i])
	}
	d.linkSpans()
	d.pad(width, fixed+space)

	if slices.ContainsFunc(sections, func(s section) bool { return s.Map != nil && s.Restricted }) {
		return confidentialHeader + d.g.String()
	}
	return write(d.g, "allocations")
}

// confidentialHeader starts a graph that shows bytes from a cluster with access control. IsConfidential recognizes it.
var confidentialHeader = header("allocations") + "// Confidential: this graph may contain data of a cluster that requires a token or a certificate.\n"

// IsConfidential reports whether a graph may contain data that not every user of this machine may read.
func IsConfidential(graph string) bool { return strings.HasPrefix(graph, confidentialHeader) }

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

// heading returns the graph's title: the totals of all companies, followed by what those totals leave out.
func heading(sections []section) string {
	var allocations, bytes, tableBytes uint64
	var hidden uint64   // allocations that a company has reported, but that are in no map
	unseen, old := 0, 0 // companies of which nothing is known, and those whose map may be out of date
	for _, s := range sections {
		switch {
		case s.Map == nil && (s.company.Unknown || s.company.State == health.Unavailable):
			unseen++
		case s.Map == nil:
			hidden += s.company.Allocations
		default:
			allocations += s.Allocations
			bytes += s.Total().BlockBytes
			tableBytes += s.TableBytes
			if s.BlocksOnly { // the listing of an older node may end before the last allocation
				hidden += max(s.company.Allocations, s.Allocations) - s.Allocations
			}
			if s.Old {
				old++
			}
		}
	}

	text := plural.Count(allocations, "allocation") + ", " + short(bytes)
	if allocations+hidden == 0 && unseen == 0 {
		text = "no allocations"
	}
	if hidden > 0 {
		text += fmt.Sprintf(", and %d more that were not loaded", hidden)
	}
	if unseen > 0 {
		text += "; those of " + plural.Count(unseen, "company") + " are unknown"
	}
	if tableBytes > 0 {
		text += "; " + short(tableBytes) + " in tables and documents"
	}
	if old > 0 {
		text += "; " + plural.Count(old, "company") + " may be out of date"
	}
	return text
}

// header draws the title, the legend and the cluster's verdict. Its height is constant, so that a fault does not move the heap.
func (d *heapDrawing) header(title string, s picture.State) {
	const (
		lineEnd    = `<BR ALIGN="LEFT"/>`
		lineHeight = 15
	)
	if len(s.Nodes) > 0 {
		title += "; " + plural.Count(len(s.Nodes), "node") + unhealthyText(s)
	}
	legend := "in address order, not to scale; " + signLead + " leader; thick borders mark the latest changes"
	text := ""
	for _, line := range verdict(s, barLetters-2) {
		text += bold(coloured(inkOf(s.State), plain(cut(line, barLetters)))) + lineEnd
	}

	d.addTable("allocations", headerHeight, barFont, func(t *table) {
		row := func(height int, content string) {
			attributes := fmt.Sprintf(`ALIGN="LEFT" WIDTH="%d" HEIGHT="%d"`, sheetWidth, height)
			t.row(func() { t.cell(attributes, content) })
		}
		row(lineHeight, bold(plain(cut(title, barLetters))))
		row(lineHeight, coloured(inkGrey, plain(legend)))
		row(headerHeight-2*lineHeight, text)
	})
}

// bar draws a company's state, owners and totals.
func (d *heapDrawing) bar(t *table, s *section) {
	id := s.company.ID.String()
	name := " company " + id
	fill := fillPale
	ink := "black"
	switch s.company.State {
	case health.Healthy, "":
	case health.Unavailable:
		name += ": unavailable"
		fill = inkRed
		ink = white
	default:
		name += ": " + string(s.company.State)
		fill = fillWarn
	}

	owners := cut("  "+ownersText(s.company, d.nodeStates), barLetters/2)
	summary := s.summary()
	summaryID := ""
	if len(s.ranges) == 0 {
		summaryID = attr("id", "empty_"+id) // lets scripts find the companies that have no ranges
	}

	// The left cell is as wide as its text, and the summary is cut to fit into the rest.
	leftLetters := utf8.RuneCountInString(name + owners)
	shown := cut(summary, barLetters-3-leftLetters) + " "
	leftWidth := sheetWidth * (leftLetters + 1) / barLetters
	font := fmt.Sprintf(`FONT POINT-SIZE="%d" COLOR="%s"`, barFont, ink)
	t.nested(func() {
		left := fmt.Sprintf(`ALIGN="LEFT" BGCOLOR="%s" WIDTH="%d" HEIGHT="%d"`, fill, leftWidth, d.barHeight)
		t.cell(left, tagged(font, bold(plain(name+owners))))
		right := fmt.Sprintf(`%sALIGN="RIGHT" BGCOLOR="%s" WIDTH="%d"`, summaryID, fill, sheetWidth-leftWidth)
		t.cell(right, tagged(font, plain(shown)))
	})
}

// summary describes a company's contents, the most important facts first.
func (s *section) summary() string {
	switch {
	case s.Map == nil && s.company.Unknown:
		return "unknown: no owner is reachable"
	case s.Map == nil:
		allocations := plural.Count(s.company.Allocations, "allocation")
		return "contents not loaded; last reported: " + allocations + ", " + short(s.company.Used) + " used"
	}

	facts := make([]string, 0, 6)
	total := s.Total()
	if s.Old {
		facts = append(facts, "may be out of date")
	}
	if s.BlocksOnly {
		listed := fmt.Sprintf("%d of %d allocations", s.Allocations, max(s.Allocations, s.company.Allocations))
		return strings.Join(append(facts, listed, "its node is too old to report free ranges and tables"), "; ")
	}

	if len(s.Ranges) == 0 && s.TableBytes == 0 {
		facts = append(facts, "empty")
	}
	if total.Blocks+total.Holes > 0 {
		facts = append(facts, plural.Count(total.Blocks, "block")+", "+plural.Count(total.Holes, "hole"))
	}
	if s.TableBytes > 0 {
		facts = append(facts, short(s.TableBytes)+" in tables")
	}
	facts = append(facts, "largest free range "+short(s.LargestFree))
	switch last := s.Last; {
	case last.Address != 0:
		facts = append(facts, "last: "+last.Operation+" "+last.Address.String())
	case last.Operation != "":
		facts = append(facts, "last: a key changed")
	}
	return strings.Join(facts, "; ")
}
