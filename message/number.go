package message

import (
	"math"
	"strconv"
	"strings"
)

// ParseNumber reads a whole number as people write it. Zeros before it mean nothing: 010 is 10. 0x stands before
// hexadecimal digits, 0o before octal ones and 0b before binary ones, and 1_000 is 1000. The error is strconv.ErrSyntax or
// strconv.ErrRange: what the number should have been is the caller's to say.
func ParseNumber(s string) (uint64, error) {
	if digits := strings.TrimLeft(s, "0"); digits == "" && s != "" {
		return 0, nil
	} else if len(digits) < len(s) && (digits[0] == '_' || digits[0] >= '0' && digits[0] <= '9') {
		s = strings.TrimPrefix(digits, "_") // strconv takes a zero for the sign of an octal number
	}
	n, err := strconv.ParseUint(s, 0, 64)
	if err != nil {
		return 0, err.(*strconv.NumError).Err
	}
	return n, nil
}

// ParseWord reads 64 bits: a number, or one with a sign, of which a negative one stands for its two's complement.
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
	case n > -math.MinInt64:
		return 0, strconv.ErrRange
	}
	return -n, nil
}

// isBased says whether a number names its base, as 0x10 does.
func hasBasePrefix(s string) bool {
	return len(s) > 2 && s[0] == '0' && strings.IndexByte("xXoObB", s[1]) >= 0
}

// ungrouped is a number without the signs between its thousands, "" if it is no such number. Whether 1.000 is one or a
// thousand depends on where its writer lives, so it is never read, but an error can say what to write.
func stripThousandsSeparators(s string) string {
	groups := strings.FieldsFunc(s, func(r rune) bool { return strings.ContainsRune(",.'’", r) })
	if len(groups) < 2 || len(strings.Join(groups, ","))+strings.Count(s, "’")*2 != len(s) {
		return ""
	}
	for i, g := range groups {
		if _, err := strconv.ParseUint(g, 10, 64); err != nil || i > 0 && len(g) != 3 || len(g) > 3 {
			return ""
		}
	}
	return strings.Join(groups, "")
}
