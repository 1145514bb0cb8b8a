package snapshots

import (
	"sync/atomic"
	"time"

	"dmalloc/internal/server/snapshots/chunkstore"
)

// patrol is the state of the periodic work on the store's files. It has no timers: the node's tick drives it.
type patrol struct {
	search chunkstore.Patrol // for damage (SNAPSHOTS9)

	discarding  atomic.Bool // discardOldStores is running
	discardedAt time.Time   // when it last began; used only by runPatrol
}

// runPatrol starts the work that is due. When the search finds damage, the store triggers a reconciliation, which repairs it.
func (s *Service) runPatrol() {
	st, hasOldStores := s.storeIfOpen()
	if st == nil {
		return
	}
	p := &s.patrol
	p.search.Tick(s.host, st, s.triggerReconcile) // which meets the same error, and reports it

	if hasOldStores && time.Since(p.discardedAt) >= cutTTL/2 && !p.discarding.Swap(true) {
		p.discardedAt = time.Now()
		s.host.Go(func() {
			defer p.discarding.Store(false)
			if err := s.discardOldStores(s.host.Context()); err != nil {
				s.host.Log().Debug("discard damaged snapshot stores", "error", err)
			}
		})
	}
}

// storeIfOpen returns the store, or nil if it is not open yet, and reports whether any has been set aside. It does not block.
func (s *Service) storeIfOpen() (st *chunkstore.Store, hasOldStores bool) {
	if !s.storeMu.TryLock() {
		return nil, false
	}
	defer s.storeMu.Unlock()
	return s.opened, len(s.setAside) > 0
}
