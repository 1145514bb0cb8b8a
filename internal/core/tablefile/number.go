package tablefile

import (
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"

	"dmalloc/message"
)

// The decimal marks.
const (
	Point = "point"
	Comma = "comma"
)

// groupMarks separate thousands, besides the point and the comma.
const groupMarks = " \u00a0\u202f\u2009'’"

var exponent = regexp.MustCompile(`^[eE][-+]?[0-9]+$`)

func isDigits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return s != ""
}

// isPlainInteger reports whether s is an integer as a program prints it.
func isPlainInteger(s string) bool {
	digits := strings.TrimPrefix(s, "-")
	return s == "0" || isDigits(digits) && digits[0] != '0'
}

// usualNotation rewrites full-width digits, and the negative numbers of accountants: (35) and 35-.
func usualNotation(s string) string {
	s = strings.Map(func(r rune) rune {
		if r >= '＋' && r <= '９' {
			return r - '０' + '0'
		}
		return r
	}, s)
	if len(s) > 2 && s[0] == '(' && s[len(s)-1] == ')' {
		return "-" + s[1:len(s)-1]
	}
	if rest, negative := strings.CutSuffix(s, "-"); negative {
		return "-" + rest
	}
	return s
}

// readNumber converts a number with the given decimal mark to JSON's notation. It returns "" if s is not such a number.
func readNumber(s, mark string) string {
	sign, power := "", ""
	if first, n := utf8.DecodeRuneInString(s); first == '+' {
		s = s[n:]
	} else if first == '-' || first == '−' {
		sign, s = "-", s[n:]
	}
	if i := strings.IndexAny(s, "eE"); i >= 0 {
		if s, power = s[:i], s[i:]; !exponent.MatchString(power) {
			return ""
		}
	}
	integer, fraction, hasMark := strings.Cut(s, mark)
	if hasMark && integer == "" {
		integer = "0"
	}
	if integer = ungroup(integer); integer == "" || hasMark && !isDigits(fraction) {
		return ""
	}
	if integer = strings.TrimLeft(integer, "0"); integer == "" {
		integer = "0"
	}
	if hasMark {
		fraction = "." + fraction
	}
	return sign + integer + fraction + power
}

// ungroup removes the thousands separators of an integer. It returns "" if they are not where such separators go.
func ungroup(s string) string {
	if isDigits(s) {
		return s
	}
	i := strings.IndexAny(s, ".,"+groupMarks)
	if i < 1 || i > 3 || s[0] == '0' || len(s) > 1024 {
		return ""
	}
	separator, _ := utf8.DecodeRuneInString(s[i:])
	groups := strings.Split(s, string(separator))
	for n, g := range groups {
		indian := separator == ',' && len(g) == 2 && n < len(groups)-1 // 12,34,567
		if !isDigits(g) || n > 0 && len(g) != 3 && !indian {
			return ""
		}
	}
	return strings.Join(groups, "")
}

// numbers reads the numbers of one file. A number such as 1,234 depends on the decimal mark, which the user states or other
// numbers of the file prove.
type numbers struct {
	mark         string // the option
	commaFile    bool   // commas separate the cells
	point, comma bool   // a number was valid only with that mark
	open         *Question
	assumed      *Question // the first number that was read with a point because that is the convention of comma-separated files
}

// read returns a number in JSON's notation, or "" if s is none. For an ambiguous number it returns a placeholder, and end fails.
func (n *numbers) read(s string, fractional bool, where func() string) string {
	switch {
	case isPlainInteger(s):
		return s
	case n.mark == Point:
		return readNumber(s, ".")
	case n.mark == Comma:
		return readNumber(s, ",")
	}
	withPoint, withComma := readNumber(s, "."), readNumber(s, ",")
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
