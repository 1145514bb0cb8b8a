package tablefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// dumpEscape matches the escapes that a path does not contain: \N, and \\ except at the beginning of a cell.
var dumpEscape = regexp.MustCompile(`(^|[\t|])\\N|[^\t|"]\\\\`)

// checkEscapes asks about a file that has backslashes, if they are all escapes of PostgreSQL's and MySQL's text format.
func (f *File) checkEscapes(h csvtext.Header, named bool) error {
	h.Quoting = csvtext.Escapes
	r, err := f.records(h, "checking the backslashes")
	if err != nil {
		return err
	}
	first, quotes, dump := 0, false, false
	for {
		line, err := r.NextLine()
		if errors.Is(err, io.EOF) && first > 0 {
			break
		}
		quotes = quotes || bytes.IndexByte(line, '"') >= 0
		if bytes.IndexByte(line, '\\') >= 0 && !r.IsMarkup(line) {
			dump = dump || dumpEscape.Match(line)
			first, err = cmp.Or(first, r.Line), r.Split(line)
		}
		if err != nil { // the next pass reports it, unless it is an invalid escape
			return nil
		}
	}
	if named && !dump {
		f.notes = append(f.notes, fmt.Sprintf(`kept backslashes as ordinary characters, first at line %d; if they begin escapes, such as \t for a tab, import again and set the option "quote" to escape`, first))
		return nil
	}
	q := &Question{Problem: fmt.Sprintf(`line %d: backslashes may begin escapes, such as \t for a tab and \N for a missing value`, first), Option: "quote",
		Choices: []Choice{{csvtext.Escapes, "the text format of PostgreSQL and MySQL"}, {None, "backslashes as ordinary characters"}}}
	if quotes {
		q.Choices = append(q.Choices, Choice{csvtext.DoubleQuotes, "the same with quotes as in CSV"})
	}
	return q
}

// quoteSurvey is what a whole file looks like under one quoting.
type quoteSurvey struct {
	fit       csvtext.Fit
	first     string // describes the first quoted cell
	escaped   bool   // a quoted cell on one line contains a quote or the delimiter, which shows a writer that quotes
	multiline bool   // a quoted cell contains a line end, so it may have swallowed rows
	bare      bool   // an unquoted cell contains a quote, which shows a writer that does not
	// A writer that quotes does so for either whole columns, or like Excel the cells that contain a comma.
	byColumn, byComma bool
}

// chooseQuoting reads the whole file with and without quoting.
func (f *File) chooseQuoting(h csvtext.Header, named bool) (string, error) {
	with, err := f.survey(h, csvtext.DoubleQuotes)
	if err != nil || with.fit > csvtext.Broken && with.first == "" { // both give the same rows
		return csvtext.DoubleQuotes, err
	}
	without, err := f.survey(h, None)
	switch {
	case err != nil:
		return "", err
	case without.fit == csvtext.Broken, with.fit > without.fit:
		return csvtext.DoubleQuotes, nil
	case with.fit == csvtext.Broken && with.escaped && !with.bare: // a writer has quoted, so the file has an error
		return csvtext.DoubleQuotes, nil
	case with.fit == csvtext.Broken, with.bare && !with.escaped:
		return None, nil
	case with.fit == without.fit && !with.multiline && !with.bare && (with.escaped || with.byColumn || with.byComma):
		return csvtext.DoubleQuotes, nil
	case with.fit == without.fit && !with.multiline && !with.bare && named:
		f.notes = append(f.notes, with.first+` was stored without its quotes; if quotes belong to the cells, import again and set the option "quote" to none`)
		return csvtext.DoubleQuotes, nil
	}
	return "", &Question{Problem: with.first + " begins with a quote, which may enclose the cell or belong to it", Option: "quote",
		Choices: []Choice{{None, "quotes as ordinary characters"}, {csvtext.DoubleQuotes, "quotes as in CSV"}}}
}

func (f *File) survey(h csvtext.Header, quoting string) (s quoteSurvey, err error) {
	width := len(csvtext.TrimBlankEnd(h.Names))
	h.Quoting, h.Names = quoting, uniqueNames(h.Names)
	r, err := f.records(h, "checking the quotes")
	if err != nil {
		return s, err
	}
	s.fit, s.byComma = csvtext.Exact, true
	quoted, plain := make([]int, len(h.Names)), make([]int, len(h.Names))
	err = r.each(func() error {
		if len(r.Cells) < width {
			s.fit = csvtext.Loose
		}
		for i, cell := range r.Cells[:min(len(r.Cells), len(h.Names))] {
			s.bare, s.byComma = s.bare || r.Spans[i].Bare, s.byComma && r.Spans[i].Quoted == strings.Contains(cell, ",")
			if !r.Spans[i].Quoted {
				if !csvtext.IsBlank(cell) && !csvtext.IsUsualNull(cell) {
					plain[i]++
				}
				continue
			}
			if quoted[i]++; s.first == "" {
				s.first = r.where(i) + ": the cell"
			}
			multiline := strings.Contains(cell, "\n")
			s.multiline, s.escaped = s.multiline || multiline, s.escaped || !multiline && strings.ContainsAny(cell, `"`+string(rune(h.Delimiter)))
		}
		return nil
	})
	s.byColumn = slices.Max(quoted) > 1
	for i := range quoted {
		s.byColumn = s.byColumn && (quoted[i] == 0 || plain[i] == 0)
	}
	if q := new(*Question); err != nil && !errors.As(err, q) && message.CodeOf(err) == message.InvalidArgument {
		s.fit, err = csvtext.Broken, nil
	}
	return s, err
}
