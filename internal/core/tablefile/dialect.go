package tablefile

import (
	"bytes"
	"encoding/csv"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"dmalloc/message"
)

const (
	// sampleRows is how many rows are searched for the header.
	sampleRows = 100
	// maxCells bounds the memory of a row. It is the width of an Excel sheet.
	maxCells = 16384
)

var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([,;\t|:^~ ])"?[,;\t]*\r?\n`)

// sampledRow is a row near the beginning of a file, as one delimiter splits it.
type sampledRow struct {
	delimiter  byte
	cells      []string // decoded; blank ones are empty, and left out at the end
	start, end int      // in the sample
	line       int
	above      int // rows that precede it and are not blank
}

// sampled splits the beginning of the file with each delimiter that it may have. It leaves out blank rows.
func (in *input) sampled() ([][]sampledRow, error) {
	lines := bytes.Split(in.sample, []byte("\n"))
	if !in.whole {
		lines = lines[:len(lines)-1] // it may end inside a character
	}
	for i, line := range lines[:min(len(lines), sampleRows)] {
		if err := in.checkText(string(line), i+1, 0); err != nil {
			return nil, err
		}
	}
	delimiters, skip := ",;\t|", 0
	if m := separatorLine.FindSubmatch(in.sample); m != nil {
		delimiters, skip = string(m[1]), len(m[0])
	}
	var all [][]sampledRow
	for _, d := range []byte(delimiters) {
		r := csv.NewReader(bytes.NewReader(in.sample[skip:]))
		r.Comma, r.FieldsPerRecord, r.TrimLeadingSpace = rune(d), -1, d > ' '
		var rows []sampledRow
		for len(rows) < sampleRows {
			start := skip + int(r.InputOffset())
			cells, err := r.Read()
			end := skip + int(r.InputOffset())
			if errors.Is(err, io.EOF) || end == len(in.sample) && !in.whole {
				break
			}
			if cells = trimBlankEnd(cells); err != nil || len(cells) == 0 { // a title need not be valid CSV
				continue
			}
			line, _ := r.FieldPos(0)
			for i, cell := range cells {
				if cells[i] = cellText(cell); isBlank(cell) {
					cells[i] = ""
				}
			}
			rows = append(rows, sampledRow{d, cells, start, end, line + min(skip, 1), len(rows)})
		}
		all = append(all, rows)
	}
	return all, nil
}

func trimBlankEnd(cells []string) []string {
	for len(cells) > 0 && isBlank(cells[len(cells)-1]) {
		cells = cells[:len(cells)-1]
	}
	return cells
}

// findHeader returns the first row that names the table's columns. Otherwise the error is that of the row that came closest.
func (in *input) findHeader(s Schema, key []string) (header sampledRow, l *layout, err error) {
	all, err := in.sampled()
	if err != nil {
		return header, nil, err
	}
	rows := slices.Concat(all...)
	slices.SortStableFunc(rows, func(a, b sampledRow) int { return a.line - b.line })
	var closest *layout
	for _, row := range rows {
		l, problem := matchHeader(row.cells, row.line, s, key)
		// A row of data can look like a header, but then a real header above it has at least as many matches.
		if problem == nil && l.matches > 0 && (closest == nil || l.matches > closest.matches) {
			return row, l, nil
		}
		if l.matches > 0 && (closest == nil || l.matches > closest.matches) {
			closest, err = l, problem
		}
	}
	if err == nil {
		columns := columnsOf(s)
		for i, name := range key {
			columns[i].name = name
		}
		err = invalid("line 1: the file has no header that names the table's columns; add the line %s above the data",
			message.Quote(strings.TrimSpace(string(appendHeader(nil, columns[:len(columns)-1])))))
	}
	return header, nil, err
}

// guessHeader finds the delimiter and the header of a file for which there is no table yet.
func (in *input) guessHeader() (header sampledRow, err error) {
	all, err := in.sampled()
	if err != nil {
		return header, err
	}
	best := -1
	for _, rows := range all {
		if len(rows) == 0 {
			continue
		}
		// A title has one cell, or it is narrower than the row that follows it after a gap.
		at := max(slices.IndexFunc(rows, func(r sampledRow) bool { return filled(r.cells) > 1 }), 0)
		for i := at + 1; i < len(rows) && i <= at+3; i++ {
			widest := slices.MaxFunc(rows[:i], func(a, b sampledRow) int { return len(a.cells) - len(b.cells) })
			if rows[i].line > rows[i-1].line+1 && len(rows[i].cells) > len(widest.cells) {
				at = i
				break
			}
		}
		score := 0
		for _, r := range rows[at:] {
			if len(r.cells) > 1 && len(r.cells) <= len(rows[at].cells) {
				score += len(r.cells)
			}
		}
		if slices.ContainsFunc(rows[at].cells, isNumeric) { // a decimal comma split a row of data
			score = min(score, 1)
		}
		if score > best {
			best, header = score, rows[at]
		}
	}
	if best < 0 {
		return header, invalid("line 1: the file has no header; add a line that names the columns")
	}
	return header, nil
}

func filled(cells []string) (n int) {
	for _, c := range cells {
		if !isBlank(c) {
			n++
		}
	}
	return n
}

func isNumeric(s string) bool { return readNumber(s, ".") != "" || readNumber(s, ",") != "" }

// records reads the rows below a header.
type records struct {
	in     *input
	csv    *csv.Reader
	header sampledRow
	before int // lines that precede what csv reads
	cells  []string
}

func (in *input) records(header sampledRow) *records {
	_, _ = in.Discard(header.end) // which is buffered
	r := &records{in: in, header: header, before: bytes.Count(in.sample[:header.end], []byte("\n"))}
	r.csv = csv.NewReader(&rowLimiter{in: in, delimiter: header.delimiter, line: r.before + 1, start: r.before + 1})
	r.csv.Comma, r.csv.FieldsPerRecord, r.csv.ReuseRecord = rune(header.delimiter), -1, true
	// Spaces belong to their cells, unless the header shows that the author puts one after every delimiter.
	line := bytes.TrimRight(in.sample[header.start:header.end], " \r\n"+string(header.delimiter))
	padded := bytes.Count(line, []byte{header.delimiter, ' '})
	r.csv.TrimLeadingSpace = header.delimiter > ' ' && padded > 0 && padded == bytes.Count(line, []byte{header.delimiter})
	return r
}

// next reads the next row that is not blank into cells. It returns io.EOF at the end.
func (r *records) next() (err error) {
	for {
		if r.cells, err = r.csv.Read(); err != nil {
			return r.explain(err)
		}
		if len(trimBlankEnd(r.cells)) > 0 {
			break
		}
	}
	if len(r.cells) == 1 && len(r.header.cells) > 1 {
		return invalid("line %d: the row has only one cell, %s, but the header has %d; remove the line, or add the missing cells", r.line(0), message.Quote(r.cells[0]), len(r.header.cells))
	}
	for i, cell := range r.cells {
		if err := r.in.checkText(cell, r.line(i), i+1); err != nil {
			return err
		}
		if (i >= len(r.header.cells) || r.header.cells[i] == "") && !isBlank(cell) {
			return invalid("%s: the header has no name for the cell %s; name the column, or put double quotes around a cell that contains %q",
				Position(r.line(i), i+1), message.Quote(cell), r.header.delimiter)
		}
	}
	return nil
}

func (r *records) explain(err error) error {
	var syntax *csv.ParseError
	if !errors.As(err, &syntax) {
		return err
	}
	problem := "the quoted cell is not closed, or text follows its closing quote; write a quote inside it as two quotes"
	if errors.Is(err, csv.ErrBareQuote) {
		problem = "the cell contains a double quote but is not quoted; put it in double quotes, and write each quote inside it as two"
	}
	return invalid("%s: %s", Position(r.before+syntax.StartLine, len(r.cells)+1), problem)
}

// line returns the line on which a cell of the current row begins.
func (r *records) line(cell int) int {
	line, _ := r.csv.FieldPos(min(cell, len(r.cells)-1))
	return r.before + line
}

// where names a cell of the current row.
func (r *records) where(cell int) string {
	return fmt.Sprintf("%s (%s)", Position(r.line(cell), cell+1), message.Quote(r.header.cells[cell]))
}

// rowLimiter bounds the rows that encoding/csv reads, which would otherwise buffer the rest of a file after an unclosed quote. It also
// translates the line ends of a file that uses CR.
type rowLimiter struct {
	in          *input
	delimiter   byte
	quoted      bool
	size, cells int
	line, start int // the current line, and the first one of the current row
}

func (l *rowLimiter) Read(p []byte) (int, error) {
	n, err := l.in.Read(p)
	for i, c := range p[:n] {
		if c == '\r' && l.in.crEnds {
			c, p[i] = '\n', '\n'
		}
		switch l.size++; {
		case l.size > MaxRow:
			return i, rowTooLong(l.start)
		case c == '"':
			l.quoted = !l.quoted
		case c == '\n':
			if l.line++; !l.quoted {
				l.size, l.cells, l.start = 0, 0, l.line
			}
		case c == l.delimiter && !l.quoted:
			if l.cells++; l.cells >= maxCells {
				return i, invalid("line %d: the row has more than %d cells", l.start, maxCells)
			}
		}
	}
	return n, err
}
