package message

import (
	"math"
	"time"
)

const (
	// MaxTTL is the longest time to live of a key: ten years.
	MaxTTL = 10 * 365 * 24 * time.Hour
	// KeepTTL, in place of the TTL of a put, leaves the key's deadline as it is. The key must exist. It is a value that no
	// calculation yields by accident.
	KeepTTL time.Duration = math.MinInt64 + 1
	// LastDeadline is the latest deadline that a company can store, in Unix milliseconds. It is in the year 2248.
	LastDeadline = 1<<43 - 1
	// ReapBatch is the number of expired keys that one REAP removes at most.
	ReapBatch = 512
)

// Cause says why a key changed.
type Cause uint8

const (
	CauseRequest Cause = iota // a client set or removed the key
	CauseExpired              // the key was removed because its deadline had passed
	CauseMoved                // the key left for another company, or arrived from one, with the same version
)

// TTLMillis checks a time to live and converts it for Item.TTL, rounding up.
func TTLMillis(ttl time.Duration) (uint64, error) {
	switch {
	case ttl <= 0:
		return 0, Errorf(InvalidArgument, "invalid TTL %s: it must be positive; omit it if the key should not expire", ttl)
	case ttl > MaxTTL:
		return 0, ttlTooLong(ttl.String())
	}
	return uint64((ttl + time.Millisecond - 1) / time.Millisecond), nil
}

func ttlTooLong(ttl string) error {
	return Errorf(InvalidArgument, "invalid TTL %s: the limit is %.0f h (10 years); omit it if the key should not expire", ttl, MaxTTL.Hours())
}

// ParseTTL parses a time to live: a duration (see ParseDuration) from 1ms to MaxTTL.
func ParseTTL(text string) (time.Duration, error) {
	ttl, err := ParseDuration(text)
	switch {
	case ttl > MaxTTL || err == errDurationRange:
		return 0, ttlTooLong(Quote(text))
	case err != nil || ttl < time.Millisecond:
		return 0, Errorf(InvalidArgument, "invalid TTL %s: expected a duration of at least 1ms with a unit, such as 500ms, 30s, 15m, 12h or 7d", Quote(text))
	}
	return ttl, nil
}

// ParsePutTTL is ParseTTL for a put, which also accepts the word keep for KeepTTL.
func ParsePutTTL(text string) (time.Duration, error) {
	if text == "keep" {
		return KeepTTL, nil
	}
	return ParseTTL(text)
}

// TimeLeft returns how long a key lives after now. Both arguments are Unix milliseconds. A result of 0 means that the key has no
// deadline. An overdue key, which a snapshot can hold, therefore gets one millisecond.
func TimeLeft(deadline, now uint64) time.Duration {
	if deadline == 0 {
		return 0
	}
	return time.Duration(max(deadline, now+1)-now) * time.Millisecond
}
