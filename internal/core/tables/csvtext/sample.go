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

const (
	// sampleRows is how many rows decide the delimiter and the header. Reading the file then checks the decision on all rows.
	sampleRows = 200
	// sampleLines bounds the time that blank lines and comments take.
	sampleLines = 1 << 16
	// MaxTitleRows is how many rows may precede a header.
	MaxTitleRows = 100
	// maxTitleCells is how many cells are skipped without a question. Four can be a table.
	maxTitleCells = 3
)

var separatorLine = regexp.MustCompile(`^"?(?i:sep)=([,;\t|:^~ ])"?[,;\t]*\r?\n`)

// Header is where a CSV file's rows begin, and how they are written.
type Header struct {
	Dialect
	Names     []string // one for each cell of a row; "" if the column has no name
	Line      int      // 0 if the file has no header
	Above     int      // the lines above the table
	Body      int      // the lines above the first row
	Quoted    bool     // the first name is quoted
	AllQuoted bool     // so is every cell of the sample, and quotes therefore do not tell empty text from a missing value
	Assumed   bool     // nothing shows that it is not a row, except that most files have a header
	Export    bool     // dmalloc may have exported it, so every line that can be a row is one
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
	return d.Delimiter == '|' && border.Match(line) || string(line) == "\x1a" || d.Quoting == Escapes && string(line) == `\.`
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

type sampledRow struct {
	text       string   // its first line
	line, last int      // its first and last line
	cells      []string // decoded; blank ones are empty, and left out at the end
	width      int      // counts the blank cells at the end too
	quoted     bool     // its first cell is quoted
	plain      bool     // some cell is not
	bare       bool     // an unquoted cell contains a quote
	gap        bool     // a blank line precedes it
	hash       bool     // it begins with #, and the user has not said what that means
	err        error    // it has no cells, because its quotes are invalid
}

// isComment reports whether the row looks like a comment. It may still be a row or a header.
func (r sampledRow) isComment() bool {
	return r.hash && (r.width <= 1 || SpacedHash.MatchString(r.text))
}

// LacksRows reports whether some dialect needs more of the file to see n rows.
func (in Start) LacksRows(o Options, n int) bool {
	return !in.Whole && slices.ContainsFunc(in.samples(o), func(s sample) bool {
		return len(s.rows) < sampleRows && len(slices.DeleteFunc(s.rows, sampledRow.isComment)) < n
	})
}

// samples splits the beginning of the file in each dialect that the options allow.
func (in Start) samples(o Options) []sample {
	text := in.Text
	if !in.Whole {
		text = text[:bytes.LastIndexByte(text, '\n')+1] // it may end inside a character
	}
	delimiters, skip := ",;\t| ", max(o.HeaderLine()-1, 0)
	if m := separatorLine.FindSubmatch(text); m != nil {
		delimiters, skip = string(m[1]), max(skip, 1)
	}
	if d := o.delimiter(); d != 0 {
		delimiters = string(rune(d))
	}
	var all []sample
	for _, d := range []byte(delimiters) {
		quotings := []string{o.quoting()}
		if o.Quote == "" {
			if quotings[0] = DoubleQuotes; MayLackQuoting(d) {
				quotings = append(quotings, None)
			}
		}
		for _, quoting := range quotings {
			s := sample{Dialect: Dialect{d, quoting, d != '\t'}}
			s.split(text, skip, in.Whole, o)
			// Spaces are too common in text. They separate cells by default only between quotes, as R writes them.
			if d != ' ' || len(delimiters) == 1 || len(s.rows) > 0 && s.rows[0].quoted && s.rows[0].width > 1 {
				all = append(all, s)
			}
		}
	}
	return all
}

// split fills rows from the lines after the first skip.
func (s *sample) split(text []byte, skip int, whole bool, o Options) {
	scan := Scanner{Dialect: s.Dialect, In: bufio.NewReader(nil), Limit: len(text)}
	gap, passed := false, 0
	for range sampleLines {
		for ; passed < skip && len(text) > 0; passed++ {
			_, text, _ = bytes.Cut(text, []byte("\n"))
		}
		if len(text) == 0 || len(s.rows) == sampleRows {
			return
		}
		scan.In.Reset(bytes.NewReader(text))
		scan.Line = skip
		line, _ := scan.NextLine()
		skip++
		row := sampledRow{text: string(line), line: skip, last: skip, gap: gap, hash: o.Comment == "" && bytes.HasPrefix(line, []byte("#"))}
		if o.Comment != None && row.line != o.HeaderLine() && (o.Comment != "" && strings.HasPrefix(row.text, o.Comment) || s.IsMarkup(line)) {
			continue
		}
		if row.err = scan.Split(line); row.err == nil { // otherwise go on at the next line, because a title need not be valid CSV
			row.last, skip = scan.Line, scan.Line
			row.cells, row.width = slices.Clone(TrimBlankEnd(scan.Cells)), len(scan.Cells)
			row.quoted, row.bare = scan.Spans[0].Quoted, slices.ContainsFunc(scan.Spans, func(c Span) bool { return c.Bare })
			row.plain = slices.ContainsFunc(scan.Spans, func(c Span) bool { return !c.Quoted })
		} else if _, err := scan.In.Peek(1); !whole && errors.Is(err, io.EOF) {
			return // the cell may end after the sample
		}
		for i, cell := range row.cells {
			if row.cells[i] = CellText(cell); IsBlank(cell) {
				row.cells[i] = ""
			}
		}
		if gap = row.err == nil && len(row.cells) == 0; !gap {
			s.rows = append(s.rows, row)
		}
	}
}

// isPadded reports whether a row shows that the author puts a space after every delimiter. Otherwise spaces belong to their cells.
func (s sample) isPadded(at int) bool {
	d := string(rune(s.Delimiter))
	line := strings.TrimRight(s.rows[at].text, " "+d)
	n := strings.Count(line, d+" ")
	return s.Delimiter == ' ' || s.Delimiter > ' ' && n > 0 && n == strings.Count(line, d)
}

// below returns the rows after one, without comments.
func (s sample) below(at int) []sampledRow {
	return slices.DeleteFunc(slices.Clone(s.rows[at+1:]), func(r sampledRow) bool { return r.isComment() && r.width != s.rows[at].width })
}

// isShort reports whether a row has one cell fewer than all below it, like the header that R writes above its row names.
func (s sample) isShort(at int) bool {
	rows, width := s.below(at), s.rows[at].width+1
	return slices.ContainsFunc(rows, func(r sampledRow) bool { return len(r.cells) == width }) &&
		!slices.ContainsFunc(rows, func(r sampledRow) bool { return r.width != width })
}

// hasRowNames reports whether a row is a short header, and nothing else explains that. Under an unquoted header, the extra comma in
// each row may also be a decimal comma, or part of a text.
func (s sample) hasRowNames(at int, o Options) bool {
	row := s.rows[at]
	return s.isShort(at) && (row.line == o.HeaderLine() ||
		o.Header == "" && row.width > 1 && !row.hash && !s.rows[at+1].gap && (row.quoted || s.Delimiter != ',') && s.judge(at+1) == likeData)
}

// header takes a row as the header.
func (s sample) header(at int, o Options) Header {
	row := s.rows[at]
	h := Header{Dialect: s.Dialect, Names: make([]string, row.width), Line: row.line, Above: row.line - 1, Body: row.last, Quoted: row.quoted}
	h.Padded, h.AllQuoted = s.isPadded(at), !slices.ContainsFunc(s.rows[at:], func(r sampledRow) bool { return r.plain && !r.hash })
	if o.Header == None {
		h.Line, h.Body, h.Quoted = 0, h.Above, false
		return h
	}
	if copy(h.Names, row.cells); s.hasRowNames(at, o) {
		h.Names = slices.Insert(h.Names, 0, "")
	}
	h.Export = s.isExport(at)
	return h
}

var exportedKey = regexp.MustCompile(`^_*key1?(,|$)`)

// isExport reports whether a row begins the file as the header of an export does, if the table's key has no names.
func (s sample) isExport(at int) bool {
	return s.Delimiter == ',' && s.rows[at].line == 1 && exportedKey.MatchString(s.rows[at].text)
}

// MayLackQuoting reports whether databases and scripts commonly write files with a delimiter and no quoting at all.
func MayLackQuoting(delimiter byte) bool { return delimiter == '\t' || delimiter == '|' }
