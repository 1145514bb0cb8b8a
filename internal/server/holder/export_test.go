package holder

import (
	"os"

	"dmalloc/internal/server/owner"
)

// Abandon makes the allocator stop without settling its session, as in a crash.
func (s *Allocator) Abandon() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stock.End()
	s.ended, s.settled = true, true
}

// File returns the run file of this session.
func (s *Allocator) File() *os.File { return s.file.f }

// EarlierSessions returns the older sessions that still have a run file.
func (s *Allocator) EarlierSessions() []uint64 { return listRunFiles(s.host.Dir(), s.session) }

// Replicas returns the replicas on the allocator's node.
func (s *Allocator) Replicas() []*owner.Replica { return s.host.Replicas() }
