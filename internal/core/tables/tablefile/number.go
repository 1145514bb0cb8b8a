package tablefile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// The decimal marks.
const (
	Point = "point"
	Comma = "comma"
)

// numbers reads the numbers of one column. A number such as 1,234 depends on the decimal mark, which the user states or other
// numbers of the column prove. Another column proves nothing, because its 3,4 may be a list and its 3.4 a version.
type numbers struct {
	mark         string // the option, or what an earlier pass has proved
	commaFile    bool   // commas separate the cells
	point, comma bool   // a number was valid only with that mark
	maybeComma   bool   // the column stays text, but would have numbers with a decimal comma
	open         *Question
	assumed      *Question // the first number that was read with a point because that is the convention of comma-separated files
}

// fileNumbers has an element for each cell of a row.
type fileNumbers []numbers

func newNumbers(o Options, h csvtext.Header) fileNumbers {
	all := make(fileNumbers, len(h.Names))
	for i := range all {
		all[i] = numbers{mark: cmp.Or(o.Decimal, o.provenMarks[i]), commaFile: h.Delimiter == ','}
	}
	return all
}

// shows reports whether some column is known to have a decimal mark.
func (all fileNumbers) shows(mark string) bool {
	return slices.ContainsFunc(all, func(n numbers) bool { return n.mark == mark || n.point && mark == Point || n.comma && mark == Comma })
}

// decided returns the decimal marks with which the numbers were read, or "" if none had one.
func (all fileNumbers) decided() string {
	switch point := all.shows(Point) || slices.ContainsFunc(all, func(n numbers) bool { return n.assumed != nil }); {
	case point && all.shows(Comma):
		return Point + " and " + Comma
	case point:
		return Point
	case all.shows(Comma):
		return Comma
	}
	return ""
}

// read returns a number in JSON's notation, or "" if s is none. For an ambiguous number it returns a placeholder, and end fails.
func (n *numbers) read(s string, fractional bool, where func() string) string {
	switch {
	case csvtext.IsPlainInteger(s):
		return s
	case n.mark == Point:
		return csvtext.ReadNumber(s, ".")
	case n.mark == Comma:
		return csvtext.ReadNumber(s, ",")
	}
	withPoint, withComma := csvtext.ReadNumber(s, "."), csvtext.ReadNumber(s, ",")
	switch {
	case withPoint == withComma:
		return withPoint
	case withComma == "":
		n.point = true
		return withPoint
	case withPoint == "":
		n.comma = true
		return withComma
	}
	first, result := &n.open, "0"
	if n.commaFile && fractional && strings.Contains(s, ".") {
		first, result = &n.assumed, withPoint
	}
	if *first == nil {
		*first = &Question{Problem: fmt.Sprintf("%s: %s is ambiguous, because the decimal mark may be a point or a comma", where(), message.Quote(s)),
			Option: "decimal", Choices: []Choice{{Point, trimFraction(withPoint)}, {Comma, trimFraction(withComma)}}}
	}
	return result
}

// end returns a Question if the file has to be read again with known decimal marks. One evident answer settles all columns.
func (all fileNumbers) end() (evident error) {
	marks, anyComma := map[int]string{}, all.shows(Comma) || slices.ContainsFunc(all, func(n numbers) bool { return n.maybeComma })
	for i, n := range all {
		q := n.open
		if q == nil && anyComma { // the file does not follow the convention
			q = n.assumed
		}
		switch {
		case q == nil:
			marks[i] = n.mark
			continue
		case n.point && !n.comma:
			marks[i] = Point
		case n.comma && !n.point && n.assumed == nil:
			marks[i] = Comma
		default:
			return q
		}
		q.Evident, q.provenMarks, evident = marks[i], marks, q
	}
	return evident
}

// trimFraction removes the zeros that end a fraction, so that 100.00 is an integer.
func trimFraction(number string) string {
	if !strings.Contains(number, ".") || strings.ContainsAny(number, "eE") {
		return number
	}
	return strings.TrimSuffix(strings.TrimRight(number, "0"), ".")
}
