package message

import (
	"math"
	"strings"
	"time"
)

var errDurationRange = Errorf(InvalidArgument, "invalid duration: the limit is 292 years")

// ParseDuration parses a duration as users write it in the shell, in flags and over HTTP: a Go duration such as 1h30m or -500ms, or
// an unsigned one that begins with days, as in 7d or 1d12h. The caller checks the range.
func ParseDuration(text string) (time.Duration, error) {
	d, err := time.ParseDuration(text)

	// Go has no unit for days, so their number is parsed as hours, and multiplied by 24 at the end.
	var days time.Duration
	number, rest, hasDays := strings.Cut(text, "d")
	if hasDays && strings.Trim(number, "0123456789.") == "" { // only digits and a point precede the d
		days, err = time.ParseDuration(number + "h")
		if err == nil {
			d, err = time.ParseDuration("0s" + rest) // the prefix allows an empty rest, and rules out a sign
		}
	}

	switch {
	case err != nil:
		return 0, Errorf(InvalidArgument, "invalid duration %s: expected a number with a unit, such as 500ms, 30s or 7d", Quote(text))
	case days > (math.MaxInt64-max(d, 0))/24: // 24*days + d would overflow
		return 0, errDurationRange
	}
	return 24*days + d, nil
}
