package dotgen

import (
	"slices"

	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// Dimensions of the allocations graph, in points. It fills the window that `graph` opens at a zoom of about 1.
const (
	sheetWidth     = 1160
	sheetHeight    = 730
	columnGap      = 10      // between two sections that are side by side
	rowGap         = lineGap // below a section
	maxRow         = 330     // rows share the spare height of the sheet, until they are this high
	maxEmptyRow    = 84      // the same for a row of empty companies that have been set apart
	maxSideBySide  = 5
	maxInPlace     = 6 // with more companies, the empty ones are set apart, below the others
	maxMergedLines = 4 // more lines of totals would tell little, and leave less space for the bar
	boxPadding     = 8 // around a label, in all
	trackHeight    = 4 // of the copy of a bar that is above each further line of boxes
)

// boxStyle is a size in which ranges are drawn.
type boxStyle struct {
	detail detail
	font   int
	bar    int // the least height of a bar
	funnel int // the least height of the funnels
	// maxRanges is more than the sheet can hold in this style. It saves the work of finding that out.
	maxRanges int
}

// styles lists the styles from the largest to the most compact.
var styles = []boxStyle{
	{detail: fullDetail, font: 20, bar: 30, funnel: 30, maxRanges: 30},
	{detail: fullDetail, font: 16, bar: 22, funnel: 22, maxRanges: 40},
	{detail: fullDetail, font: 14, bar: 16, funnel: 14, maxRanges: 50},
	{detail: fullDetail, font: 12, bar: 12, funnel: boxLineGap - grid - trackHeight, maxRanges: 70},
	{detail: threeLines, font: 12, bar: 12, funnel: 10, maxRanges: 100},
	{detail: twoLines, font: 14, bar: 14, funnel: 14, maxRanges: 150},
	mergedStyle,
	{detail: oneLine, font: 11, bar: 10, funnel: 8, maxRanges: 300},
	{detail: oneLine, font: 10, bar: 8, funnel: 6, maxRanges: 500},
	{detail: sizeOnly, font: 10, bar: 8, funnel: 6, maxRanges: 500},
}

// mergedStyle is also the style of a heap whose ranges must be merged.
var mergedStyle = boxStyle{detail: twoLines, font: 11, bar: 8, funnel: 8, maxRanges: 300}

// boxHeight returns the height of a box that has a number of lines of text.
func (s boxStyle) boxHeight(lines int) int { return snap(lines*s.font*5/4 + 7) }

// rangeBox is the box of a range.
type rangeBox struct {
	*heapmap.Range
	label   label
	text    []string
	letters int // of the longest line of text that must not be cut
	preview int // the letters of a line that may be cut
	width   int // including the distance to the next box
}

// layout is the arrangement of the sections.
type layout struct {
	style     boxStyle
	boxHeight int
	inUse     []*section // those that are drawn in order, from the top
	apart     []*section // the empty ones of a large cluster, which follow
	rows      []sectionRow
	spans     map[message.Addr][]message.Block // the blocks of the allocations that span companies
}

// sectionRow is a row of sections of equal size.
type sectionRow struct {
	sections  []*section
	width     int // of each section
	height    int
	maxHeight int
}

// lines returns the most lines of boxes that any section of the row has.
func (r *sectionRow) lines() (most int) {
	for _, s := range r.sections {
		most = max(most, len(s.lines))
	}
	return most
}

// funnelSpace returns the spare height that the row needs for steep funnels. Those of several lines lean far to the sides.
func (r *sectionRow) funnelSpace() int {
	const perLine = 24
	if lines := r.lines(); lines > 1 {
		return lines * perLine
	}
	return 0
}

// sheetHeightFor returns the height of the graph of a number of companies, each of which must be able to have a line of boxes.
func sheetHeightFor(companies int) int {
	l := layout{style: mergedStyle, boxHeight: mergedStyle.boxHeight(2)}
	narrow := sectionWidth(maxSideBySide)
	rows := (companies + maxSideBySide - 1) / maxSideBySide
	return max(sheetHeight, headerHeight+rows*l.rowHeight(narrow, 1)+l.rowHeight(narrow, 0))
}

// sectionWidth returns the width of each section in a row that has a number of columns.
func sectionWidth(columns int) int { return snap((sheetWidth+columnGap)/columns - columnGap) }

// columnChoices returns the numbers of columns to try for the sections in use, the best first.
func (l *layout) columnChoices() []int {
	switch {
	case len(l.inUse) <= 3 || len(l.inUse)+len(l.apart) <= maxInPlace:
		return []int{1}
	case len(l.inUse) <= maxInPlace:
		return []int{1, 2}
	case len(l.inUse) <= 12:
		return []int{2, 3}
	}
	return []int{3, 4, maxSideBySide}
}

// chooseLayout finds the largest style in which all ranges fit into a height, and gives the sections their boxes. If there is no
// such style, it merges ranges.
func chooseLayout(sections []section, height int) layout {
	l := layout{spans: spansOf(sections)}
	ranges := 0
	for i := range sections {
		s := &sections[i]
		ranges += len(s.ranges)
		if len(s.ranges) == 0 && len(sections) > maxInPlace {
			l.apart = append(l.apart, s)
		} else {
			l.inUse = append(l.inUse, s)
		}
	}

	if !l.findStyle(ranges, height) {
		l.merge(height)
	}
	l.shareHeight(height)
	for _, row := range l.rows {
		for _, s := range row.sections {
			if len(s.lines) > 0 {
				s.bar = heapmap.NewBar(s.Ranges, row.width/narrowestSegment)
				l.widen(s, row.width)
			}
		}
	}
	return l
}

// findStyle arranges the sections, which have a number of ranges, in the largest style that fits into a height. It reports
// whether there is one.
func (l *layout) findStyle(ranges, height int) bool {
	fits := func() bool { return l.height(heapmap.MaxRanges) <= height }
	fitsInSingleLines := func() bool {
		wraps := func(r sectionRow) bool { return r.lines() > 1 }
		return fits() && !slices.ContainsFunc(l.rows, wraps)
	}
	fitsWithSteepFunnels := func() bool {
		needed := l.height(heapmap.MaxRanges)
		for i := range l.rows {
			needed += l.rows[i].funnelSpace()
		}
		return needed <= height
	}

	// A box is easiest to match with its bar in a single line, and else by a steep funnel. That is worth a smaller font.
	goals := []struct {
		met         func() bool
		leastDetail detail
	}{
		{fitsInSingleLines, fullDetail},
		{fitsWithSteepFunnels, fullDetail},
		{fitsInSingleLines, threeLines},
		{fitsWithSteepFunnels, twoLines},
		{fits, sizeOnly},
	}
	for _, goal := range goals {
		for _, style := range styles {
			if ranges > style.maxRanges || style.detail > goal.leastDetail {
				continue
			}
			for _, columns := range l.columnChoices() {
				l.arrange(style, columns)
				l.wrapAll()
				if goal.met() {
					return true
				}
			}
		}
	}
	return false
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

// arrange sets the style, and divides the sections into rows.
func (l *layout) arrange(style boxStyle, columns int) {
	l.style = style
	l.rows = l.rows[:0]
	for row := range slices.Chunk(l.inUse, columns) {
		l.rows = append(l.rows, sectionRow{sections: row, width: sectionWidth(columns), maxHeight: maxRow})
	}

	maxHeight := maxEmptyRow
	if len(l.inUse) == 0 {
		maxHeight = maxRow
	}
	for row := range slices.Chunk(l.apart, maxSideBySide) {
		l.rows = append(l.rows, sectionRow{sections: row, width: sectionWidth(maxSideBySide), maxHeight: maxHeight})
	}
}

// rowHeight returns the least height of a row whose sections have a width, and a number of lines of boxes.
func (l *layout) rowHeight(width, lines int) int {
	height := headingHeightFor(width) + rowGap
	if lines > 0 {
		height += grid + l.style.bar + l.style.funnel + l.boxHeight
		height += (lines - 1) * (grid + trackHeight + l.style.funnel + l.boxHeight)
	}
	return height
}

// height returns the least height of all rows, if no section may have more than maxLines lines.
func (l *layout) height(maxLines int) (sum int) {
	for i := range l.rows {
		sum += l.rowHeight(l.rows[i].width, min(l.rows[i].lines(), maxLines))
	}
	return sum
}

// wrapAll gives every section its lines of boxes, and sets the height of the boxes by the longest label.
func (l *layout) wrapAll() {
	textLines := 1
	for _, row := range l.rows {
		for _, s := range row.sections {
			l.wrap(s, row.width)
			for _, line := range s.lines {
				for i := range line {
					textLines = max(textLines, len(line[i].text))
				}
			}
		}
	}
	l.boxHeight = l.style.boxHeight(textLines)
}

// wrap makes the boxes of a section, as narrow as their labels allow, and divides them into lines.
func (l *layout) wrap(s *section, width int) {
	if s.boxes == nil || s.detail != l.style.detail {
		s.detail = l.style.detail
		s.boxes = make([]rangeBox, len(s.ranges))
		for i := range s.ranges {
			s.boxes[i] = l.newBox(s, &s.ranges[i])
		}
	}
	boxes := s.boxes
	l.setWidths(boxes, maxLabelLetters, width)
	if l.style.detail == threeLines {
		l.cutPreviews(boxes, width)
	}

	s.lines = s.lines[:0]
	for len(boxes) > 0 {
		n := 1
		for n < len(boxes) && lineWidth(boxes[:n+1], 0) <= width {
			n++
		}
		s.lines = append(s.lines, boxes[:n:n])
		boxes = boxes[n:]
	}
}

// setWidths gives boxes the least widths that show a number of letters of their previews.
func (l *layout) setWidths(boxes []rangeBox, previewLetters, maxWidth int) {
	for i := range boxes {
		b := &boxes[i]
		letters := max(b.letters, min(b.preview, previewLetters))
		b.width = min(l.widthFor(letters), maxWidth)
	}

	// A box that is narrower than that of a smaller range would mislead. Only the most compact styles cannot afford to avoid it.
	if l.style.detail > twoLines {
		return
	}
	for i := range boxes {
		for k := range boxes {
			if boxes[k].Length < boxes[i].Length {
				boxes[i].width = max(boxes[i].width, boxes[k].width)
			}
		}
	}
}

// cutPreviews narrows boxes at the expense of their previews, if that makes them fit into a single line of a width.
func (l *layout) cutPreviews(boxes []rangeBox, width int) {
	for letters := maxLabelLetters; letters >= minPreviewLetters; letters-- {
		l.setWidths(boxes, letters, width)
		if lineWidth(boxes, 0) <= width {
			return
		}
	}
	l.setWidths(boxes, maxLabelLetters, width)
}

// newBox labels a range.
func (l *layout) newBox(s *section, r *heapmap.Range) rangeBox {
	b := rangeBox{Range: r, label: describe(r, s.company.ID, l.spans[r.Home])}
	hasHeads := s.Allocations <= heapmap.SmallHeap
	b.text = b.label.text(r, l.style.detail, hasHeads)

	whole := b.text
	if l.style.detail == threeLines && r.IsBlock() && b.label.more != "" {
		whole = whole[:len(whole)-1]
		b.preview = lettersOf(b.label.more)
	}
	for _, line := range whole {
		b.letters = max(b.letters, lettersOf(line))
	}
	return b
}

// widthFor returns the width of a box for a number of letters.
func (l *layout) widthFor(letters int) int {
	return snap(widthOf(letters, l.style.font) + boxPadding + 1)
}

// merge arranges the sections in mergedStyle, and merges the ranges of those that have too many lines of boxes for a height. Each
// section keeps at least one line.
func (l *layout) merge(height int) {
	l.boxHeight = mergedStyle.boxHeight(2)
	hasRanges := func(s *section) bool { return len(s.ranges) > 0 }
	leastHeight := func() (sum int) {
		for _, row := range l.rows {
			lines := 0
			if slices.ContainsFunc(row.sections, hasRanges) {
				lines = 1
			}
			sum += l.rowHeight(row.width, lines)
		}
		return sum
	}
	for _, columns := range l.columnChoices() {
		l.arrange(mergedStyle, columns)
		if leastHeight() <= height {
			break
		}
	}

	// No section can have more boxes than this, so labeling more would be wasted.
	const narrowestBox = 36 // "16 B"
	spareLines := min(max(height-leastHeight(), 0)/l.boxHeight, maxMergedLines-1)
	for _, row := range l.rows {
		for _, s := range row.sections {
			l.mergeTo(s, (1+spareLines)*row.width/narrowestBox, row.width)
		}
	}

	maxLines := 1
	for maxLines <= spareLines && l.height(maxLines+1) <= height {
		maxLines++
	}
	for _, row := range l.rows {
		for _, s := range row.sections {
			for len(s.lines) > maxLines {
				// Merged ranges have longer labels, so the right number is unknown. Remove at least a tenth, and try again.
				l.mergeTo(s, min(len(s.ranges)*9/10, len(s.ranges)*(maxLines+1)/len(s.lines)), row.width)
			}
		}
	}
}

// mergeTo leaves a section of the given width at most a number of boxes.
func (l *layout) mergeTo(s *section, boxes, width int) {
	s.ranges = heapmap.Merge(s.ranges, boxes)
	s.boxes = nil
	l.wrap(s, width)
}

// shareHeight shares out the spare height among the rows, first for their funnels. Then the lowest rows grow, so that a company
// stays in its place for as long as possible while the others fill.
func (l *layout) shareHeight(height int) {
	spare := max(height-l.height(heapmap.MaxRanges), 0)
	for i := range l.rows {
		row := &l.rows[i]
		share := min(row.funnelSpace(), snap(spare))
		row.height = l.rowHeight(row.width, row.lines()) + share
		spare -= share
	}

	for level := grid; level <= maxRow; level += grid {
		for i := range l.rows {
			row := &l.rows[i]
			if row.height < min(level, row.maxHeight) && spare >= grid {
				row.height += grid
				spare -= grid
			}
		}
	}
}

// widen makes the boxes of a section proportional to their ranges, as far as their labels allow. If there is space for it, it adds
// a box for the unused end of the bar.
func (l *layout) widen(s *section, width int) {
	last := &s.lines[len(s.lines)-1]
	if top, ok := s.top(); ok {
		box := l.newBox(s, &top)
		box.width = l.widthFor(box.letters)
		if lineWidth(*last, 0)+box.width <= width {
			*last = append(*last, box)
		}
	}

	// Find the largest scale, in points per byte, at which every line fits. It is at most that of the bar.
	low, high := 0.0, float64(width)/float64(s.bar.Length)
	for range 24 {
		scale := (low + high) / 2
		if slices.ContainsFunc(s.lines, func(line []rangeBox) bool { return lineWidth(line, scale) > width }) {
			high = scale
		} else {
			low = scale
		}
	}
	for _, line := range s.lines {
		for i := range line {
			line[i].width = line[i].widthAt(low)
		}
	}

	if end := &(*last)[len(*last)-1]; end.label.kind == "top" {
		end.width += width - lineWidth(*last, 0)
	}
}

// widthAt returns the width of a box at a scale in points per byte.
func (b *rangeBox) widthAt(scale float64) int {
	if b.label.kind == "top" { // it gets only what the blocks and holes leave
		return b.width
	}
	return max(b.width, snap(int(scale*float64(b.Length)+grid/2)))
}

func lineWidth(line []rangeBox, scale float64) (sum int) {
	for i := range line {
		sum += line[i].widthAt(scale)
	}
	return sum
}
