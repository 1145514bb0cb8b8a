package dotgen

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/emicklei/dot"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// cellStyle is a size in which ranges are drawn. A range takes one or more columns of a line.
type cellStyle struct {
	columns  int // per line
	letters  int // per column
	height   int // of a line, in points
	font     int
	detailed bool // it has space for the address and the first bytes
}

// The styles, from the most detailed to the most compact. In boxes, each range is a graph node. In the others, it is a table cell.
var (
	boxes         = cellStyle{columns: 6, letters: 23, height: 66 + gap, font: 12, detailed: true}
	wideCells     = cellStyle{columns: 4, letters: 44, height: 28, font: 10, detailed: true}
	wideThinCells = cellStyle{columns: 3, letters: 66, height: 15, font: 9, detailed: true}
	cells         = cellStyle{columns: 19, letters: 10, height: 28, font: 9}
	thinCells     = cellStyle{columns: 19, letters: 10, height: 15, font: 9}
)

// heapDrawing is an allocations graph in progress.
type heapDrawing struct {
	*sheet
	style      cellStyle
	barHeight  int
	beside     bool // the ranges are beside the bars
	ids        idSet
	nodeStates map[message.NodeID]string
	spans      map[message.Addr][]message.Block // the blocks of the allocations that span companies
}

// spansOf returns the blocks of each allocation that spans companies, by the allocation's address.
func spansOf(sections []section) map[message.Addr][]message.Block {
	spans := map[message.Addr][]message.Block{}
	for _, s := range sections {
		for _, r := range s.ranges {
			if len(r.Parts) > 0 {
				spans[r.Address] = r.Parts
			}
		}
	}
	return spans
}

// fit chooses the largest style in which all ranges fit into a height. If there is none, it merges ranges. Every company
// gets at least one line.
func (d *heapDrawing) fit(sections []section, height int) {
	blocks := 0
	for _, s := range sections {
		if s.Map != nil {
			blocks += int(s.Allocations)
		}
	}
	needs := make([]int, len(sections)) // the lines that each section takes in the current style
	// heightWith returns the total height of the ranges if no section may have more than maxLines lines.
	heightWith := func(maxLines int) (sum int) {
		for _, n := range needs {
			sum += min(n, maxLines) * d.style.height
		}
		return sum
	}

	for _, style := range []cellStyle{boxes, wideCells, wideThinCells, cells, thinCells} {
		d.style = style
		for i, s := range sections {
			needs[i] = len(d.wrap(s.ranges))
		}
		tooManyForDetails := style.detailed && blocks > heapmap.SmallHeap
		// No section has more lines than heapmap.MaxRanges, so that limit yields the full height.
		if heightWith(heapmap.MaxRanges) <= height && !tooManyForDetails {
			return
		}
	}

	// Not even the smallest style fits. Find how many lines a section may have, and merge the ranges of those that have more.
	maxLines := 1
	for heightWith(maxLines+1) <= height {
		maxLines++
	}
	for i := range sections {
		s := &sections[i]
		for len(d.wrap(s.ranges)) > maxLines {
			// Merged ranges have longer labels, so the right number is unknown. Remove at least a tenth, and try again.
			target := min(len(s.ranges)*9/10, maxLines*d.style.columns)
			s.ranges = heapmap.Merge(s.ranges, target)
		}
	}
}

// columns returns how many columns a range takes. That is an estimate of its label's length: a size alone takes one column, a
// size with a name or a kind takes two, and the list of contents of a mixed merged range takes four.
func (d *heapDrawing) columns(r *heapmap.Range) int {
	switch {
	case d.style.detailed:
		return 1
	case r.IsBlock() && r.Name == "" && r.Home == 0 && r.State == message.Allocated:
		return 1
	case r.IsHole() && (d.style == cells || r.Length < 1000):
		return 1
	case r.IsBlock() || r.IsHole() || r.IsArena() || r.IsReserved():
		return 2
	case r.Holes == 0 && r.ArenaBytes == 0 && r.Blocks < 1000: // merged from blocks only
		return 2
	}
	return 4
}

// wrap divides ranges into lines.
func (d *heapDrawing) wrap(ranges []heapmap.Range) [][]heapmap.Range {
	lines := make([][]heapmap.Range, 0, len(ranges)/d.style.columns+1)
	for len(ranges) > 0 {
		n := 0
		free := d.style.columns
		for n < len(ranges) && d.columns(&ranges[n]) <= free {
			free -= d.columns(&ranges[n])
			n++
		}
		lines = append(lines, ranges[:n])
		ranges = ranges[n:]
	}
	return lines
}

// section draws a company. Each box is a graph node. Cells share the node of their bar, because xdot is slow to load hundreds
// of nodes.
func (d *heapDrawing) section(s *section) {
	var cellLines, boxLines [][]heapmap.Range
	if d.style == boxes {
		boxLines = d.wrap(s.ranges)
	} else if !d.beside {
		cellLines = d.wrap(s.ranges)
	}

	height := d.barHeight + len(cellLines)*d.style.height
	d.addTable("company_"+s.company.ID.String(), height, d.style.font, func(t *table) {
		t.row(func() {
			d.bar(t, s)
			if d.beside {
				d.cells(t, s, s.ranges)
			}
		})
		for _, line := range cellLines {
			t.row(func() { d.cells(t, s, line) })
		}
	})

	for _, line := range boxLines {
		const shared = true // the line has several nodes
		d.newLine(boxes.height-gap, shared)
		for i := range line {
			d.box(s, &line[i], 1)
		}
		// Fill the rest of a short line with the free space after the last range.
		if top, ok := s.top(); ok && len(line) < boxes.columns {
			d.box(s, &top, boxes.columns-len(line))
		}
	}
}

// cells draws one line of cells.
func (d *heapDrawing) cells(t *table, s *section, line []heapmap.Range) {
	t.nested(func() {
		free := d.style.columns
		for i := range line {
			d.cell(t, s, &line[i], d.columns(&line[i]))
			free -= d.columns(&line[i])
		}
		// Fill the rest of the company's last line with the free space after its ranges, and that of other lines with a blank.
		if top, ok := s.top(); ok && free > 0 && top.Address == line[len(line)-1].End() {
			d.cell(t, s, &top, free)
		} else if free > 0 { // or Graphviz would stretch the cells
			t.cell(fmt.Sprintf(`WIDTH="%d"`, free*sheetWidth/d.style.columns), "")
		}
	})
}

// box draws a range as a graph node that is the given number of columns wide.
func (d *heapDrawing) box(s *section, r *heapmap.Range, columns int) {
	l := d.labelOf(s, r)
	lines := append([]string{l.address.String()}, l.details(r)...)
	for i := range lines {
		lines[i] = cut(lines[i], boxes.letters)
	}

	width := (sheetWidth+gap)/boxes.columns*columns - gap
	n := d.add(d.ids.id(l.id()))
	n = fixSize(n, width, boxes.height-gap)
	n.Attr("label", quote(lines...))
	n.Attr("fontsize", boxes.font)
	n.Attr("fillcolor", l.fill)
	n.Attr("style", "filled")
	if r.Name != "" {
		n.Attr("tooltip", quote(r.Name))
	}
	if r.IsHole() {
		n.Attr("style", "filled,dashed")
	}
	if s.changed(r) {
		n.Attr("penwidth", 3).Attr("color", inkBlue)
	}
}

// cell draws a range as a table cell that is the given number of columns wide.
func (d *heapDrawing) cell(t *table, s *section, r *heapmap.Range, columns int) {
	l := d.labelOf(s, r)
	letters := columns * d.style.letters
	whole := strings.TrimSpace(l.what + " " + l.size)
	var text string
	switch {
	case d.style == wideCells && r.Head != nil:
		text = plain(cut(l.address.String()+" "+whole, letters)) + "<BR/>" + plain(preview(r.Head, r.BlockBytes))
	case d.style == wideThinCells && r.Head != nil:
		text = plain(cut(l.address.String()+" "+whole, letters-boxes.letters-2) + ": " + preview(r.Head, r.BlockBytes))
	case d.style.detailed:
		text = plain(cut(l.address.String()+" "+whole, letters))
	case d.style == thinCells || l.size == "":
		text = plain(cut(whole, letters))
	case l.what == "": // a block without a name: its size, above its offset in the company's window
		text = fmt.Sprintf(`%s<BR/><FONT COLOR="#444444">+%x</FONT>`, l.size, uint64(r.Address-s.company.ID.Base()))
	default:
		text = plain(cut(l.what, letters)) + "<BR/>" + plain(cut(l.size, letters))
	}

	border := `BORDER="1" COLOR="white"`
	switch {
	case s.changed(r):
		border = `BORDER="2" COLOR="` + inkBlue + `"`
	case r.IsHole(): // not dashed: a cell with that style crashes `dot -Txdot` in Graphviz 2.43
		border = `BORDER="1" COLOR="` + inkGrey + `"`
	}

	width := columns * sheetWidth / d.style.columns
	attributes := fmt.Sprintf(`id="%s" TITLE="%s: %s" HREF="#" BGCOLOR="%s" WIDTH="%d" HEIGHT="%d" %s`,
		l.id(), l.address, hint(whole), l.fill, width, d.style.height, border)
	t.cell(attributes, text)
}

// labelOf describes a range of a company.
func (d *heapDrawing) labelOf(s *section, r *heapmap.Range) label {
	l := describe(r, s.company.ID, d.spans[r.Home])
	if s.company.State == health.Unavailable && !r.IsHole() {
		l.fill = fillRed
	}
	return l
}

// linkSpans draws arrows between the boxes of each allocation that spans companies.
func (d *heapDrawing) linkSpans() {
	for _, home := range slices.Sorted(maps.Keys(d.spans)) {
		from, drawn := d.g.FindNodeById("block_" + home.String())
		for _, b := range d.spans[home][1:] {
			if to, ok := d.g.FindNodeById("block_" + b.Address.String()); ok && drawn {
				// The arrow must not affect the layout, hence no constraint and no weight.
				d.g.Edge(from, to).Attr("constraint", dot.Literal("false")).Attr("weight", 0).Attr("color", inkBlue)
				from = to
			}
		}
	}
}
