package tablefile

import (
	"cmp"
	"fmt"
	"strings"

	"dmalloc/internal/core/tables/csvtext"
	"dmalloc/message"
)

// The decimal marks.
const (
	Point = "point"
	Comma = "comma"
)

// numbers reads the numbers of one file. A number such as 1,234 depends on the decimal mark, which the user states or other
// numbers of the file prove.
type numbers struct {
	mark         string // the option
	commaFile    bool   // commas separate the cells
	point, comma bool   // a number was valid only with that mark
	open         *Question
	assumed      *Question // the first number that was read with a point because that is the convention of comma-separated files
}

func newNumbers(o Options, h csvtext.Header) numbers {
	return numbers{mark: cmp.Or(o.Decimal, o.provenMark), commaFile: h.Delimiter == ','}
}

// decided returns the decimal mark with which the numbers were read, or "" if none had one.
func (n *numbers) decided() string {
	switch point := n.point || n.assumed != nil; {
	case n.mark != "":
		return n.mark
	case point && n.comma:
		return Point + " and " + Comma
	case point:
		return Point
	case n.comma:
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

// end returns a Question if the file has to be read again with a known decimal mark.
func (n *numbers) end() error {
	q := n.open
	if q == nil && n.comma {
		q = n.assumed
	}
	switch {
	case q == nil:
		return nil
	case n.point && !n.comma:
		q.Evident = Point
	case n.comma && !n.point && n.assumed == nil:
		q.Evident = Comma
	}
	return q
}

// trimFraction removes the zeros that end a fraction, so that 100.00 is an integer.
func trimFraction(number string) string {
	if !strings.Contains(number, ".") || strings.ContainsAny(number, "eE") {
		return number
	}
	return strings.TrimSuffix(strings.TrimRight(number, "0"), ".")
}
