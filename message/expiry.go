package message

import (
	"math"
	"math/bits"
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

// PartBytes returns the maximum length of the encoded items that a transaction has in one company, in a data format.
func PartBytes(format int) int {
	switch {
	case format >= HostPackingFormat:
		return MaxPartBytes
	case format >= LargeTransactionsFormat:
		return MaxTxBytes
	}
	return MaxData
}

// NeedsFormat6 reports whether a CHANGE or PREPARE has items that clusters with a format before 6 cannot apply.
func (m *Message) NeedsFormat6() bool { return m.ItemsFormat() >= ExpiryFormat }

// ItemsFormat returns the oldest cluster format that supports all items of a CHANGE or PREPARE: ExpiryFormat, SlotMovesFormat,
// UpdateFormat, DropKeysFormat, LargeTransactionsFormat, HostPackingFormat, or 0 if they need none of these. Its result for
// malformed items is unspecified. Leaders call it for every change, so it skims the encoding of AppendItem instead of calling
// ParseItems, which allocates.
func (m *Message) ItemsFormat() (format int) {
	if m.Op != CHANGE && m.Op != PREPARE {
		return 0
	}
	// The encoding of an item is, in this order (items.go):
	//
	//	itemUpdate and one more byte    only in an increment, or with KeepDeadline
	//	the kind byte                   its high bits are the flags itemRoute, itemOf, itemTTL and itemMoved
	//	Route, Of.Client                of fixed length; each is present only with its flag
	//	varints                         those that the flags announce, and then those of kind.fields
	//	byte strings                    those of kind.fields

	r := varintReader{rest: m.Data}
	n := 0
	for ; len(r.rest) > 0 && n <= MaxTxItems; n++ {
		// The first bytes of an item decide which format it needs. UpdateFormat and DropKeysFormat are both 7, and ExpiryFormat
		// and SlotMovesFormat are both 6, so no assignment here lowers the result.
		if len(r.rest) > 2 && r.rest[0] == itemUpdate { // the two-byte prefix of an increment or of KeepDeadline
			format = UpdateFormat
			r.rest = r.rest[2:]
		}
		flags := r.rest[0] & itemFlags
		kind := ItemKind(r.rest[0] &^ itemFlags)
		switch {
		case kind == ExtendKey && flags&itemTTL == 0: // it clears a deadline
			format = UpdateFormat
		case kind == DropKeys:
			format = DropKeysFormat
		case flags&^itemOf != 0 || kind == MoveKeys: // it has a TTL, a version, a deadline or a route, or it moves keys
			format = max(format, ExpiryFormat, SlotMovesFormat)
		}

		// Skip the item. That only requires counting its bytes of fixed length, its varints and its byte strings.
		skip := 1 // the kind byte
		numbers := bits.OnesCount(uint(kind.fields() & (hasAddress | hasSize | hasValue)))
		if flags&itemRoute != 0 {
			skip++ // Route
		}
		if flags&itemOf != 0 {
			skip += len(ClientID{}) // Of.Client
			numbers++               // Of.Seq
		}
		if flags&itemTTL != 0 {
			numbers++
		}
		if flags&itemMoved != 0 {
			numbers += 2 // Version and Deadline
		}
		r.rest = r.rest[min(skip, len(r.rest)):]
		for range numbers {
			r.number()
		}
		byteStrings := bits.OnesCount(uint(kind.fields() & (hasKey | hasLast | hasData)))
		for range byteStrings {
			r.bytes()
		}
	}

	switch { // the limits of the older formats
	case n > MaxTxItems || len(m.Data) > MaxTxBytes:
		return HostPackingFormat
	case n > MaxItems || len(m.Data) > MaxData:
		return LargeTransactionsFormat
	}
	return format
}
