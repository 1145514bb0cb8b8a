package service

import "dmalloc/message"

// Missing returns the copies of the cluster's data that this node should store but lacks, according to all services.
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
	Error    string // why the copy cannot be fetched
	Lost     bool   // every node has answered that it has no copy
	failures int
}

// After returns the state after another attempt, which ended with err. lost says that no node has the copy.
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
