package rpc

import (
	"math/rand/v2"
	"time"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// A company keeps its replies only for a while. If a retry comes after its reply was evicted, the company must refuse it, and not
// apply the request again. It recognizes such a retry by the metadata in a message.Attempt (section 4 of package message):
//
//   - Age is the time since the request was first sent. A request is timed if all its retries state their age.
//   - Key is a hash of the idempotency key, and ID identifies the attempt. An evicted reply leaves a tombstone with both, which
//     refuses other attempts with that key.
//
// The low byte of the ID is a hash of the user who made the request. A company with too many tombstones drops those of the user
// who has the most, so that a busy user cannot displace those of others. Timed requests have the value evicted.Timed there
// instead: their age already protects them, so their tombstones are dropped first.

// Repetition is the metadata that every message of one call for a request carries, which is the first or a retry. The zero value
// is for a request that has neither a key nor an earlier attempt.
type Repetition struct {
	initial message.Attempt // the metadata at the time began; At adds the time that has passed since
	began   time.Time
}

// NewRepetition describes an attempt under a key that begins now, on behalf of user. If the request is timed, age is the time since
// its first attempt.
func NewRepetition(key message.ClientID, user string, timed bool, age time.Duration) Repetition {
	userHash := uint8(evicted.Timed)
	if !timed {
		userHash = evicted.CallerOf(user)
	}
	a := Repetition{
		initial: message.Attempt{Key: evicted.KeyOf(key), ID: evicted.NewID(rand.Uint32(), userHash)},
		began:   time.Now(),
	}
	if timed && age > 0 {
		a.initial = a.initial.After(age) // sets Age
	}
	return a
}

// RetrySince describes an attempt at a request that has no key, and was first sent at firstSent. It returns the zero value unless
// the attempt is a retry.
func RetrySince(firstSent time.Time, retry bool) Repetition {
	if !retry {
		return Repetition{}
	}
	// An Age of 0 would mean a first attempt, so start with the smallest other value. At adds the time since firstSent.
	return Repetition{initial: message.Attempt{Age: 1}, began: firstSent}
}

// Keyed reports whether the request has an idempotency key.
func (a Repetition) Keyed() bool { return a.initial.Key != 0 }

// Ageless reports whether the request has an idempotency key but is not timed, so that its retries do not state their age.
func (a Repetition) Ageless() bool {
	userHash := uint8(a.initial.ID)
	return a.Keyed() && userHash != evicted.Timed
}

// At returns the metadata for a message that is first sent at the given time.
func (a Repetition) At(now time.Time) message.Attempt {
	switch {
	case a.initial == message.Attempt{}:
		// There is nothing to state, but the result must not be empty. A node of the previous release may treat a request
		// without any metadata as keyed. Any ID prevents that.
		return message.Attempt{ID: 1}
	case a.initial.Age == 0: // a first attempt, or one of unknown age
		return a.initial
	}
	return a.initial.After(now.Sub(a.began))
}
