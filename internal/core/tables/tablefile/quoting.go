package tablefile

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// Files with tabs or pipes between their cells are often written without quoting, or with backslash escapes. The cell "a" may then
// mean a, or the three characters as they stand. Likewise, \t may mean a tab, or two characters. A file's beginning need not show
// which, so the functions here read the whole file: chooseQuoting decides about quotes, and checkEscapes about backslashes.

// checkEscapes returns a Question if the file has backslashes, and all of them are valid escapes in the text format of PostgreSQL
// and MySQL.
func (f *File) checkEscapes(h csvtext.Header) error {
	h.Quoting = csvtext.Escapes
	r, err := f.records(h, "checking the backslashes")
	if err != nil {
		return err
	}

	// Read the file as if it had escapes. Splitting a line fails if one of its backslashes is not a valid escape.
	first := 0 // the first line that has a backslash
	hasQuotes := false
	for {
		line, err := r.NextLine()
		if errors.Is(err, io.EOF) && first > 0 {
			break
		}
		hasQuotes = hasQuotes || bytes.IndexByte(line, '"') >= 0
		if bytes.IndexByte(line, '\\') >= 0 && !r.IsMarkup(line) { // markup is a border or an end mark, and not a row
			first = cmp.Or(first, r.Line)
			err = r.Split(line)
		}
		if err != nil { // the file has no backslashes, has an invalid escape, or has an error that the next pass reports
			return nil
		}
	}

	q := &Question{
		Problem: fmt.Sprintf(`line %d: backslashes may begin escapes, such as \t for a tab and \N for a missing value`, first),
		Option:  "quote",
		Choices: []Choice{
			{csvtext.Escapes, "the text format of PostgreSQL and MySQL"},
			{None, "backslashes as ordinary characters"},
		},
	}
	if hasQuotes {
		q.Choices = append(q.Choices, Choice{csvtext.DoubleQuotes, "the same with quotes as in CSV"})
	}
	return q
}

// quoteSurvey is what a whole file looks like under one quoting.
type quoteSurvey struct {
	fit       csvtext.Fit // from worst to best: Broken (a row is invalid), Loose (a row is short), Exact
	first     string      // the position of the first quoted cell, for messages; "" if there is none
	escaped   bool        // a quoted cell on one line contains a quote or the delimiter, which shows a writer that quotes
	multiline bool        // a quoted cell contains a line end, so it may have swallowed rows
	bare      bool        // an unquoted cell contains a quote, which shows a writer that does not
	// A writer that quotes usually follows one of two rules: it quotes whole columns (byColumn), or like Excel exactly the cells
	// that contain a comma (byComma). These say whether the file follows each rule.
	byColumn, byComma bool
}

// chooseQuoting reads the whole file with and without quoting, and returns the value of the option Quote that explains it. If both
// do, it returns a Question.
func (f *File) chooseQuoting(h csvtext.Header) (string, error) {
	with, err := f.survey(h, csvtext.DoubleQuotes)
	noQuotedCells := with.fit > csvtext.Broken && with.first == "" // so both give the same rows
	if err != nil || noQuotedCells {
		return csvtext.DoubleQuotes, err
	}
	without, err := f.survey(h, None)
	if err != nil {
		return "", err
	}

	// with and without are the two readings. Prefer the one that fits better. If that does not decide, use the signs of how the
	// program that wrote the file treats quotes. Only the reading with quotes shows those. The first case that applies wins.
	bothFit := with.fit == without.fit && !with.multiline && !with.bare
	writerQuotes := with.escaped || with.byColumn || with.byComma
	switch {
	case without.fit == csvtext.Broken, with.fit > without.fit:
		return csvtext.DoubleQuotes, nil
	case with.fit == csvtext.Broken && with.escaped && !with.bare: // a writer has quoted, so the file has an error
		return csvtext.DoubleQuotes, nil
	case with.fit == csvtext.Broken, with.bare && !with.escaped: // quoting breaks a row, or the writer evidently does not quote
		return None, nil
	case bothFit && writerQuotes:
		return csvtext.DoubleQuotes, nil
	}
	return "", &Question{
		Problem: with.first + " begins with a quote, which may enclose the cell or belong to it",
		Option:  "quote",
		Choices: []Choice{{None, "quotes as ordinary characters"}, {csvtext.DoubleQuotes, "quotes as in CSV"}},
	}
}

// survey reads the whole file under one quoting.
func (f *File) survey(h csvtext.Header, quoting string) (s quoteSurvey, err error) {
	width := len(csvtext.TrimBlankEnd(h.Names))
	h.Quoting = quoting
	h.Names = uniqueNames(h.Names)
	r, err := f.records(h, "checking the quotes")
	if err != nil {
		return s, err
	}

	s.fit = csvtext.Exact
	s.byComma = true
	quoted := make([]int, len(h.Names)) // for each column, the number of quoted cells
	plain := make([]int, len(h.Names))  // and of unquoted cells that are not missing values
	err = r.each(func() error {
		if len(r.Cells) < width {
			s.fit = csvtext.Loose
		}
		for i, cell := range r.Cells[:min(len(r.Cells), len(h.Names))] {
			// Spans says how each cell was written: Quoted in quotes, or Bare with a quote inside an unquoted cell.
			s.bare = s.bare || r.Spans[i].Bare
			s.byComma = s.byComma && r.Spans[i].Quoted == strings.Contains(cell, ",")
			if !r.Spans[i].Quoted {
				if !csvtext.IsBlank(cell) && !csvtext.IsUsualNull(cell) {
					plain[i]++
				}
				continue
			}

			quoted[i]++
			if s.first == "" {
				s.first = r.where(i) + ": the cell"
			}
			multiline := strings.Contains(cell, "\n")
			s.multiline = s.multiline || multiline
			if !multiline && !s.escaped {
				s.escaped = strings.ContainsAny(cell, `"`+string(rune(h.Delimiter)))
			}
		}
		return nil
	})

	// The writer quotes by column if some column has several quoted cells, and no column has both kinds.
	s.byColumn = slices.Max(quoted) > 1
	for i := range quoted {
		s.byColumn = s.byColumn && (quoted[i] == 0 || plain[i] == 0)
	}

	// An invalid row only shows that this quoting does not fit.
	var question *Question
	if err != nil && !errors.As(err, &question) && message.CodeOf(err) == message.InvalidArgument {
		s.fit = csvtext.Broken
		err = nil
	}
	return s, err
}
