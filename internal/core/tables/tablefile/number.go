package tablefile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// This file decides whether the decimal mark of each CSV column is a point or a comma. Some numbers prove it, because they are
// valid with only one mark: 3.4 or 1.234,5. Others are ambiguous: 1,234 or 1.234.
//
// The mark may be proved only by a later row, so reading a file can take two passes:
//
//  1. numbers.read converts each cell, and notes what its number proves. For an ambiguous number it returns a placeholder.
//  2. After the pass, fileNumbers.end returns a Question if there was a placeholder. The pass's rows are then invalid.
//  3. If the evidence settles the mark (markFor), the question carries its own answer (Evident). Otherwise the user answers it.
//  4. The caller reads the file again, now with a known mark.
//
// There is one shortcut. A comma-separated file conventionally has decimal points, so the first pass reads its 1.234 that way.
// That assumption is questioned only if the file turns out to have decimal commas too.

// The decimal marks.
const (
	Point = "point"
	Comma = "comma"
)

// separators is a set of the two characters that can be either a decimal mark or a thousands separator.
type separators uint8

const (
	hasPoint separators = 1 << iota
	hasComma
)

func separatorsOf(number string) (set separators) {
	if strings.Contains(number, ".") {
		set |= hasPoint
	}
	if strings.Contains(number, ",") {
		set |= hasComma
	}
	return set
}

// numbers reads the numbers of one column. A number such as 1,234 is ambiguous: it depends on the decimal mark, which the user
// states or other numbers prove. See fileNumbers.markFor.
type numbers struct {
	// What is known before the pass.
	mark      string // Point or Comma, from the option or from an earlier pass; if it is set, read collects no evidence
	commaFile bool   // commas separate the cells

	// What the pass has shown.
	point, comma   bool       // some number was valid only with that mark
	maybeComma     bool       // set by Infer: the column stays text, but would have numbers with a decimal comma
	integers       bool       // the column has ambiguous numbers, and the table requires them to be integers
	proven         separators // the separators in the unambiguous numbers, in either role: both for 1.234,5
	ambiguous      separators // the separators in the ambiguous numbers
	firstAmbiguous string     // the position and the text of the first ambiguous number, for the Report

	// The questions that fileNumbers.end may ask.
	open    *Question // about the first ambiguous number that was replaced by a placeholder
	assumed *Question // about the first that was read with a point, by the convention of comma-separated files
}

// provesMark reports whether the column has a number that is valid with only one mark.
func (n numbers) provesMark() bool { return n.point || n.comma }

// provenMarks holds the decimal marks that an earlier pass has proved. They are kept apart from Options.Decimal, because that
// option also tells Infer that a cell such as 1.10 is a number, and not a version.
type provenMarks struct {
	byColumn map[int]string // by the index of the cell: Point, Comma or ""
	note     string         // for the Report, if some column took its mark from the others
}

const borrowedMarkNote = `used the decimal %s of other columns for %s; if that is wrong, import again and set the option "decimal"`

// fileNumbers has an element for each cell of a row.
type fileNumbers []numbers

func newNumbers(o Options, h csvtext.Header) fileNumbers {
	all := make(fileNumbers, len(h.Names))
	for i := range all {
		all[i] = numbers{mark: cmp.Or(o.Decimal, o.provenMarks.byColumn[i]), commaFile: h.Delimiter == ','}
	}
	return all
}

// shows reports whether some column is known to have the given decimal mark.
func (all fileNumbers) shows(mark string) bool {
	return slices.ContainsFunc(all, func(n numbers) bool {
		proven := (n.point && mark == Point) || (n.comma && mark == Comma)
		return n.mark == mark || proven
	})
}

// decided returns the decimal marks with which the numbers were read, or "" if none had one.
func (all fileNumbers) decided() string {
	assumesPoint := func(n numbers) bool { return n.assumed != nil }
	point := all.shows(Point) || slices.ContainsFunc(all, assumesPoint)
	switch {
	case point && all.shows(Comma):
		return Point + " and " + Comma
	case point:
		return Point
	case all.shows(Comma):
		return Comma
	}
	return ""
}

// read returns a number in JSON's notation, or "" if s is not a number. For an ambiguous number it may return a placeholder, and
// fileNumbers.end then fails. fractional is false if the table requires an integer, and where returns the cell's position.
func (n *numbers) read(s string, fractional bool, where func() string) string {
	switch {
	case csvtext.IsPlainInteger(s):
		return s
	case n.mark == Point:
		return csvtext.ReadNumber(s, ".")
	case n.mark == Comma:
		return csvtext.ReadNumber(s, ",")
	}

	withPoint := csvtext.ReadNumber(s, ".")
	withComma := csvtext.ReadNumber(s, ",")
	switch {
	case withPoint == withComma: // the mark makes no difference, or s is not a number at all
		return withPoint
	case withComma == "":
		n.point = true
		n.proven |= separatorsOf(s)
		return withPoint
	case withPoint == "":
		n.comma = true
		n.proven |= separatorsOf(s)
		return withComma
	}

	// The number is valid with both marks.
	if n.ambiguous == 0 {
		n.firstAmbiguous = where() + ": " + message.Quote(s)
	}
	n.ambiguous |= separatorsOf(s)
	n.integers = !fractional

	// A comma-separated file conventionally has decimal points, so 1.234 is read that way. Its question is kept in assumed, and
	// is asked only if the file turns out to have decimal commas too.
	question := &n.open
	result := "0" // a placeholder
	if n.commaFile && fractional && strings.Contains(s, ".") {
		question = &n.assumed
		result = withPoint
	}
	if *question == nil {
		*question = &Question{
			Problem: fmt.Sprintf("%s: %s is ambiguous, because the decimal mark may be a point or a comma",
				where(), message.Quote(s)),
			Option:  "decimal",
			Choices: []Choice{{Point, trimFraction(withPoint)}, {Comma, trimFraction(withComma)}},
		}
	}
	return result
}

// end is called after a pass, and returns nil if no number was ambiguous. Otherwise it returns a Question, and the file has to
// be read again. If the user must choose the mark of some column, the question is about that column. If the evidence settles
// every column, the question has an evident answer, which carries the marks of all columns.
func (all fileNumbers) end() (evident error) {
	marks := provenMarks{byColumn: map[int]string{}}
	anyComma := all.mayHaveDecimalComma()
	for i, n := range all {
		q := n.open
		if q == nil && anyComma { // the file does not follow the convention
			q = n.assumed
		}
		if q == nil {
			marks.byColumn[i] = n.mark
			continue
		}

		mark := all.markFor(n)
		if mark == "" { // only the user can decide
			return q
		}
		marks.byColumn[i] = mark
		if !n.provesMark() && marks.note == "" {
			marks.note = fmt.Sprintf(borrowedMarkNote, mark, n.firstAmbiguous)
		}
		q.Evident = mark
		q.provenMarks = marks // shares the map byColumn, so it also gets the marks of later columns
		evident = q
	}
	return evident
}

func (all fileNumbers) mayHaveDecimalComma() bool {
	return all.shows(Comma) || slices.ContainsFunc(all, func(n numbers) bool { return n.maybeComma })
}

// markFor returns the decimal mark of a column that has ambiguous numbers, or "" if the user must choose it.
//
// If the column has unambiguous numbers too, they decide, unless they contradict each other. Otherwise the column may borrow the
// one mark that the other columns show, but only if their numbers contain the separator in question (explains):
//
//	other column   this column   result
//	3.4            1.859         Point: the point is known to be a decimal mark
//	3,4            1.250         the user is asked: 3,4 may be a list, or come from another program, which is too little
//	                             evidence for making 1.250 a thousand times larger
//
// A column of integers may borrow the mark in any case, because it has no use for three decimals.
func (all fileNumbers) markFor(n numbers) string {
	mark := ""
	switch {
	case n.provesMark():
		mark = onlyMark(n.point, n.comma)
	case n.integers || all.explains(n.ambiguous):
		mark = onlyMark(all.shows(Point), all.shows(Comma))
		if mark == Point && all.mayHaveDecimalComma() {
			return ""
		}
	}

	if mark == Comma && n.assumed != nil { // the convention of comma-separated files says otherwise
		return ""
	}
	return mark
}

// explains reports whether each of these separators also appears in a number that is not ambiguous.
func (all fileNumbers) explains(set separators) bool {
	for _, n := range all {
		set &^= n.proven
	}
	return set == 0
}

// onlyMark returns "" unless exactly one mark is proven.
func onlyMark(point, comma bool) string {
	switch {
	case point && !comma:
		return Point
	case comma && !point:
		return Comma
	}
	return ""
}

// trimFraction removes the zeros that end a fraction, so that 100.00 is an integer.
func trimFraction(number string) string {
	if !strings.Contains(number, ".") || strings.ContainsAny(number, "eE") {
		return number
	}
	return strings.TrimSuffix(strings.TrimRight(number, "0"), ".")
}
