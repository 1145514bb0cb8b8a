package top

import "strings"

// column describes a table column. Widths are in terminal cells.
type column struct {
	title     string
	minWidth  int  // minimum width, which keeps the layout stable as numbers change
	maxWidth  int  // maximum width; 0: unlimited
	right     bool // right-aligned, as for numbers
	flexible  bool // takes the remaining width, but keeps its minimum
	dropOrder int  // a narrow table drops the highest values first; 0: never dropped
}

const gap = 2 // spaces between columns

// widths returns the width of each column in a table of the given total width (0: unlimited), or 0 for a column that does not
// fit. It modifies columns.
func widths(columns []column, rows [][]cell, width int) []int {
	// Make each column as wide as its content.
	out := make([]int, len(columns))
	total := -gap // there is no gap before the first column
	for i, c := range columns {
		out[i] = max(c.minWidth, cols(c.title))
		for _, row := range rows {
			if !c.flexible { // a flexible column has no content yet
				out[i] = max(out[i], row[i].width())
			}
		}
		if c.maxWidth > 0 {
			out[i] = min(out[i], max(c.maxWidth, c.minWidth))
		}
		total += out[i] + gap
	}

	// Drop columns until the table fits.
	for width > 0 && total > width {
		drop := 0 // the index of the remaining column with the highest dropOrder
		for i, c := range columns {
			if out[i] > 0 && c.dropOrder > columns[drop].dropOrder {
				drop = i
			}
		}
		if columns[drop].dropOrder == 0 || out[drop] == 0 { // no remaining column may be dropped
			break // what is left is clipped
		}
		total -= out[drop] + gap
		out[drop] = 0
		columns[drop].dropOrder = 0 // the search above starts at column 0, so a dropped one must lose every comparison
	}

	// Give the remaining width to the flexible column.
	for i, c := range columns {
		if c.flexible && out[i] > 0 && width > 0 {
			extra := min(width-total, max(c.maxWidth-out[i], 0))
			out[i] += extra
			total += extra
		}
	}
	return out
}

// table draws the titles and the rows. fill draws the cells of the flexible column, once its width is known.
func (s *lineBuffer) table(columns []column, rows [][]cell, fill func(row, width int) cell) {
	room := widths(append([]column(nil), columns...), rows, s.width) // a copy, because widths modifies it
	for k, c := range columns {
		for i := range rows {
			if c.flexible && room[k] > 0 {
				rows[i][k] = fill(i, room[k])
			}
		}
	}

	titles := make([]cell, len(columns))
	for i, c := range columns {
		titles[i] = styled(c.title, faint)
	}

	for _, row := range append([][]cell{titles}, rows...) {
		var line []span
		for i, c := range columns {
			if room[i] == 0 {
				continue
			}
			if line != nil {
				line = append(line, span{strings.Repeat(" ", gap), plain})
			}
			line = append(line, s.place(row[i], room[i], c.right)...)
		}
		s.add(line...)
	}
}

// place clips and pads a cell to a width.
func (s *lineBuffer) place(c cell, width int, right bool) (line []span) {
	left := width // the columns that remain
	for _, x := range c {
		x.text = s.clip(x.text, left)
		left -= cols(x.text)
		line = append(line, x)
	}
	pad := span{strings.Repeat(" ", left), plain}
	if right {
		return append([]span{pad}, line...)
	}
	return append(line, pad)
}
