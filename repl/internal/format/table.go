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

	maxAligned = 256 // columns are padded to this width at most, so that one huge cell does not make every row huge
)

// WriteTable prints a header and rows, in columns two spaces apart and within width (0 means unlimited). paint may add color to a
// cell.
func WriteTable(w io.Writer, columns []string, rows [][]string, right []bool, width int, paint func(column, cell string) string) error {
	safe := make([][]string, len(rows))
	for i, row := range rows {
		safe[i] = make([]string, len(row)) // the writer keeps the slices it is given
		for j, cell := range row {
			safe[i][j] = Escape(cell, false)
		}
	}
	fit(columns, safe, width)
	ws := Widths(columns, safe)
	header := make([]string, len(columns))
	for i, c := range columns {
		header[i] = paint("", Escape(c, false))
	}
	for _, row := range safe {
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
	if Overhang(ws, width) > 0 && len(columns) > 1 {
		return writeStacked(w, header, safe, ws, right, width)
	}
	if slices.Max(ws) > max(maxAligned, width) {
		for j := range ws {
			ws[j] = min(ws[j], maxAligned)
		}
		return writeStacked(w, header, safe, ws, right, math.MaxInt)
	}
	align := make(tw.Alignment, len(columns))
	for i := range align {
		align[i] = tw.AlignLeft
		if i < len(right) && right[i] {
			align[i] = tw.AlignRight
		}
	}
	var b bytes.Buffer
	t := tablewriter.NewTable(&b,
		tablewriter.WithRenderer(renderer.NewBlueprint(tw.Rendition{Borders: tw.BorderNone,
			Settings: tw.Settings{Separators: tw.SeparatorsNone, Lines: tw.LinesNone}})),
		tablewriter.WithHeaderAutoFormat(tw.Off), // it would write FROM_MS in capitals
		tablewriter.WithHeaderAutoWrap(tw.WrapNone),
		tablewriter.WithRowAutoWrap(tw.WrapNone), // fit has broken the lines
		tablewriter.WithTrimSpace(tw.Off),
		tablewriter.WithAlignment(align),
		tablewriter.WithPadding(tw.Padding{Right: "  ", Overwrite: true}))
	t.Header(header)
	if err := t.Bulk(safe); err != nil {
		return err
	}
	if err := t.Render(); err != nil {
		return err
	}
	for line := range strings.Lines(b.String()) {
		// The writer resets the color once more after the padding of a colored cell, which could then wrap around.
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
	floors := make([]int, len(columns))
	for j := range columns {
		floors[j] = minColumn
		for _, row := range rows {
			for word := range strings.FieldsFuncSeq(row[j], isGap) {
				floors[j] = max(floors[j], min(runewidth.StringWidth(word)+1, maxUnbroken))
			}
		}
	}
	for range columns {
		ws := Widths(columns, rows)
		over, widest := Overhang(ws, width), -1
		for j, w := range ws {
			if w > floors[j] && (widest < 0 || w > ws[widest]) {
				widest = j
			}
		}
		if over <= 0 || widest < 0 {
			return
		}
		room := max(floors[widest], ws[widest]-over)
		for _, row := range rows {
			row[widest] = Wrap(row[widest], room)
		}
	}
}

// Overhang returns by how much the columns exceed width. It is at most 0 if they fit, or if width is 0.
func Overhang(ws []int, width int) int {
	if width <= 0 {
		return 0
	}
	over := -2 - width
	for _, w := range ws {
		over += w + 2
	}
	return over
}

// isGap reports whether a line may break after r.
func isGap(r rune) bool { return r == ' ' || r == ',' || r == ';' }

// writeStacked prints a table whose columns do not fit side by side. Each row continues on indented lines. The cells are already
// colored, and may have several lines.
func writeStacked(w io.Writer, header []string, rows [][]string, ws []int, right []bool, width int) error {
	var floors [][2]int // the range of columns on each line of a row
	for from := 0; from < len(ws); {
		to, used := from+1, ws[from]+2
		for to < len(ws) && used+ws[to] <= width-min(from, 1)*indent {
			used += ws[to] + 2
			to++
		}
		floors = append(floors, [2]int{from, to})
		from = to
	}
	var b strings.Builder
	for _, row := range append([][]string{header}, rows...) {
		for _, f := range floors {
			height := 1
			cells := make([][]string, f[1])
			for j := f[0]; j < f[1]; j++ {
				cells[j] = strings.Split(row[j], "\n")
				height = max(height, len(cells[j]))
			}
			for k := range height {
				line := strings.Repeat(" ", min(f[0], 1)*indent)
				for j := f[0]; j < f[1]; j++ {
					cell := ""
					if k < len(cells[j]) {
						cell = cells[j][k]
					}
					gap := strings.Repeat(" ", max(0, ws[j]-tty.Width(cell)))
					if j < len(right) && right[j] {
						cell = gap + cell
					} else {
						cell += gap
					}
					line += cell + "  "
				}
				if line = strings.TrimRight(line, " "); line != "" || f[0] == 0 {
					b.WriteString(line + "\n")
				}
			}
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// Wrap breaks a line after spaces, commas or semicolons if possible, and otherwise anywhere. A width of 0 is unlimited.
func Wrap(s string, width int) string {
	if width == 0 {
		return s
	}
	var lines []string
	for s != "" { // only the next line is measured: measuring the rest each time would be quadratic
		cut, at, used := 0, 0, 0
		for i, r := range s {
			used += runewidth.RuneWidth(r)
			if used > width {
				break
			}
			at = i + len(string(r))
			if isGap(r) {
				cut = at
			}
		}
		if used <= width || len(lines) == 0 && runewidth.StringWidth(s) <= width {
			break
		}
		if cut == 0 {
			cut = max(at, 1)
		}
		lines = append(lines, strings.TrimRight(s[:cut], " "))
		s = s[cut:]
	}
	return strings.Join(append(lines, s), "\n")
}

// WriteRow writes one more row below a table that is already printed, in columns as wide as they were there.
func WriteRow(w io.Writer, row []string, ws []int, right []bool) error {
	var b strings.Builder
	for j, cell := range row {
		cell = Escape(cell, false)
		gap := strings.Repeat(" ", max(0, min(ws[j], maxAligned)-runewidth.StringWidth(cell)))
		if j < len(right) && right[j] {
			b.WriteString(gap + cell)
		} else {
			b.WriteString(cell + gap)
		}
		b.WriteString("  ")
	}
	_, err := io.WriteString(w, strings.TrimRight(b.String(), " ")+"\n")
	return err
}

// ShowCells formats the cells of a row in place. A nil show leaves them unchanged.
func ShowCells(row, columns []string, show func(column, cell string) string) {
	for i := range row {
		if show != nil && row[i] != "" {
			row[i] = show(columns[i], row[i])
		}
	}
}
