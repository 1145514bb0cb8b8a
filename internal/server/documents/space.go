package documents

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// The leader reserves space for the live documents that it has acknowledged and not written back. The reservation needs no
// replicated state, because those documents do not outlive the leader either. Two checks keep it (DOCUMENTS3):
//
//   - A change is answered from memory only if the company has space for all dirty documents and for all requests on their way
//     to the log. Otherwise the change goes through the log, which stores or refuses it.
//   - A request that takes space waits for the write-back, unless there is enough for both.

// Propose sends a request to the log of r's company. If the request could take space that is reserved for dirty
// documents, it waits for their write-back first (DOCUMENTS3).
func (s *Service) Propose(r *owner.Replica, m *message.Message, reply service.Reply) {
	// space stays 0 if the node has no live documents to protect, or if m allocates nothing.
	var space uint64
	if s.used.Load() || s.liveIDs() != nil {
		space = company.SpaceFor(m)
	}
	if space == 0 {
		s.cfg.Lessor.Do(r, m, reply)
		return
	}

	// Count the request's space in demand until it has its reply. hasSpace reads that.
	s.mu.Lock()
	s.demand[r.ID] += space
	c := s.caches[r.ID]
	s.mu.Unlock()
	send := func() {
		s.cfg.Lessor.Do(r, m, func(a *message.Message) {
			s.mu.Lock()
			s.demand[r.ID] -= space
			s.mu.Unlock()
			reply(a)
		})
	}

	if c == nil {
		send()
		return
	}
	c.mu.Lock()
	defer c.unlock()
	if c.hasSpace(c.set.Space()) { // set.Space is what the dirty documents need
		c.afterUnlock(send)
	} else {
		c.afterFlush(send)
	}
}

// hasSpace reports whether the company has space bytes left for the write-back, even if all proposals in flight take what they
// may need.
func (c *cache) hasSpace(space uint64) bool {
	if space == 0 {
		return true
	}
	c.s.mu.Lock()
	demand := c.s.demand[c.r.ID] // read before the free space, so that a request that finishes in between counts in one of them
	c.s.mu.Unlock()
	var free uint64
	err := service.View(c.r, func(x *company.Company) { free = x.Status().LargestFree })
	return err == nil && space+demand <= free
}
