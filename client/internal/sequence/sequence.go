package sequence

import "sync"

// Numbers issues request numbers and knows the lowest that is not finished: companies may forget the
// answers of all below it.
type Numbers struct {
	Pinned    bool // low stays 1: all answers are kept, for another process may ask again
	mu        sync.Mutex
	next      uint64
	low       uint64
	pending   map[uint64]struct{}
	kept      uint64 // one of pending: the request is over, but may be asked again; 0: none
	positions uint64 // calls of Position since the last number was given out
}

// KeepsFor is how many requests later the number of one that may be asked again is given back: a company answers nothing that
// is too far ahead of the oldest.
const KeepsFor = 512

// Reset prepares s for its first request.
func (s *Numbers) Reset() { s.next, s.low, s.pending = 1, 1, map[uint64]struct{}{} }

// Begin returns the number of a new request, and the lowest one that is not finished.
func (s *Numbers) Begin() (seq, low uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seq = s.next
	s.next++
	s.positions = 0
	s.pending[seq] = struct{}{}
	if s.kept != 0 && seq-s.kept > KeepsFor {
		s.finish(s.kept)
	}
	if s.Pinned {
		return seq, 1
	}
	return seq, s.low
}

// Issued counts the numbers given out so far.
func (s *Numbers) Issued() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.next - 1
}

// Position returns a pair that no other call gets: issued, and a count that tells concurrent callers apart. The count restarts with
// each number, so a call that failed before it sent anything does not shift the positions of later requests.
func (s *Numbers) Position() (issued, nth uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.positions++
	return s.next - 1, s.positions
}

// End finishes a request.
func (s *Numbers) End(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finish(seq)
}

// Keep keeps the number of a request that is over, and gives back the one kept before.
func (s *Numbers) Keep(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.kept != 0 && s.kept != seq {
		s.finish(s.kept)
	}
	s.kept = seq
}

// Keeps reports whether a request can still be repeated.
func (s *Numbers) Keeps(seq uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.kept == seq
}

// finish is End with the mutex held.
func (s *Numbers) finish(seq uint64) {
	if s.kept == seq {
		s.kept = 0
	}
	delete(s.pending, seq)
	for s.low < s.next {
		if _, ok := s.pending[s.low]; ok {
			break
		}
		s.low++
	}
}

// Reuse takes back the number of a request that no company has seen, if it is the newest one. A retry under the same key then finds
// the next request under the number that it expects.
func (s *Numbers) Reuse(seq uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.Pinned && seq == s.next-1 {
		s.next--
	}
}
