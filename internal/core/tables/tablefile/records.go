package tablefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// records reads the rows below a header.
type records struct {
	// Scanner splits the lines. Cells has the current row, and Spans says how each of its cells was written. Start is the row's
	// first line, and Line is the last line that was read.
	csvtext.Scanner
	counts  // the skipped lines and the converted cells, for the Report
	input   *input
	header  csvtext.Header
	options Options
	hashRow string // for a note in the Report: the place of the first line that looks like a comment, but was taken as a row
	begin   []byte // the first bytes of the current row, as they are written, for the advice in an error
	// hasComments says that a comment or markup was skipped. Another value of the option Comment might make it a row.
	hasComments bool
}

// records starts a pass over a CSV file, and skips to its first row.
func (f *File) records(h csvtext.Header, doing string) (*records, error) {
	in, err := open(f.source, doing, f.options)
	if err != nil {
		return nil, err
	}

	r := &records{
		Scanner: csvtext.Scanner{Dialect: h.Dialect, In: in.Reader, Limit: MaxRow},
		input:   in,
		header:  h,
		options: f.options,
	}
	// h.Body lines precede the first row. The first h.Above of them are above the header, and count as skipped.
	for r.Line < h.Body {
		line, err := r.NextLine()
		if err != nil {
			return nil, err
		}
		if r.Line <= h.Above {
			r.skip("above the table", r.Line, line)
		}
	}
	return r, nil
}

// each calls f for each row, which is then in r.Cells. It skips markup (borders and end marks), comments and blank rows.
func (r *records) each(f func() error) error {
	for {
		line, err := r.NextLine()
		if errors.Is(err, io.EOF) {
			return nil
		}
		// If NextLine has failed, line is empty, and the error is handled after Split below.
		if r.options.Comment != None && r.IsMarkup(line) {
			r.skip("border or end mark", r.Line, line)
			r.hasComments = true
			continue
		}

		comment := false
		if err == nil {
			r.begin = append(r.begin[:0], line[:min(len(line), 100)]...)
			comment, err = r.isComment(line)
		}
		if comment {
			r.skip("comment", r.Line, line)
			r.hasComments = true
			continue
		}

		if err == nil {
			err = r.Split(line)
		}
		if errors.Is(err, csvtext.ErrTooLong) {
			return rowTooLong(r.Start)
		}
		if err != nil {
			return csvtext.ExplainQuotes(err, r.Quoting)
		}

		if len(csvtext.TrimBlankEnd(r.Cells)) == 0 {
			for n := r.Start; n <= r.Line; n++ {
				r.skip("blank", n, nil)
			}
			continue
		}

		if err := r.check(); err != nil {
			return err
		}
		if err := f(); err != nil {
			return err
		}
	}
}

// isComment reports whether to skip a line. Without the option Comment, it skips only a line that begins with # and cannot be a
// row. If such a line may be either, it returns a Question.
func (r *records) isComment(line []byte) (bool, error) {
	if prefix := r.options.Comment; prefix != "" {
		return prefix != None && bytes.HasPrefix(line, []byte(prefix)), nil
	}
	if len(line) == 0 || line[0] != '#' {
		return false, nil
	}

	cells := 1 + bytes.Count(line, []byte{r.Delimiter})
	width := len(r.header.Names)
	switch { // the first case that matches decides
	case cells == 1 && width > 1: // too few cells for a row, so it is a comment
		return true, nil
	case !csvtext.SpacedHash.Match(line): // no space follows the #, so it is a cell such as #ff0000
		return false, nil
	// The line has the wrong number of cells for a row. A quoted cell would make that count unreliable.
	case cells != width && !bytes.Contains(line, []byte{r.Delimiter, '"'}):
		return true, nil
	case r.header.Export: // an export has no comments, so take the line as a row, and mention it in the report
		if r.hashRow == "" {
			r.hashRow = Position(r.Line, 0)
		}
		return false, nil
	}
	return false, &Question{
		Problem: fmt.Sprintf("line %d: %s may be a comment or a row", r.Line, message.Quote(string(line))),
		Option:  "comment",
		Choices: []Choice{{"#", "a comment"}, {None, "a row"}},
	}
}

var (
	firstWord = regexp.MustCompile(`^\s*\S{1,20}`)
	// singleQuotedCell is applied to a row's cells, joined by newlines. It matches if one cell begins with a single quote and a
	// later one ends with it, which suggests that a delimiter has split a cell such as 'a, b'.
	singleQuotedCell = regexp.MustCompile(`(?ms)^ *'.*\n.*'$`)
)

// check refuses a row that has a single cell although the header has several, invalid text, or a value in a column without a
// name.
func (r *records) check() error {
	names := r.header.Names
	if len(r.Cells) == 1 && len(csvtext.TrimBlankEnd(names)) > 1 {
		advice := "remove the line"
		word := firstWord.FindString(csvtext.Printable(string(r.begin)))
		if r.options.Comment == "" && word != "" { // the option takes only one value
			advice = fmt.Sprintf(`set the option "comment" to %s to skip all lines that begin so`, Argument(word))
		}
		return invalid("line %d: the row has only one cell, %s, but the header has %d; add the missing cells, or %s",
			r.Start, message.Quote(r.Cells[0]), len(names), advice)
	}

	for i, cell := range r.Cells {
		if err := r.input.checkText(cell, r.lineOf(i), i+1); err != nil {
			return err
		}
		unnamed := i >= len(names) || names[i] == ""
		if unnamed && !csvtext.IsBlank(cell) {
			advice := `correct the option "delimiter" or the option "header"`
			if r.options.Quote == "" && singleQuotedCell.MatchString(strings.Join(r.Cells, "\n")) {
				advice = `set the option "quote" to single if cells are in single quotes`
			}
			return invalid("%s: the header has no name for the cell %s; "+
				"name the column, put double quotes around a cell that contains %q, or %s",
				Position(r.lineOf(i), i+1), message.Quote(cell), r.Delimiter, advice)
		}
	}
	return nil
}

// lineOf returns the line on which a cell of the current row begins.
func (r *records) lineOf(cell int) int { return r.Spans[min(cell, len(r.Spans)-1)].Line }

// where names a cell of the current row.
func (r *records) where(cell int) string {
	return fmt.Sprintf("%s (%s)", Position(r.lineOf(cell), cell+1), message.Quote(r.header.Names[cell]))
}

// cell returns a cell of the current row, or "" if the row lacks it.
func (r *records) cell(i int) string {
	if i < 0 || i >= len(r.Cells) {
		return ""
	}
	return r.Cells[i]
}

// isNull reports whether a cell is one of the user's null markers, or is \N in a file that has backslash escapes.
func (r *records) isNull(i int) bool {
	if i < 0 || i >= len(r.Cells) {
		return false
	}
	if r.Spans[i].Null {
		return true
	}
	if r.options.Null == nil || csvtext.IsBlank(r.Cells[i]) {
		return false
	}
	return slices.Contains(r.options.Null, strings.TrimSpace(r.Cells[i]))
}

// isQuoted reports whether a cell of the current row is written in quotes.
func (r *records) isQuoted(i int) bool { return i >= 0 && i < len(r.Cells) && r.Spans[i].Quoted }

// isText reports whether a cell is text even if it is blank, because the file writes a missing value in another way.
func (r *records) isText(i int) bool {
	if i < 0 || i >= len(r.Cells) {
		return false
	}
	span := &r.Spans[i]
	// If the file quotes every cell, "" is also how it writes a missing value.
	quotedText := span.Quoted && (r.Cells[i] != "" || !r.header.AllQuoted)
	escapedText := r.Quoting == csvtext.Escapes && !span.Null // such a file writes a missing value as \N
	return quotedText || escapedText
}
