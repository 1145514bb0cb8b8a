package dotgen

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

const (
	narrowestSegment = 3  // in points; what is narrower on a bar is tiny
	maxGrowth        = 44 // how much of a row's spare height its bars may take, and its funnels too
	emptyBarHeight   = 22
	lineFunnel       = "#999999"
	lineDark         = "#444444"
)

// barScale maps the addresses of a bar to positions on the sheet.
type barScale struct {
	*message.Bar
	left, width float64
}

// edge returns the horizontal extent of a range of addresses, at y.
func (b barScale) edge(from, to message.Addr, y int) edge {
	x := func(a message.Addr) float64 { return b.left + b.width*min(float64(a-b.Start)/float64(b.Length), 1) }
	return edge{left: x(from), right: x(to), y: float64(y)}
}

// row draws a row of sections at y. They are drawn line by line, because the sheet is.
func (d *heapDrawing) row(row sectionRow, y int) {
	left := func(column int) int { return column * (row.width + columnGap) }
	spare := row.height - d.rowHeight(row.width, row.lines())

	d.line(y, headingHeightFor(row.width))
	for i, s := range row.sections {
		d.heading(s, left(i), y, row.width)
	}
	y += headingHeightFor(row.width) + grid

	// The bars and each line of funnels grow alike, and half as much stays blank.
	growth := min(snap(2*spare/(2*row.lines()+3)), maxGrowth)
	barHeight := d.style.bar + growth
	if row.lines() == 0 { // an empty company has an empty bar, if there is space for one
		barHeight = min(spare-grid, emptyBarHeight)
	}
	for i, s := range row.sections {
		if s.Map != nil && barHeight >= trackHeight {
			d.track(left(i), y, row.width, barHeight)
		}
	}

	funnel := d.style.funnel + growth
	for n := range row.lines() {
		d.line(y+barHeight+funnel, d.boxHeight)
		for i, s := range row.sections {
			if n >= len(s.lines) {
				continue
			}
			line := s.lines[n]
			scale := barScale{Bar: &s.bar, left: float64(left(i)), width: float64(row.width)}
			d.funnels(s, scale, line, y+barHeight, funnel)
			if n == 0 {
				d.segments(s, scale, s.bar.Start, s.bar.Start+message.Addr(s.bar.Length), y, barHeight)
				d.pointOutTiny(scale, y)
			} else {
				// A further line of boxes is too far from the bar. It gets a thin copy that shows only its own part.
				d.track(left(i), y, row.width, barHeight)
				d.segments(s, scale, line[0].Address, line[len(line)-1].End(), y, barHeight)
			}
			d.boxes(s, line, left(i))
		}

		y += barHeight + funnel + d.boxHeight + grid
		barHeight = trackHeight + snap(growth/4)
		funnel = d.style.funnel + growth - snap(growth/4)
	}
}

// track paints an empty bar.
func (d *heapDrawing) track(x, y, width, height int) {
	top := edge{left: float64(x), right: float64(x + width), y: float64(y)}
	d.paint(rectangle(top, float64(height), fillPale, lineGrey))
}

// segments paints the part of a bar between two addresses.
func (d *heapDrawing) segments(s *section, scale barScale, from, to message.Addr, y, height int) {
	end := s.bar.Start
	for _, segment := range s.bar.Segments {
		start := end
		end += message.Addr(segment.Length)
		if end <= from || start >= to || segment.Kind == message.SegmentUnknown {
			continue
		}

		top := scale.edge(max(start, from), min(end, to), y)
		fill := s.fill(segment.Kind)
		if !segment.Run {
			d.paint(rectangle(top, float64(height), fill, lineDark))
			continue
		}
		// A run is filled from the bottom, to the share of it that is not free. An outline would hide a narrow one.
		blank := float64(height) * float64(segment.Free) / float64(segment.Length)
		if blank > 0 {
			d.paint(rectangle(top, blank, white, white))
		}
		top.y += blank
		d.paint(rectangle(top, float64(height)-blank, fill, fill))
	}

	if slices.ContainsFunc(s.bar.Segments, func(segment message.Segment) bool { return segment.Run }) {
		d.paint(rectangle(scale.edge(from, min(to, end), y), float64(height), "transparent", lineDark))
	}
}

// pointOutTiny marks the tiny segments of the bar at y with a triangle, which reaches into the bar from above.
func (d *heapDrawing) pointOutTiny(scale barScale, y int) {
	const halfWidth, height = 4, 7
	start := scale.Start
	for _, segment := range scale.Segments {
		end := start + message.Addr(segment.Length)
		if segment.Tiny {
			e := scale.edge(start, end, y)
			x := (e.left + e.right) / 2
			top := edge{left: x - halfWidth, right: x + halfWidth, y: e.y - grid}
			d.paint(shape{top: top, bottom: edge{left: x, right: x, y: top.y + height}, fill: "black", outline: "black"})
		}
		start = end
	}
}

// funnels joins each box of a line to its part of the bar, which ends at y.
func (d *heapDrawing) funnels(s *section, scale barScale, line []rangeBox, y, height int) {
	// The flat funnels of a long line would blur into each other, so the line gets one funnel as a whole.
	if len(s.lines) > 1 && height < len(line) {
		top := scale.edge(line[0].Address, line[len(line)-1].End(), y)
		bottom := edge{left: scale.left, right: scale.left + float64(lineWidth(line, 0)), y: float64(y + height)}
		d.paint(shape{top: top, bottom: bottom, fill: fillPale, outline: lineFunnel})
		return
	}

	var marked []shape // painted last, so that their neighbors do not cover their outlines
	x := scale.left
	for i := range line {
		b := &line[i]
		funnel := shape{
			top:     scale.edge(b.Address, b.End(), y),
			bottom:  edge{left: x, right: x + float64(b.width-d.boxGap()), y: float64(y + height)},
			fill:    tint(s.boxFill(b), funnelOpacity),
			outline: lineFunnel,
		}
		x += float64(b.width)
		switch {
		case b.label.kind == "top": // its funnel would only add lines
		case s.changed(b.Range):
			funnel.outline = inkBlue
			marked = append(marked, funnel)
		default:
			d.paint(funnel)
		}
	}
	for _, funnel := range marked {
		d.paint(funnel)
	}
}

// A box and its funnel have a paler shade of their segment's colour, so that the bar stands out. These are their opacities.
const (
	boxOpacity    = "99"
	funnelOpacity = "55"
)

// tint gives a fill an opacity, in hexadecimal.
func tint(fill, opacity string) string {
	if fill == white {
		return white
	}
	return fill + opacity
}

// fill returns the colour of a kind of range in the section.
func (s *section) fill(kind message.SegmentKind) string {
	switch {
	case kind == message.SegmentHole:
		return white
	case s.company.State == health.Unavailable:
		return fillRed
	case kind == message.SegmentPart:
		return fillSpan
	case kind == message.SegmentTables:
		return fillTable
	case kind == message.SegmentReserved:
		return fillReserved
	}
	return fillBlock
}

func (s *section) boxFill(b *rangeBox) string {
	if b.label.kind == "top" {
		return fillPale
	}
	return s.fill(b.Kind())
}

// boxGap returns the distance between two boxes: graph nodes cannot touch, but cells do.
func (d *heapDrawing) boxGap() int {
	if d.style.detail == fullDetail {
		return grid
	}
	return 0
}

// boxes draws a line of boxes from x. In full detail, each is a graph node. Otherwise they are the cells of one node, because xdot
// is slow to load hundreds of nodes.
func (d *heapDrawing) boxes(s *section, line []rangeBox, x int) {
	for _, b := range line {
		for i := range b.text { // this cuts only previews, and labels that are wider than their section
			b.text[i] = fit(b.text[i], lettersIn(b.width-boxPadding, d.style.font))
		}
	}

	if d.style.detail == fullDetail {
		for i := range line {
			d.node(s, &line[i], x)
			x += line[i].width
		}
		return
	}

	d.addTable(x, lineWidth(line, 0), fmt.Sprintf("fontsize=%d", d.style.font), func(t *table) {
		t.row(func() {
			for i := range line {
				d.cell(t, s, &line[i])
			}
		})
	})
}

// node draws a box as a graph node.
func (d *heapDrawing) node(s *section, b *rangeBox, x int) {
	look := `style=filled,color="` + lineDark + `"`
	switch {
	case b.label.kind == "top":
		look = `style=filled,color="` + lineGrey + `",fontcolor="` + inkGrey + `"`
	case b.IsHole():
		look = `style="filled,dashed",color="` + lineDark + `"`
	}
	if s.changed(b.Range) {
		look += `,penwidth=3,color="` + inkBlue + `"`
	}
	if b.Name != "" {
		look += ",tooltip=" + string(tooltip(b.Name))
	}

	const format = `id="%s",label=%s,fontsize=%d,fillcolor="%s",%s`
	fill := tint(s.boxFill(b), boxOpacity)
	attributes := fmt.Sprintf(format, d.ids.id(b.label.id()), quote(b.text...), d.style.font, fill, look)
	d.add(x, b.width-grid, attributes)
}

// cell draws a box as a table cell.
func (d *heapDrawing) cell(t *table, s *section, b *rangeBox) {
	// A hole is not dashed: a cell with that style crashes `dot -Txdot` in Graphviz 2.43.
	border := `BORDER="1" COLOR="` + lineFunnel + `"`
	if s.changed(b.Range) {
		border = `BORDER="2" COLOR="` + inkBlue + `"`
	}

	lines := make([]string, len(b.text))
	for i, line := range b.text {
		lines[i] = plain(line)
	}
	fill := tint(s.boxFill(b), boxOpacity)
	attributes := fmt.Sprintf(`id="%s" TITLE="%s: %s" HREF="#" BGCOLOR="%s" WIDTH="%d" HEIGHT="%d" %s`,
		b.label.id(), b.label.address, hint(b.label.summary()), fill, b.width, d.boxHeight, border)
	t.cell(attributes, strings.Join(lines, "<BR/>"))
}
