package csvtext

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// This file splits the beginning of a file into rows, once in each possible dialect. dialect.go then chooses among those samples.
// Rows are indexed from 0, and the file's lines are numbered from 1. The two differ further, because a sample omits blank lines,
// and because a quoted cell may span lines.
//
// In Options, "" means that the user has not set an option, and None that the file has no header, no quoting or no comments.

const (
	// sampleRows is how many rows decide the delimiter and the header. Reading the file then checks the decision on all rows.
	sampleRows = 200
	// sampleLines bounds the time that blank lines and comments take.
	sampleLines = 1 << 16
	// MaxTitleRows is how many rows may precede a header.
	MaxTitleRows = 100
	// maxTitleCells is how many filled cells above the header are skipped without asking the user. Four cells could already be
	// another table, with two rows and two columns.
	maxTitleCells = 3
)

// separatorLine matches a first line such as sep=; which tells Excel the delimiter.
var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([,;\t|:^~ ])"?[,;\t]*\r?\n`)

// Header is where a CSV file's rows begin, and how they are written.
type Header struct {
	Dialect
	Names     []string // one for each cell of a row; "" if the column has no name
	Line      int      // 0 if the file has no header
	Above     int      // the number of lines above the header or, without one, above the first row
	Body      int      // the number of lines above the first row of data
	Quoted    bool     // the first name is quoted
	AllQuoted bool     // every cell of the sample is quoted, so quotes do not tell empty text from a missing value
	RowNames  bool     // the line is one cell short, and the first of Names was added for a column of row names
	Assumed   bool     // the line may be a row; it counts as the header only because most files have one
	Export    bool     // dmalloc may have exported the file, so every line that can be a row is one
}

// Start is the beginning of a file, in UTF-8 and with LF or CRLF line ends.
type Start struct {
	Text  []byte
	Whole bool // it is the whole file
}

// SpacedHash begins a comment, as opposed to a cell such as #ff0000 or #12.
var SpacedHash = regexp.MustCompile(`^#+(\s|$)`)

var border = regexp.MustCompile(`^[-+|:= ]*---[-+|:= ]*$`)

// IsMarkup reports whether a line is a border that psql, MySQL or Markdown draws, or the end mark of DOS or of a PostgreSQL dump.
func (d Dialect) IsMarkup(line []byte) bool {
	switch {
	case d.Delimiter == '|' && border.Match(line):
		return true
	case string(line) == "\x1a":
		return true
	}
	return d.Quoting == Escapes && string(line) == `\.`
}

// Printable returns the beginning of s that a user can type as the value of an option.
func Printable(s string) string {
	if i := strings.IndexFunc(s, func(r rune) bool { return !strconv.IsPrint(r) }); i >= 0 {
		return s[:i]
	}
	return s
}

// sample is the beginning of a file, as one dialect splits it, without blank rows.
type sample struct {
	Dialect
	rows []sampledRow
}

// sampledRow is a row of a sample.
type sampledRow struct {
	text       string   // its first line
	line, last int      // its first and last line
	cells      []string // decoded; blank ones are empty, and left out at the end
	width      int      // counts the blank cells at the end too
	quoted     bool     // its first cell is quoted
	plain      bool     // some cell is not quoted
	bare       bool     // an unquoted cell contains a quote
	gap        bool     // a blank line precedes it
	hash       bool     // it begins with #, and the user has not said what that means
	err        error    // it has no cells, because its quotes are invalid
}

// isComment reports whether the row looks like a comment. It may still be a row or a header.
func (r sampledRow) isComment() bool {
	return r.hash && (r.width <= 1 || SpacedHash.MatchString(r.text))
}

// LacksRows reports whether a longer sample is needed, because some dialect finds fewer than n rows other than comments in it.
func (in Start) LacksRows(o Options, n int) bool {
	if in.Whole {
		return false
	}
	return slices.ContainsFunc(in.samples(o), func(s sample) bool {
		if len(s.rows) >= sampleRows {
			return false
		}
		withoutComments := slices.DeleteFunc(s.rows, sampledRow.isComment)
		return len(withoutComments) < n
	})
}

// samples splits the beginning of the file in each dialect that the options allow.
func (in Start) samples(o Options) []sample {
	text := in.Text
	if !in.Whole {
		text = text[:bytes.LastIndexByte(text, '\n')+1] // drop the incomplete last line, which may even end inside a character
	}

	// Try the usual delimiters, unless the file's first line or the user names one.
	delimiters := ",;\t| "
	skip := max(o.HeaderLine()-1, 0) // the number of lines to skip
	if m := separatorLine.FindSubmatch(text); m != nil {
		delimiters = string(m[1])
		skip = max(skip, 1)
	}
	if d := o.delimiter(); d != 0 {
		delimiters = string(rune(d))
	}

	var all []sample
	for _, d := range []byte(delimiters) {
		// Use the user's quoting. By default try double quotes and, for a tab or a pipe, also no quoting.
		quotings := []string{o.quoting()}
		if o.Quote == "" {
			quotings[0] = DoubleQuotes
			if MayLackQuoting(d) {
				quotings = append(quotings, None)
			}
		}
		for _, quoting := range quotings {
			// Assume padding for now, so that a quote after a space opens a cell. sample.header decides it for the file.
			s := sample{Dialect: Dialect{Delimiter: d, Quoting: quoting, Padded: d != '\t'}}
			s.split(text, skip, in.Whole, o)
			// Spaces are too common in text. They separate cells by default only between quotes, as R writes them.
			beginsWithQuotedCells := len(s.rows) > 0 && s.rows[0].quoted && s.rows[0].width > 1
			if d != ' ' || len(delimiters) == 1 || beginsWithQuotedCells {
				all = append(all, s)
			}
		}
	}
	return all
}

// split fills s.rows from text, without its first skip lines. whole says that text is the whole file.
//
// Each round of the loop reads one row. skip is then the number of the file's lines that precede that row, and the round begins
// by cutting lines from text until it starts there.
func (s *sample) split(text []byte, skip int, whole bool, o Options) {
	scan := Scanner{Dialect: s.Dialect, In: bufio.NewReader(nil), Limit: len(text)}
	gap := false // the previous row was blank
	passed := 0  // the lines that have been cut from text so far
	for range sampleLines {
		for ; passed < skip && len(text) > 0; passed++ {
			_, text, _ = bytes.Cut(text, []byte("\n"))
		}
		if len(text) == 0 || len(s.rows) == sampleRows {
			return
		}

		// Restart the scanner for each row, because an invalid row may have consumed further lines.
		scan.In.Reset(bytes.NewReader(text))
		scan.Line = skip
		line, _ := scan.NextLine() // it cannot fail, because text is not empty and is within the limit
		skip++
		row := sampledRow{
			text: string(line),
			line: skip,
			last: skip,
			gap:  gap,
			hash: o.Comment == "" && bytes.HasPrefix(line, []byte("#")),
		}
		// Skip the user's comments and the borders of drawn tables, but never the line that the user has named as the header.
		if o.Comment != None && row.line != o.HeaderLine() {
			isComment := o.Comment != "" && strings.HasPrefix(row.text, o.Comment)
			if isComment || s.IsMarkup(line) {
				continue
			}
		}

		// After an error, continue at the next line, because a title need not be valid CSV.
		row.err = scan.Split(line)
		if row.err == nil {
			skip = scan.Line // the row may have taken several lines
			row.setCells(&scan)
		} else if _, err := scan.In.Peek(1); !whole && errors.Is(err, io.EOF) {
			return // the cell may end after the sample
		}

		gap = row.err == nil && len(row.cells) == 0 // a blank row is not kept, and only marks the next one
		if !gap {
			s.rows = append(s.rows, row)
		}
	}
}

// setCells fills in the row from the cells that scan has just split.
func (r *sampledRow) setCells(scan *Scanner) {
	r.last = scan.Line
	r.cells = slices.Clone(TrimBlankEnd(scan.Cells))
	r.width = len(scan.Cells)
	r.quoted = scan.Spans[0].Quoted
	r.bare = slices.ContainsFunc(scan.Spans, func(c Span) bool { return c.Bare })
	r.plain = slices.ContainsFunc(scan.Spans, func(c Span) bool { return !c.Quoted })
	for i, cell := range r.cells {
		r.cells[i] = CellText(cell) // removes the apostrophe with which an export escapes a cell
		if IsBlank(cell) {
			r.cells[i] = ""
		}
	}
}

// isPadded reports whether a row shows that the author puts a space after every delimiter. Otherwise spaces belong to their cells.
func (s sample) isPadded(at int) bool {
	d := string(rune(s.Delimiter))
	line := strings.TrimRight(s.rows[at].text, " "+d)
	padded := strings.Count(line, d+" ") // the delimiters that a space follows
	if s.Delimiter == ' ' {
		return true
	}
	printable := s.Delimiter > ' ' // so not a tab
	return printable && padded > 0 && padded == strings.Count(line, d)
}

// below returns the rows that follow row at, without the comments that have a different width.
func (s sample) below(at int) []sampledRow {
	isComment := func(r sampledRow) bool { return r.isComment() && r.width != s.rows[at].width }
	return slices.DeleteFunc(slices.Clone(s.rows[at+1:]), isComment)
}

// isShort reports whether a row has one cell fewer than all below it, like the header that R writes above its row names.
func (s sample) isShort(at int) bool {
	rows := s.below(at)
	width := s.rows[at].width + 1
	fillsLastCell := func(r sampledRow) bool { return len(r.cells) == width }
	hasOtherWidth := func(r sampledRow) bool { return r.width != width }
	return slices.ContainsFunc(rows, fillsLastCell) && !slices.ContainsFunc(rows, hasOtherWidth)
}

// hasRowNames reports whether a row is a header that lacks a name for the first column, because that column holds row names.
func (s sample) hasRowNames(at int, o Options) bool {
	row := s.rows[at]
	if !s.isShort(at) {
		return false
	}
	// If the user has named this line as the header, it cannot be a title.
	if row.line == o.HeaderLine() {
		return true
	}

	mayBeTitle := row.width <= 1 || row.hash || s.rows[at+1].gap
	if o.Header != "" || mayBeTitle {
		return false
	}
	// R quotes the header and the row names. In any other file, the column without a name may as well be the last one.
	if !row.quoted || !s.rows[at+1].quoted {
		return false
	}
	return s.judge(at+1) == likeData // otherwise the next row may be the header, and this one a title
}

// header returns the Header of a file whose table begins at row at.
func (s sample) header(at int, o Options) Header {
	row := s.rows[at]
	h := Header{
		Dialect: s.Dialect,
		Names:   make([]string, row.width),
		Line:    row.line,
		Above:   row.line - 1,
		Body:    row.last,
		Quoted:  row.quoted,
	}
	h.Padded = s.isPadded(at)
	h.AllQuoted = !slices.ContainsFunc(s.rows[at:], func(r sampledRow) bool { return r.plain && !r.hash })
	if o.Header == None { // the row is the first row of data, and the columns have no names
		h.Line = 0
		h.Body = h.Above
		h.Quoted = false
		return h
	}

	copy(h.Names, row.cells)
	if s.hasRowNames(at, o) {
		h.Names = slices.Insert(h.Names, 0, "")
		h.RowNames = true
	}
	h.Export = s.isExport(at)
	return h
}

// exportedKey matches the beginning of an export's header: key or key1, with any underscores that avoid a clash with a field.
var exportedKey = regexp.MustCompile(`^_*key1?(,|$)`)

// isExport reports whether a row looks like the header of one of dmalloc's exports: it is line 1, has commas as delimiters, and
// begins with the default name of a key column. The export of a table whose key columns have names is not recognized.
func (s sample) isExport(at int) bool {
	return s.Delimiter == ',' && s.rows[at].line == 1 && exportedKey.MatchString(s.rows[at].text)
}

// MayLackQuoting reports whether databases and scripts commonly write files with a delimiter and no quoting at all.
func MayLackQuoting(delimiter byte) bool { return delimiter == '\t' || delimiter == '|' }
