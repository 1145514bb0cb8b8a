package node

import (
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

// The leader reserves space for the live documents that it has acknowledged and not written back. The reservation needs no
// replicated state, because those documents do not outlive the leader either. Two checks keep it (LIVENODE3):
//
//   - A change is answered from memory only if the company has room for all unwritten documents and for all requests on their way
//     to the log. Otherwise the change goes through the log, which stores or refuses it.
//   - A request that takes space waits for the write-back, unless there is room for both.

// propose sends a request to the log of its company.
func (s *lives) propose(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	var space uint64
	if s.used.Load() || s.tables() != nil {
		space = company.SpaceFor(m)
	}
	if space == 0 {
		s.n.lessor.do(r, m, reply)
		return
	}
	s.mu.Lock()
	s.demand[r.ID] += space
	c := s.of[r.ID]
	s.mu.Unlock()
	send := func() {
		s.n.lessor.do(r, m, func(a *message.Message) {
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
	defer c.release()
	if c.hasRoom(c.set.Space()) {
		c.later(send)
	} else {
		c.drain(send)
	}
}

// hasRoom reports whether the write-back can count on so many bytes.
func (c *liveCompany) hasRoom(space uint64) bool {
	if space == 0 {
		return true
	}
	c.s.mu.Lock()
	demand := c.s.demand[c.r.ID] // before the room: a request that ends in between must count in one of them
	c.s.mu.Unlock()
	var room uint64
	format := c.s.n.directory.Load().Format()
	source{c.r}.view(func(x *company.Company) { room = x.StatusIn(format).Room })
	return space+demand <= room
}
