package csvtext

import (
	"cmp"
	"regexp"
	"strings"
)

// Notation finds the cells of a column that would lose information as numbers: 1.10 may be a version, 10,200,300 a list, (1) a
// footnote and 65- an age group. Other cells of the column can prove that the zeros and the separators are only formatting.
type Notation struct {
	Unusual   string // describes the first cell in an unusual notation, such as (35) or 35-; the caller sets it
	Grouped   string // describes the first integer with separators
	zeroEnded string // describes the first fraction that ends in a zero
	decimals  int    // the number of digits in the first fraction
	varied    bool   // another fraction has more or fewer digits
	padded    bool   // some fraction cannot be part of a version: -1.15, 1.1234
	formatted bool   // the zeros are formatting even if their number varies: 1.00, -1.10
	thousands bool   // some grouped number cannot be a list: 1,050 or 1,234.5
}

// zeroGroup matches a group with a leading zero, which the elements of a list would not have.
var zeroGroup = regexp.MustCompile(`[.,]0`)

// Add records a cell. written is its text, number is its value in JSON's notation, and describe describes it for a message.
func (n *Notation) Add(written, number string, describe func() string) {
	_, fraction, hasFraction := strings.Cut(number, ".")
	switch {
	case strings.ContainsAny(number, "eE"): // a number with an exponent proves nothing
	case !hasFraction:
		// An integer can have points or commas only as separators of thousands.
		if n.Grouped == "" && strings.ContainsAny(written, ".,") {
			n.Grouped = describe()
		}
		n.thousands = n.thousands || zeroGroup.MatchString(written)
	case strings.Contains(written, ","):
		// A fraction that is written with a comma, as in 1,5 or 1,234.5, is neither a version nor a list of integers.
		n.thousands = true
		n.padded = true
	default: // a fraction with a point, which may be a version
		n.decimals = cmp.Or(n.decimals, len(fraction))
		n.varied = n.varied || n.decimals != len(fraction)
		n.padded = n.padded || number[0] == '-' || len(fraction) > 3 // a version is not negative, and has no such long part
		if len(fraction) > 1 && strings.HasSuffix(fraction, "0") {
			n.formatted = n.formatted || fraction[0] == '0' || number[0] == '-'
			if n.zeroEnded == "" {
				n.zeroEnded = describe()
			}
		}
	}
}

// Doubt describes a cell that may lose information as a number, or returns "". Trailing zeros carry none if all cells have the same
// number of decimals. hasIntegers says that the column also has integers.
func (n *Notation) Doubt(hasIntegers bool) string {
	switch {
	case n.Unusual != "":
		return n.Unusual
	case n.zeroEnded != "" && n.zerosMayMatter(hasIntegers):
		return n.zeroEnded
	case !n.thousands && !n.formatted: // nothing proves that the separators are only formatting
		return n.Grouped
	}
	return ""
}

// zerosMayMatter reports whether the trailing zeros of the column's fractions may be more than formatting. They may if the number
// of decimals varies, as in 1.9 and 1.10, or if the column has integers and all of its fractions could be versions.
func (n *Notation) zerosMayMatter(hasIntegers bool) bool {
	if n.formatted {
		return false
	}
	return n.varied || (hasIntegers && !n.padded)
}
