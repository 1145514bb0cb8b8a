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

func (in *input) start() csvtext.Start { return csvtext.Start{Text: in.sample, Whole: in.whole} }

var singleQuotedLine = regexp.MustCompile(`^'[^'\n]*'([,;\t| ] *'[^'\n]*')* *\r?\n`)

// locate finds the header with find, and settles the quoting. named says that the header names the columns of an existing table.
// Such a file is read as CSV, with a note, unless something speaks against that.
func (f *File) locate(find func(Options) (csvtext.Header, error), named bool) (csvtext.Header, error) {
	o := f.options
	if o.Quote == "" && singleQuotedLine.Match(f.start.sample) {
		return csvtext.Header{}, &Question{Problem: "line 1: the cells are in single quotes", Option: "quote",
			Choices: []Choice{{csvtext.SingleQuotes, "quotes around the cells"}, {csvtext.DoubleQuotes, "apostrophes that belong to the cells"}}}
	}
	lines := bytes.SplitN(f.start.sample, []byte("\n"), csvtext.MaxTitleRows+1)
	if !f.start.whole || len(lines) > csvtext.MaxTitleRows {
		lines = lines[:len(lines)-1] // it may end inside a character
	}
	for i, line := range lines {
		if err := f.start.checkText(string(line), i+1, 0); err != nil {
			return csvtext.Header{}, err
		}
	}
	h, err := find(o)
	if err != nil || o.Quote != "" || h.Quoted || !csvtext.MayLackQuoting(h.Delimiter) {
		return h, err
	}
	if err := f.checkEscapes(h, named); err != nil {
		return h, err
	}
	if o.Quote, err = f.chooseQuoting(h, named); err != nil || o.Quote == h.Quoting {
		return h, err
	}
	o.Delimiter = csvtext.DelimiterName(h.Delimiter)
	return find(o)
}

// guessHeader finds the header without the help of a table.
func (in *input) guessHeader(o Options) (csvtext.Header, error) {
	h, err := in.start().Guess(o.csv())
	return h, asked(err)
}

// findHeader returns the first row that names the table's columns. Otherwise the error is that of the row that came closest.
func (in *input) findHeader(s Schema, o Options) (csvtext.Header, error) {
	if o.Header == None {
		return in.positionalHeader(s, o)
	}
	var h csvtext.Header
	var err error
	found, first, closest, columns := false, 0, 0, columnsOf(s)
	in.start().Headers(o.csv(), func(row csvtext.Header, doubt error) bool {
		first, row.Names = cmp.Or(first, row.Line), namesFor(row.Names, columns, o.Key)
		// A row of data can look like a header, but then a real header above it has at least as many matches.
		if l, problem := matchHeader(row.Names, row.Line, s, o); l.matches > closest {
			if h, closest, err, found = row, l.matches, problem, problem == nil; found {
				err = asked(doubt)
			}
		}
		return !found
	})
	if found {
		h.Export = h.Line == 1 && h.Delimiter == ',' && slices.EqualFunc(h.Names, columns[:min(len(h.Names), len(columns))], func(name string, c column) bool { return name == c.name })
		return h, err
	}
	if named := o; err == nil && o.Header == "" && first > 0 {
		named.Header = strconv.Itoa(first)
		if _, err := in.findHeader(s, named); err == nil {
			return h, &Question{Problem: fmt.Sprintf("line %d: no cell names a column of the table, so the line may be a row or a header", first), Option: "header",
				Choices: []Choice{{None, "a file without a header"}, {named.Header, "that line as the header"}}}
		}
	}
	if err == nil {
		for i, name := range o.Key {
			columns[i].name = name
		}
		if numbersRows(o.Key) && len(columns) > 2 {
			columns = columns[1:]
		}
		err = invalid("line %d: the file has no header that names the table's columns; add the line %s above the data, or set the option \"header\" to none if the cells are in that order",
			max(o.csv().HeaderLine(), 1), message.Quote(strings.TrimSpace(string(appendHeader(nil, columns[:len(columns)-1])))))
	}
	return csvtext.Header{}, err
}

// positionalHeader names the columns of a file without a header: by their numbers if such a file has created the table, and otherwise
// in the order of an export.
func (in *input) positionalHeader(s Schema, o Options) (csvtext.Header, error) {
	h, err := in.guessHeader(o)
	if err != nil {
		return h, err
	}
	columns := columnsOf(s)
	if h.Names = namesFor(h.Names, columns, nil); len(csvtext.TrimBlankEnd(h.Names)) > 0 {
		h.Names = namesFor(h.Names, columns, o.Key)
		return h, nil
	}
	h.Names = namesFor(h.Names, nil, o.Key)
	if columns = columns[:len(columns)-1]; o.Key != nil {
		columns = columns[len(o.Key):]
	}
	for i := range h.Names {
		if h.Names[i] == "" && len(columns) > 0 {
			h.Names[i], columns = columns[0].name, columns[1:]
		}
	}
	return h, nil
}
