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

// AwaitsCapacity reports whether a company is so new that ReconcileCapacity has not given it a capacity. Clients already find it
// in the directory, and it would refuse their keys as if it were full.
func (s *Service) AwaitsCapacity(r *owner.Replica) bool {
	if r.HasCapacity() {
		return false
	}
	c := s.host.Directory().Company(r.ID)
	return c != nil && c.Capacity > 0
}
