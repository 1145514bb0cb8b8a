package tablefile

import (
	"bytes"
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// This file finds the header of a CSV file in a sample of its beginning. A csvtext.Header has the names, the line and the
// dialect (delimiter and quoting) of one candidate. For a new table the header is guessed. For an existing table, it is the row
// that names the table's columns.

// start returns the sample in the form in which package csvtext searches it.
func (in *input) start() csvtext.Start { return csvtext.Start{Text: in.sample, Whole: in.whole} }

var singleQuotedLine = regexp.MustCompile(`^'[^'\n]*'([,;\t| ] *'[^'\n]*')* *\r?\n`)

// locate finds the header, and settles how the file quotes its cells. find searches the sample with the given options: it
// guesses the header, or looks for a table's columns.
func (f *File) locate(find func(Options) (csvtext.Header, error)) (csvtext.Header, error) {
	o := f.options
	if o.Quote == "" && singleQuotedLine.Match(f.start.sample) {
		return csvtext.Header{}, &Question{
			Problem: "line 1: the cells are in single quotes",
			Option:  "quote",
			Choices: []Choice{
				{csvtext.SingleQuotes, "quotes around the cells"},
				{csvtext.DoubleQuotes, "apostrophes that belong to the cells"},
			},
		}
	}

	// Check the encoding of all lines that may be the header. Up to MaxTitleRows lines of titles may precede it.
	lines := bytes.SplitN(f.start.sample, []byte("\n"), csvtext.MaxTitleRows+1)
	if !f.start.whole || len(lines) > csvtext.MaxTitleRows {
		lines = lines[:len(lines)-1] // the last part is the rest of the sample, which may end inside a character
	}
	for i, line := range lines {
		if err := f.start.checkText(string(line), i+1, 0); err != nil {
			return csvtext.Header{}, err
		}
	}

	h, err := find(o)
	// Files with tabs or pipes often have no quoting at all, so that a quote is an ordinary character. The quoting is in doubt
	// only for those, and only if the user has not stated it and the header has no quotes.
	quotingKnown := o.Quote != "" || h.Quoted || !csvtext.MayLackQuoting(h.Delimiter)
	if err != nil || quotingKnown {
		return h, err
	}

	// Only the whole file can show its quoting. If that is not the one assumed so far, find the header again.
	if err := f.checkEscapes(h); err != nil {
		return h, err
	}
	o.Quote, err = f.chooseQuoting(h)
	if err != nil || o.Quote == h.Quoting {
		return h, err
	}
	o.Delimiter = csvtext.DelimiterName(h.Delimiter)
	return find(o)
}

// guessHeader finds the header without the help of a table.
func (in *input) guessHeader(o Options) (csvtext.Header, error) {
	h, err := in.start().Guess(o.csv())
	return h, asked(err) // turns a csvtext.Doubt into a Question
}

// findHeader returns the first row that names the table's columns. Otherwise the error is that of the row that came closest.
func (in *input) findHeader(s Schema, o Options) (csvtext.Header, error) {
	if o.Header == None {
		return in.positionalHeader(s, o)
	}

	// The best candidate so far is h, the first with the most matching names. found says that it matches the table completely.
	// err is why it does not or, if it does, a Question about the lines above it.
	var h csvtext.Header
	var err error
	found := false
	firstLine := 0 // of the first row that may be the header
	mostMatches := 0
	columns := columnsOf(s)
	// Headers offers each candidate from the top, until the callback returns false. doubt is set if a line above the candidate
	// looks like a row.
	in.start().Headers(o.csv(), func(row csvtext.Header, doubt error) bool {
		firstLine = cmp.Or(firstLine, row.Line)
		row.Names = namesFor(row.Names, columns, o.Key) // renames unnamed and repeated columns as Infer would
		l, problem := matchHeader(row.Names, row.Line, s, o)
		// A row of data can look like a header, but then a real header above it has at least as many matches.
		if l.matches > mostMatches {
			h = row
			mostMatches = l.matches
			err = problem
			found = problem == nil
			if found {
				err = asked(doubt)
			}
		}
		return !found
	})
	if found {
		h.Export = isExportHeader(h, columns)
		return h, err
	}
	if err != nil {
		return csvtext.Header{}, err
	}

	// No cell names a column. Ask whether the first row is the header, if the file could be read that way.
	if o.Header == "" && firstLine > 0 {
		explicit := o
		explicit.Header = strconv.Itoa(firstLine)
		// With the option Header set, this call cannot recurse again.
		if _, err := in.findHeader(s, explicit); err == nil {
			return h, &Question{
				Problem: fmt.Sprintf("line %d: no cell names a column of the table, so the line may be a row or a header", firstLine),
				Option:  "header",
				Choices: []Choice{{None, "a file without a header"}, {explicit.Header, "that line as the header"}},
			}
		}
	}
	return csvtext.Header{}, missingHeaderError(columns, o)
}

// isExportHeader reports whether h is written as an export of a table with these columns would write it.
func isExportHeader(h csvtext.Header, columns []column) bool {
	if h.Line != 1 || h.Delimiter != ',' {
		return false
	}
	leading := columns[:min(len(h.Names), len(columns))]
	return slices.EqualFunc(h.Names, leading, func(name string, c column) bool { return name == c.name })
}

// missingHeaderError suggests a header for a file that has none. It modifies columns.
func missingHeaderError(columns []column, o Options) error {
	for i, name := range o.Key {
		columns[i].name = name
	}
	if numbersRows(o.Key) && len(columns) > 2 { // a key of row numbers has no cell in the file
		columns = columns[1:]
	}

	line := max(o.csv().HeaderLine(), 1)
	suggestion := appendHeader(nil, columns[:len(columns)-1]) // without the deadline
	return invalid("line %d: the file has no header that names the table's columns; add the line %s above the data, "+
		"or set the option \"header\" to none if the cells are in that order",
		line, message.Quote(strings.TrimSpace(string(suggestion))))
}

// positionalHeader makes up the names for a file without a header. If the table was created from such a file, its columns are
// called column1, column2 and so on, and each cell gets the name with its number. Otherwise the cells get the table's columns in
// the order of an export.
func (in *input) positionalHeader(s Schema, o Options) (csvtext.Header, error) {
	h, err := in.guessHeader(o)
	if err != nil {
		return h, err
	}

	columns := columnsOf(s)
	// All names are empty so far. namesFor fills in column1, column2 and so on only where the table has such columns.
	h.Names = namesFor(h.Names, columns, nil)
	tableHasNumberedColumns := len(csvtext.TrimBlankEnd(h.Names)) > 0
	if tableHasNumberedColumns {
		h.Names = namesFor(h.Names, columns, o.Key) // also names the cells that the option Key refers to
		return h, nil
	}

	// Name the cells that the option Key refers to, and give the others the remaining columns, except the deadline.
	h.Names = namesFor(h.Names, nil, o.Key)
	columns = columns[:len(columns)-1]
	if o.Key != nil {
		columns = columns[len(o.Key):] // the key's columns come first, and the option has provided for them
	}
	for i := range h.Names {
		if h.Names[i] == "" && len(columns) > 0 {
			h.Names[i] = columns[0].name
			columns = columns[1:]
		}
	}
	return h, nil
}
