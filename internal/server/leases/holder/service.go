package holder

import (
	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Service returns the service for leased pages: the handlers of lease operations, and the write-back loop. The node passes
// reads and writes to ServeRead and ServeWrite.
func (h *Holder) Service() service.Service {
	return service.Service{
		Name:     "holder",
		Run:      h.run,
		Counters: h.counters,
		Gauges:   h.gauges,
		Handlers: map[message.Op]service.Handler{
			message.LEASE:   h.handleLease,
			message.RELEASE: h.handleRelease,
			message.REVOKE:  h.handleRevoke,
			message.SYNC:    h.handleSync,
		},
	}
}

// LEASE and RELEASE each have two forms: from a client to the holder, and from the holder to the leader. Only the second carries
// a token or, in m.Value, the holder's session. Host.Submit serves that form, as the leader.

func (h *Holder) handleLease(m *message.Message, reply func(*message.Message)) {
	if m.Value == 0 { // no session, so it comes from a client
		h.acquire(m, reply)
		return
	}
	h.host.Submit(m, reply)
}

func (h *Holder) handleRelease(m *message.Message, reply func(*message.Message)) {
	if m.Token == 0 && m.Value == 0 { // neither a token nor a session, so it comes from a client
		h.release(m, reply)
		return
	}
	h.host.Submit(m, reply)
}

// counters returns the cache's counters.
func (h *Holder) counters() []message.Counter {
	s := h.cache.Stats()
	return []message.Counter{
		{Name: "cache_hits", Value: s.Hits},
		{Name: "cache_misses", Value: s.Misses},
		{Name: "cache_evictions", Value: s.Evictions},
		{Name: "cache_lost_bytes", Value: s.Lost},
	}
}

// gauges returns the cache's current size and number of leases.
func (h *Holder) gauges() []message.Counter {
	s := h.cache.Stats()
	return []message.Counter{
		{Name: "cache_bytes", Value: s.Bytes},
		{Name: "cache_budget_bytes", Value: s.Budget},
		{Name: "cache_pages", Value: s.Pages},
		{Name: "cache_dirty_bytes", Value: s.Dirty},
		{Name: "leases_held", Value: s.Leases},
	}
}

// Status returns the state of the cache, for STATUS.
func (h *Holder) Status() message.CacheStatus {
	s := h.cache.Stats()
	return message.CacheStatus{
		Bytes:  s.Bytes,
		Budget: s.Budget,
		Pages:  s.Pages,
		Dirty:  s.Dirty,
		Leases: s.Leases,
		Lost:   s.Lost,
	}
}

// CachedBytes returns the size of the cached pages in bytes.
func (h *Holder) CachedBytes() uint64 { return h.cache.Stats().Bytes }

// SetBudget limits the size of the cache. Dirty pages that must be evicted are written back in the background.
func (h *Holder) SetBudget(bytes uint64) { h.flushInBackground(h.cache.SetBudget(bytes)) }

// FlushAll begins to write back all dirty pages.
func (h *Holder) FlushAll() { h.flushInBackground(h.cache.FlushAll()) }

func (h *Holder) flushInBackground(pieces []cache.DirtyRange) {
	if len(pieces) == 0 {
		return
	}
	h.host.Go(func() {
		ctx, cancel := wait.Within(h.host.Context(), flushTimeout)
		defer cancel()
		h.flush(ctx, pieces)
	})
}

// DropStale drops the leases of companies that have started a new generation, after a recovery or restore. The new
// generation may not know those leases, so it could not revoke them. The node must call DropStale before it tells anyone
// that it has seen d.
func (h *Holder) DropStale(d *message.Directory) {
	for i := range d.Companies {
		c := &d.Companies[i]
		known := &h.generation[c.ID]
		// The loop repeats only if a concurrent call has changed known. FirstIndex is above every token of earlier generations,
		// so DropGeneration ends all their leases.
		for old := known.Load(); old < c.Generation; old = known.Load() {
			h.recordLost(h.cache.DropGeneration(c.ID, owner.FirstIndex(c.Generation)))
			known.CompareAndSwap(old, c.Generation)
			h.broadcast()
		}
	}
}
