package format

import (
	"bytes"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"
	"github.com/olekukonko/tablewriter"
	"github.com/olekukonko/tablewriter/renderer"
	"github.com/olekukonko/tablewriter/tw"

	tty "dmalloc/internal/core/terminal"
)

const (
	minColumn   = 16 // a column is not narrowed below this width
	maxUnbroken = 40 // shorter words, which may be addresses or paths, are never broken
	indent      = 4  // of a row's continuation lines
	columnGap   = 2  // spaces between columns

	maxAligned = 256 // columns are padded to this width at most, so that one huge cell does not make every row huge
)

// WriteTable prints a header and rows, in columns two spaces apart and within width (0 means unlimited). right marks the columns that
// are right-aligned. paint may add color to a cell; it gets the name of the cell's column, or "" for a cell of the header.
//
// If the table is too wide, it first wraps the text in the widest columns. If that is not enough, it stacks the table: each row
// continues on indented lines. A stacked table divides its columns into bands, each of which fits the width:
//
//	NODE  STATE  HOST      the header's first band
//	    ADDRESS            and its second
//	0     alive  alpha     the first row
//	    10.0.0.2:7000
func WriteTable(
	w io.Writer, columns []string, rows [][]string, right []bool, width int, paint func(column, cell string) string,
) error {
	safe := make([][]string, len(rows))
	for i, row := range rows {
		safe[i] = make([]string, len(row)) // the writer keeps the slices it is given
		for j, cell := range row {
			safe[i][j] = Escape(cell, false) // false: escape newlines and tabs too
		}
	}
	fit(columns, safe, width)
	widths := Widths(columns, safe) // before color is added

	header := make([]string, len(columns))
	for i, c := range columns {
		header[i] = paint("", Escape(c, false))
	}
	paintRows(columns, safe, paint)

	if tooWide := Overhang(widths, width) > 0; tooWide && len(columns) > 1 {
		return writeStacked(w, header, safe, widths, right, width)
	}
	if hasHugeCell := slices.Max(widths) > max(maxAligned, width); hasHugeCell {
		// writeAligned would pad every row to the huge cell. With an unlimited width, writeStacked prints each row on one line too,
		// but pads only to the widths that it is given.
		for j := range widths {
			widths[j] = min(widths[j], maxAligned)
		}
		return writeStacked(w, header, safe, widths, right, math.MaxInt)
	}
	return writeAligned(w, header, safe, right)
}

// paintRows applies paint to each line of each cell, in place.
func paintRows(columns []string, rows [][]string, paint func(column, cell string) string) {
	for _, row := range rows {
		for j, cell := range row {
			lines := strings.Split(cell, "\n")
			for k := range lines {
				if lines[k] != "" {
					lines[k] = paint(columns[j], lines[k])
				}
			}
			row[j] = strings.Join(lines, "\n")
		}
	}
}

// writeAligned prints a table whose columns fit side by side.
func writeAligned(w io.Writer, header []string, rows [][]string, right []bool) error {
	align := make(tw.Alignment, len(header))
	for i := range align {
		align[i] = tw.AlignLeft
		if i < len(right) && right[i] {
			align[i] = tw.AlignRight
		}
	}

	var b bytes.Buffer
	borderless := tw.Rendition{
		Borders:  tw.BorderNone,
		Settings: tw.Settings{Separators: tw.SeparatorsNone, Lines: tw.LinesNone},
	}
	t := tablewriter.NewTable(&b,
		tablewriter.WithRenderer(renderer.NewBlueprint(borderless)),
		tablewriter.WithHeaderAutoFormat(tw.Off), // it would write FROM_MS in capitals
		tablewriter.WithHeaderAutoWrap(tw.WrapNone),
		tablewriter.WithRowAutoWrap(tw.WrapNone), // fit has broken the lines
		tablewriter.WithTrimSpace(tw.Off),
		tablewriter.WithAlignment(align),
		tablewriter.WithPadding(tw.Padding{Right: "  ", Overwrite: true}))
	t.Header(header)
	if err := t.Bulk(rows); err != nil {
		return err
	}
	if err := t.Render(); err != nil {
		return err
	}

	for line := range strings.Lines(b.String()) {
		// Remove the padding at the end of the line, which could wrap around in the terminal. If the last cell is colored, the
		// writer has put one more Reset after that padding.
		line = strings.TrimSuffix(strings.TrimRight(line, " \n"), " "+Reset)
		if _, err := io.WriteString(w, strings.TrimRight(line, " ")+"\n"); err != nil {
			return err
		}
	}
	return nil
}

// Widths measures each column.
func Widths(columns []string, rows [][]string) []int {
	out := make([]int, len(columns))
	for j, c := range columns {
		out[j] = runewidth.StringWidth(c)
	}
	for _, row := range rows {
		for j, cell := range row {
			for line := range strings.SplitSeq(cell, "\n") {
				out[j] = max(out[j], runewidth.StringWidth(line))
			}
		}
	}
	return out
}

// fit breaks the cells of the widest columns into lines until all columns together are no wider than width.
func fit(columns []string, rows [][]string, width int) {
	// A column must stay wide enough for its longest word.
	minWidths := make([]int, len(columns))
	for j := range columns {
		minWidths[j] = minColumn
		for _, row := range rows {
			for word := range strings.FieldsFuncSeq(row[j], isGap) {
				needed := min(runewidth.StringWidth(word)+1, maxUnbroken) // 1 for the space, comma or semicolon after the word
				minWidths[j] = max(minWidths[j], needed)
			}
		}
	}

	// Each pass narrows the widest column that can still shrink.
	for range columns {
		widths := Widths(columns, rows)
		over := Overhang(widths, width)
		widest := -1
		for j, w := range widths {
			if w > minWidths[j] && (widest < 0 || w > widths[widest]) {
				widest = j
			}
		}
		if over <= 0 || widest < 0 {
			return
		}

		narrowed := max(minWidths[widest], widths[widest]-over)
		for _, row := range rows {
			row[widest] = Wrap(row[widest], narrowed)
		}
	}
}

// Overhang returns by how much the columns exceed width. It is at most 0 if they fit, or if width is 0.
func Overhang(widths []int, width int) int {
	if width <= 0 {
		return 0
	}
	total := -columnGap // there is no gap after the last column
	for _, w := range widths {
		total += w + columnGap
	}
	return total - width
}

// isGap reports whether a line may break after r.
func isGap(r rune) bool { return r == ' ' || r == ',' || r == ';' }

// band is a range of columns, from first up to but not including end, that a stacked table prints side by side.
type band struct{ first, end int }

// indent returns the indentation of the band's lines. Only the first band of a row has none.
func (b band) indent() int {
	if b.first == 0 {
		return 0
	}
	return indent
}

// splitIntoBands divides the columns into bands that fit width. Each has at least one column.
func splitIntoBands(widths []int, width int) (bands []band) {
	for first := 0; first < len(widths); {
		b := band{first: first, end: first + 1}
		used := widths[first] + columnGap
		for b.end < len(widths) && used+widths[b.end] <= width-b.indent() {
			used += widths[b.end] + columnGap
			b.end++
		}
		bands = append(bands, b)
		first = b.end
	}
	return bands
}

// write prints the cells of a row that belong to the band. It prints as many lines as the tallest of them has.
func (b band) write(out *strings.Builder, row []string, widths []int, right []bool) {
	height := 1
	cellLines := make([][]string, b.end)
	for j := b.first; j < b.end; j++ {
		cellLines[j] = strings.Split(row[j], "\n")
		height = max(height, len(cellLines[j]))
	}

	for k := range height {
		line := strings.Repeat(" ", b.indent())
		for j := b.first; j < b.end; j++ {
			cell := ""
			if k < len(cellLines[j]) {
				cell = cellLines[j][k]
			}
			padding := strings.Repeat(" ", max(0, widths[j]-tty.Width(cell)))
			if j < len(right) && right[j] {
				cell = padding + cell
			} else {
				cell += padding
			}
			line += cell + "  "
		}

		line = strings.TrimRight(line, " ")
		if line != "" || b.first == 0 { // empty continuation lines are omitted
			out.WriteString(line + "\n")
		}
	}
}

// writeStacked prints a table whose columns do not fit side by side. Each row continues on indented lines. The cells are already
// colored, and may have several lines.
func writeStacked(w io.Writer, header []string, rows [][]string, widths []int, right []bool, width int) error {
	bands := splitIntoBands(widths, width)
	var out strings.Builder
	for _, row := range append([][]string{header}, rows...) {
		for _, b := range bands {
			b.write(&out, row, widths, right)
		}
	}
	_, err := io.WriteString(w, out.String())
	return err
}

// Wrap breaks a line after spaces, commas or semicolons if possible, and otherwise anywhere. A width of 0 is unlimited.
func Wrap(s string, width int) string {
	if width == 0 {
		return s
	}

	var lines []string
	// Each pass cuts one line off s. It measures only that line, because measuring all of s each time would be quadratic.
	for s != "" {
		cut := 0  // the end of the last gap that fits, in bytes
		end := 0  // the end of the last character that fits, in bytes
		used := 0 // terminal columns
		for i, r := range s {
			used += runewidth.RuneWidth(r)
			if used > width {
				break
			}
			end = i + len(string(r))
			if isGap(r) {
				cut = end
			}
		}

		if used <= width { // the rest fits
			break
		}
		// Combined characters, such as some emoji, are narrower than the sum of their runes. So the whole text may fit after
		// all.
		if len(lines) == 0 && runewidth.StringWidth(s) <= width {
			break
		}

		if cut == 0 { // no gap fits, so break inside the word; at least one byte must go, or the loop would not end
			cut = max(end, 1)
		}
		lines = append(lines, strings.TrimRight(s[:cut], " "))
		s = s[cut:]
	}
	return strings.Join(append(lines, s), "\n")
}

// WriteRow writes one more row below a table that is already printed, in columns as wide as they were there.
func WriteRow(w io.Writer, row []string, widths []int, right []bool) error {
	var b strings.Builder
	for j, cell := range row {
		cell = Escape(cell, false)
		columnWidth := min(widths[j], maxAligned)
		padding := strings.Repeat(" ", max(0, columnWidth-runewidth.StringWidth(cell)))
		if j < len(right) && right[j] {
			b.WriteString(padding + cell)
		} else {
			b.WriteString(cell + padding)
		}
		b.WriteString("  ")
	}
	_, err := io.WriteString(w, strings.TrimRight(b.String(), " ")+"\n")
	return err
}

// ShowCells replaces each non-empty cell of a row with what show returns for it. A nil show leaves them unchanged.
func ShowCells(row, columns []string, show func(column, cell string) string) {
	for i := range row {
		if show != nil && row[i] != "" {
			row[i] = show(columns[i], row[i])
		}
	}
}
