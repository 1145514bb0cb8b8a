package placement

import (
	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// ReconcileCapacity proposes the capacity that the directory specifies for a company that this node leads. Existing allocations
// are kept, so a reduction may have to wait.
func (s *Service) ReconcileCapacity(r *owner.Replica) {
	c := s.host.Directory().Company(r.ID)
	if r.ID == 0 || c == nil || !r.NeedsResize(s.cfg.Resources.Capacity(c)) {
		return
	}

	m := message.New(message.CAPACITY)
	m.Company = r.ID
	m.Value = s.cfg.Resources.Capacity(c)
	s.cfg.Propose(r, m, func(*message.Message) {}) // a failure is retried at the next tick
}

// AwaitsCapacity reports whether a replica that has just started must not serve until ReconcileCapacity has run. There are two
// reasons. A new company has no capacity yet, and would refuse keys as if it were full. And the capacity with which a company was
// created or last stopped may be more than its owners' machines can hold now.
func (s *Service) AwaitsCapacity(r *owner.Replica) bool {
	if r.Sized() {
		return false
	}
	c := s.host.Directory().Company(r.ID)
	return c != nil && c.Capacity > 0 && r.AwaitsSize(c.Capacity)
}
