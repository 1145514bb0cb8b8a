package backoff

import "time"

// Exponential is a sequence of delays that begins with First, and doubles until it reaches Max. First must be positive, and Max
// must be at least First.
type Exponential struct {
	First time.Duration
	Max   time.Duration
}

// Next returns the delay that follows previous. If previous is 0, it returns First, so a caller can start over by resetting its
// delay to 0.
func (e Exponential) Next(previous time.Duration) time.Duration {
	doubled := max(2*previous, e.First)
	return min(doubled, e.Max)
}

// Delay returns the delay after n doublings. Delay(0) is First.
func (e Exponential) Delay(n int) time.Duration {
	if e.First > e.Max>>n { // First<<n could overflow
		return e.Max
	}
	return e.First << n
}
