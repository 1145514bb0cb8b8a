package service

import "dmalloc/message"

// Missing returns the missing copies of all services.
func (s *Set) Missing() (out []message.MissingCopies) {
	for i := range s.all {
		if f := s.all[i].Missing; f != nil {
			out = append(out, f()...)
		}
	}
	return out
}

// maxQuietFailures is how often a fetch may fail before it is reported as failing, after which nobody waits for it.
const maxQuietFailures = 2

// Fetch tracks the attempts to fetch a missing copy. A service reports Error and Lost in its [message.MissingCopies]. Error stays
// empty during the first few failures, unless the copy is lost.
type Fetch struct {
	Error    string
	Lost     bool
	failures int
}

// After returns the state after another attempt.
func (f Fetch) After(err error, lost bool) Fetch {
	if err == nil {
		return Fetch{}
	}

	f.failures++
	f.Lost = lost
	if lost || f.failures > maxQuietFailures {
		f.Error = err.Error()
	}
	return f
}
