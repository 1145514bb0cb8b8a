package tablefile

import (
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// totalsLabels are the words with which spreadsheets label a last row of totals, as spelled by roughly.
var totalsLabels = []string{"total", "totals", "grandtotal", "sum", "summe", "gesamt"}

func isTotalsLabel(cell string) bool { return slices.Contains(totalsLabels, roughly(cell)) }

// checkTotals examines a file whose last row has label as its first cell, and returns a Question if that row may hold totals.
// The option Comment answers it, by skipping the lines that begin with the label.
//
// It returns a note instead if the file may be an export, which never raises a question (TABLEFILE1), or if the option, which takes
// only one value, is needed for other lines.
func (f *File) checkTotals(h csvtext.Header, label string) (note string, err error) {
	r, err := f.records(h, "checking the last row")
	if err != nil {
		return "", err
	}

	var line int       // of the last row
	var begin string   // its first bytes, as they are written
	var quoted bool    // its label is in quotes
	var hasNumber bool // another of its cells has a digit
	labeled := 0       // the rows that begin with the label
	hasDigit := func(cell string) bool { return strings.ContainsAny(cell, "0123456789") }
	err = r.each(func() error {
		if strings.HasPrefix(strings.TrimSpace(r.Cells[0]), label) {
			labeled++
			line = r.Start
			begin = string(r.begin)
			quoted = r.isQuoted(0)
			hasNumber = slices.ContainsFunc(r.Cells[1:], hasDigit)
		}
		return nil
	})

	// A Writer quotes such a key, whereas a program that quotes all text also quotes the header.
	markedAsKey := quoted && h.Delimiter == ',' && h.Line > 0 && !h.Quoted
	switch {
	case err != nil, !hasNumber, markedAsKey, f.options.Comment == None:
		return "", err
	case h.Export, f.options.Comment != "", r.hasComments:
		return fmt.Sprintf("line %d (%s) was imported like any other row; if it is a sum, remove its key", line, message.Quote(label)), nil
	}

	q := &Question{
		Problem: fmt.Sprintf("line %d: the last row, %s, may hold totals or data", line, message.Quote(label)),
		Option:  "comment",
		Choices: []Choice{{None, "data"}},
	}
	before, _, found := strings.Cut(begin, label)
	skipsOthers := labeled > 1 || strings.HasPrefix(h.Names[0], label)
	if !found || skipsOthers {
		q.Problem += "; remove the line if it holds totals"
		return "", q
	}
	q.Choices = append(q.Choices, Choice{before + label, "totals, which are skipped"})
	return "", q
}
