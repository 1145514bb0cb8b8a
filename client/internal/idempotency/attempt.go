package idempotency

import (
	"math/rand/v2"
	"time"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// Attempt is the metadata that every message of one attempt at a request carries. With it, a node can tell that it may have evicted
// the stored reply to a late retry. The zero value has no metadata.
type Attempt struct {
	first message.Attempt // the metadata as it was at the time began
	began time.Time
}

// NewAttempt describes an attempt under a key that begins now. timed means that all retries of the request state their age, and
// age is then the time since the first attempt.
func NewAttempt(key message.ClientID, caller string, timed bool, age time.Duration) Attempt {
	// The low byte of the attempt's ID identifies the caller. All timed requests count as one caller, evicted.Timed.
	callerHash := uint8(evicted.Timed)
	if !timed {
		callerHash = evicted.CallerOf(caller)
	}
	a := Attempt{
		first: message.Attempt{Key: evicted.KeyOf(key), ID: evicted.NewID(rand.Uint32(), callerHash)},
		began: time.Now(),
	}
	if timed && age > 0 {
		a.first = a.first.After(age)
	}
	return a
}

// RetrySince describes an attempt without a key, at a request that was first sent at the time first. It returns the zero value
// unless the attempt is a retry.
func RetrySince(first time.Time, retry bool) Attempt {
	if !retry {
		return Attempt{}
	}
	return Attempt{first: message.Attempt{Age: 1}, began: first} // an Age of 0 would mean a first attempt; At adds the elapsed time
}

// Keyed reports whether the request has an idempotency key.
func (a Attempt) Keyed() bool { return a.first.Key != 0 }

// Ageless reports whether the request has an idempotency key, but its retries do not state their age.
func (a Attempt) Ageless() bool {
	callerHash := uint8(a.first.ID)
	return a.Keyed() && callerHash != evicted.Timed
}

// At returns the metadata for a message that is first sent at the given time.
func (a Attempt) At(now time.Time) message.Attempt {
	switch {
	case a.first == message.Attempt{}:
		// Set some ID, because a node may take a message without any metadata for a keyed request of a client before format 7.
		return message.Attempt{ID: 1}
	case a.first.Age == 0: // a first attempt, or one of unknown age
		return a.first
	}
	return a.first.After(now.Sub(a.began))
}
