package csvtext

import (
	"math"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

// groupMarks are the thousands separators other than the point and the comma: four kinds of space, and two apostrophes.
const groupMarks = " \u00a0\u202f\u2009'’"

var exponent = regexp.MustCompile(`^[eE][-+]?[0-9]+$`)

// IsDigits reports whether s is one or more ASCII digits.
func IsDigits(s string) bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return s != ""
}

// IsPlainInteger reports whether s is an integer as a program prints it: without a plus sign, separators or leading zeros.
func IsPlainInteger(s string) bool {
	digits := strings.TrimPrefix(s, "-")
	return s == "0" || (IsDigits(digits) && digits[0] != '0')
}

// UsualNotation converts full-width digits to ASCII, and rewrites the negative numbers of accounting, (35) and 35-, as -35.
func UsualNotation(s string) string {
	s = strings.Map(func(r rune) rune {
		if r >= '＋' && r <= '９' { // the full-width forms of + , - . / and the digits, in the same order as in ASCII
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

// ReadNumber converts a number with the given decimal mark to JSON's notation. It returns "" if s is not such a number.
func ReadNumber(s, mark string) string {
	var sign, power string
	if first, n := utf8.DecodeRuneInString(s); first == '+' {
		s = s[n:]
	} else if first == '-' || first == '−' { // the second is the Unicode minus sign
		sign = "-"
		s = s[n:]
	}

	if i := strings.IndexAny(s, "eE"); i >= 0 {
		power = s[i:]
		s = s[:i]
		if !exponent.MatchString(power) {
			return ""
		}
	}

	integer, fraction, hasMark := strings.Cut(s, mark)
	if hasMark && integer == "" {
		integer = "0"
	}
	integer = ungroup(integer) // removes the separators of thousands; "" if they are misplaced
	if integer == "" || (hasMark && !IsDigits(fraction)) {
		return ""
	}
	integer = strings.TrimLeft(integer, "0")
	if integer == "" {
		integer = "0"
	}

	if hasMark {
		fraction = "." + fraction
	}
	return sign + integer + fraction + power
}

// IsNumeric reports whether s is a number with either decimal mark.
func IsNumeric(s string) bool { return ReadNumber(s, ".") != "" || ReadNumber(s, ",") != "" }

// ShortFloat returns the shortest form of a number that is a 64-bit float printed with more digits than it needs, as %.17g and
// numpy.savetxt do. For example, 0.10000000000000001 becomes 0.1. Any other number is returned unchanged, so that a table still
// refuses a number that it could store only by rounding.
func ShortFloat(number string) string {
	// A float keeps any 15 digits, so only a longer number can have needless ones: at least 16, and a point or an exponent.
	if len(number) < 17 || !strings.ContainsAny(number, ".eE") {
		return number
	}

	// digits returns the significant digits of a number.
	digits := func(s string) string {
		s, _, _ = strings.Cut(strings.ToLower(s), "e")
		return strings.Trim(strings.Replace(s, ".", "", 1), "-0")
	}
	const maxDigits = 767 // the most significant digits that the exact decimal value of a float can have

	written := digits(number)
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || f == 0 || len(written) > maxDigits {
		return number
	}
	// Print the float with as many digits as the number has. If that gives the same digits, the number is a printed float.
	reprinted := strconv.FormatFloat(f, 'e', len(written)-1, 64)
	if digits(reprinted) != written { // no float is printed like this
		return number
	}
	if short := FormatFloat(f); digits(short) != written {
		return short
	}
	return number
}

// FormatFloat writes a float as an export does.
func FormatFloat(f float64) string {
	if abs := math.Abs(f); abs == 0 || (abs >= 1e-6 && abs < 1e21) { // JSON writes these without an exponent
		return strconv.FormatFloat(f+0, 'f', -1, 64) // adding 0 turns -0 into 0
	}
	text, _ := SafeJSON(f)
	return text
}

// ungroup removes the thousands separators of an integer. It returns "" if they are not where such separators go.
func ungroup(s string) string {
	if IsDigits(s) {
		return s
	}
	i := strings.IndexAny(s, ".,"+groupMarks)
	// The first group has one to three digits. The limit on the length only bounds the work for a long cell.
	validFirstGroup := i >= 1 && i <= 3 && s[0] != '0'
	if !validFirstGroup || len(s) > 1024 {
		return ""
	}

	separator, _ := utf8.DecodeRuneInString(s[i:])
	groups := strings.Split(s, string(separator))
	for n, g := range groups {
		indian := separator == ',' && len(g) == 2 && n < len(groups)-1 // India uses groups of two before the last: 12,34,567
		validLength := n == 0 || len(g) == 3 || indian
		if !IsDigits(g) || !validLength {
			return ""
		}
	}
	return strings.Join(groups, "")
}
