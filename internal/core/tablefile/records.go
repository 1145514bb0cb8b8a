package tablefile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"dmalloc/internal/core/csvtext"
	"dmalloc/message"
)

// records reads the rows below a header.
type records struct {
	csvtext.Scanner
	counts
	input   *input
	header  csvtext.Header
	options Options
	hashRow string // the place of the first row that looks like a comment
}

func (f *File) records(h csvtext.Header, doing string) (*records, error) {
	in, err := open(f.source, doing, f.options)
	if err != nil {
		return nil, err
	}
	r := &records{Scanner: csvtext.Scanner{Dialect: h.Dialect, In: in.Reader, Limit: MaxRow}, input: in, header: h, options: f.options}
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

// each calls f for each row, which is then in cells.
func (r *records) each(f func() error) error {
	for {
		line, err := r.NextLine()
		if errors.Is(err, io.EOF) {
			return nil
		}
		comment := false
		if err == nil {
			comment, err = r.isComment(line)
		}
		if comment {
			r.skip("comment", r.Line, line)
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

// isComment skips only a line that cannot be a row, unless the user has said what comments are.
func (r *records) isComment(line []byte) (bool, error) {
	if prefix := r.options.Comment; prefix != "" {
		return prefix != None && bytes.HasPrefix(line, []byte(prefix)), nil
	}
	if len(line) == 0 || line[0] != '#' {
		return false, nil
	}
	cells, width := 1+bytes.Count(line, []byte{r.Delimiter}), len(r.header.Names)
	switch {
	case cells == 1 && width > 1:
		return true, nil
	case !csvtext.SpacedHash.Match(line):
		return false, nil
	case cells != width && !bytes.Contains(line, []byte{r.Delimiter, '"'}):
		return true, nil
	case r.header.Export:
		if r.hashRow == "" {
			r.hashRow = Position(r.Line, 0)
		}
		return false, nil
	}
	return false, &Question{Problem: fmt.Sprintf("line %d: %s may be a comment or a row", r.Line, message.Quote(string(line))),
		Option: "comment", Choices: []Choice{{"#", "a comment"}, {None, "a row"}}}
}

// check refuses a row that the header does not explain.
func (r *records) check() error {
	names := r.header.Names
	if len(r.Cells) == 1 && len(csvtext.TrimBlankEnd(names)) > 1 {
		return invalid("line %d: the row has only one cell, %s, but the header has %d; add the missing cells, or set the option \"comment\" to %s to skip all lines that begin so",
			r.Start, message.Quote(r.Cells[0]), len(names), Argument(r.firstWord()))
	}
	for i, cell := range r.Cells {
		if err := r.input.checkText(cell, r.lineOf(i), i+1); err != nil {
			return err
		}
		if (i >= len(names) || names[i] == "") && !csvtext.IsBlank(cell) {
			return invalid("%s: the header has no name for the cell %s; name the column, put double quotes around a cell that contains %q, or correct the option \"delimiter\" or the option \"header\"",
				Position(r.lineOf(i), i+1), message.Quote(cell), r.Delimiter)
		}
	}
	return nil
}

// firstWord returns the beginning of the current row as it is written.
func (r *records) firstWord() string {
	cell := r.Cells[0]
	word := fmt.Sprintf("%.20s", cell[:len(cell)-len(strings.TrimLeft(cell, " "))]+strings.Fields(cell)[0])
	if r.Spans[0].Quoted {
		return `"` + word
	}
	return word
}

// lineOf returns the line on which a cell of the current row begins.
func (r *records) lineOf(cell int) int { return r.Spans[min(cell, len(r.Spans)-1)].Line }

// where names a cell of the current row.
func (r *records) where(cell int) string {
	return fmt.Sprintf("%s (%s)", Position(r.lineOf(cell), cell+1), message.Quote(r.header.Names[cell]))
}

// cell returns "" for a cell that the current row lacks.
func (r *records) cell(i int) string {
	if i < 0 || i >= len(r.Cells) {
		return ""
	}
	return r.Cells[i]
}

// isNull reports whether a cell is one of the user's null markers.
func (r *records) isNull(i int) bool {
	return r.options.Null != nil && !csvtext.IsBlank(r.cell(i)) && slices.Contains(r.options.Null, strings.TrimSpace(r.Cells[i]))
}
