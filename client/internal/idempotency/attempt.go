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
	first message.Attempt // as of began
	began time.Time
}

// NewAttempt describes an attempt under a key that begins now. If it is timed, age is the time since the first one.
func NewAttempt(key message.ClientID, caller string, timed bool, age time.Duration) Attempt {
	hash := uint8(evicted.Timed)
	if !timed {
		hash = evicted.CallerOf(caller)
	}
	a := Attempt{
		first: message.Attempt{Key: evicted.KeyOf(key), ID: evicted.NewID(rand.Uint32(), hash)},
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
	return Attempt{first: message.Attempt{Age: 1}, began: first}
}

// Keyed reports whether the request has an idempotency key.
func (a Attempt) Keyed() bool { return a.first.Key != 0 }

// Ageless reports whether the request has an idempotency key, but its retries do not state their age.
func (a Attempt) Ageless() bool {
	callerHash := uint8(a.first.ID)
	return a.Keyed() && callerHash != evicted.Timed
}

// At returns the Attempt of a message that is first sent at the given time.
func (a Attempt) At(now time.Time) message.Attempt {
	switch {
	case a.first == message.Attempt{}:
		return message.Attempt{ID: 1} // otherwise a node would take it for a keyed request from before format 7
	case a.first.Age == 0:
		return a.first
	}
	return a.first.After(now.Sub(a.began))
}
