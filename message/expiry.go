package message

import (
	"encoding/binary"
	"time"
)

const (
	// MaxTTL is the longest time to live of a key: ten years.
	MaxTTL = 10 * 365 * 24 * time.Hour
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

// TimeLeft returns how long a key lives after now. Both arguments are Unix milliseconds. The result is 0 only for a key
// without a deadline: a snapshot can hold an overdue key, which has one millisecond left.
func TimeLeft(deadline, now uint64) time.Duration {
	if deadline == 0 {
		return 0
	}
	return time.Duration(max(deadline, now+1)-now) * time.Millisecond
}

// NeedsFormat6 reports whether a request has items that older formats lack: a TTL, an ExtendKey, or any part of a slot move. It
// does not allocate, because leaders call it for every change. Its result for malformed items is unspecified.
func (m *Message) NeedsFormat6() bool {
	if m.Op != CHANGE && m.Op != PREPARE {
		return false
	}
	for b := m.Data; len(b) > 0; {
		kind := b[0]
		if kind&(itemTTL|itemMoved|itemRoute) != 0 || kind == byte(MoveKeys) {
			return true
		}
		b = b[1:]
		fields := ItemKind(kind &^ itemFlags).fields()
		if kind&itemOf != 0 {
			b = b[min(len(b), len(ClientID{})):]
			_, n := binary.Uvarint(b)
			b = b[max(n, 0):]
		}
		for field := hasAddress; field <= hasData; field <<= 1 {
			if fields&field == 0 {
				continue
			}
			v, n := binary.Uvarint(b)
			if n <= 0 {
				return false
			}
			if b = b[n:]; field >= hasKey {
				b = b[min(v, uint64(len(b))):]
			}
		}
	}
	return false
}
