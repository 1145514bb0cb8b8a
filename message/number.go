package message

import (
	"math"
	"strconv"
	"strings"
)

// ParseNumber parses an unsigned integer as users write it. Leading zeros are ignored, so 010 is 10. The prefixes 0x, 0o and 0b
// select hexadecimal, octal and binary, and 1_000 is 1000. The error is strconv.ErrSyntax or strconv.ErrRange, so that the caller
// can say what it expected.
func ParseNumber(s string) (uint64, error) {
	// Drop leading zeros, unless the zero begins a prefix such as 0x.
	digits := strings.TrimLeft(s, "0")
	if len(digits) < len(s) { // s has leading zeros
		if digits == "" {
			return 0, nil
		}
		if digits[0] == '_' || isDigit(digits[0]) {
			s = strings.TrimPrefix(digits, "_") // strconv would treat a leading zero as an octal prefix
		}
	}

	n, err := strconv.ParseUint(s, 0, 64)
	if err != nil {
		return 0, err.(*strconv.NumError).Err
	}
	return n, nil
}

// ParseWord parses a 64-bit word: a number with an optional sign. A negative number yields its two's complement.
func ParseWord(s string) (uint64, error) {
	digits, negative := strings.CutPrefix(s, "-")
	if !negative {
		digits = strings.TrimPrefix(s, "+")
	}
	n, err := ParseNumber(digits)
	switch {
	case err != nil:
		return 0, err
	case !negative:
		return n, nil
	case n > -math.MinInt64: // below the smallest int64
		return 0, strconv.ErrRange
	}
	return -n, nil
}

// hasBasePrefix reports whether s starts with 0x, 0o or 0b, in either case, and has more after it.
func hasBasePrefix(s string) bool {
	return len(s) > 2 && s[0] == '0' && strings.IndexByte("xXoObB", s[1]) >= 0
}

// stripThousandsSeparators returns s without its thousands separators, or "" if s is not a number with such separators. Whether
// 1.000 is one or a thousand depends on the locale, so such input is never accepted; the result only serves as a hint in the
// error.
func stripThousandsSeparators(s string) string {
	groups := strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune(",.'’", r) })
	if len(groups) < 2 {
		return ""
	}

	// There must be exactly one separator between two groups, and none at either end. The separator ’ takes two extra bytes.
	expectedLen := len(strings.Join(groups, ",")) + strings.Count(s, "’")*2
	if expectedLen != len(s) {
		return ""
	}

	for i, g := range groups {
		_, err := strconv.ParseUint(g, 10, 64)
		validLen := len(g) == 3 || (i == 0 && len(g) < 3) // only the first group may be short
		if err != nil || !validLen {
			return ""
		}
	}
	return strings.Join(groups, "")
}
