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
	var days time.Duration // read as hours, because Go has no unit for days
	d, err := time.ParseDuration(text)
	if number, rest, ok := strings.Cut(text, "d"); ok && strings.Trim(number, "0123456789.") == "" {
		if days, err = time.ParseDuration(number + "h"); err == nil {
			d, err = time.ParseDuration("0s" + rest)
		}
	}
	switch {
	case err != nil:
		return 0, Errorf(InvalidArgument, "invalid duration %s: expected a number with a unit, such as 500ms, 30s or 7d", Quote(text))
	case days > (math.MaxInt64-max(d, 0))/24:
		return 0, errDurationRange
	}
	return 24*days + d, nil
}
