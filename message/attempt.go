package message

import (
	"math"
	"time"
)

// Attempt lets a company or the directory refuse a retry whose stored reply it may have evicted, instead of applying the request
// a second time: section 4.
type Attempt struct {
	// Key is a hash of the idempotency key. All steps of all attempts at a request have the same one. It is 0 without a key.
	Key uint64
	// ID is random for each attempt, except for its low byte, which is a hash of the caller, the user who makes the request. An
	// evicted reply leaves a small record, a tombstone. If there are too many, the caller that has the most loses its oldest
	// first, so that it cannot crowd out the others. The byte is 0 if all retries have an Age.
	ID uint32
	// Age is the number of milliseconds since the request was first sent. It is 0 for the first copy, or if that is unknown.
	Age uint32
}

// After returns the Attempt of a copy that is sent d later. Its Age is not 0.
func (a Attempt) After(d time.Duration) Attempt {
	elapsedMS := max(d.Milliseconds(), 0) + 1 // adding 1 rounds up, and keeps Age from being 0, which means a first copy
	a.Age = uint32(min(int64(a.Age)+elapsedMS, math.MaxUint32))
	return a
}
