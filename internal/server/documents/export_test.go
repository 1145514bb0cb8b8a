package documents

import (
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	KeysPerBatch = keysPerBatch
	MaxQueued    = maxQueued
)

type Company = cache

func (s *Service) Host() service.Host                                { return s.host }
func (s *Service) Company(id message.CompanyID) *Company             { return s.cacheOf(id) }
func (s *Service) Companies() []*Company                             { return s.allCaches() }
func (s *Service) Dirty(id message.CompanyID) map[string]message.Row { return s.dirtyRows(id) }
func (s *Service) SetMemoryLimit(bytes int64)                        { s.memoryLimit = bytes }
func (s *Service) CachedBytes() int64                                { return s.cachedBytes.Load() }
func (s *Service) HasFeeds() bool                                    { return s.feeds.byCompany.Load() != nil }
func (c *Company) Replica() *owner.Replica                           { return c.r }

// DropCompanies forgets all live documents without writing them back.
func (s *Service) DropCompanies() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.caches)
}

// AddDemand pretends that proposals in flight need this much more space.
func (s *Service) AddDemand(id message.CompanyID, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand[id] += bytes
}

// BeginChange pretends that a change is on its way to the log until end is called.
func (s *Service) BeginChange(id message.CompanyID) (end func()) {
	p := s.beginChange(id)
	return func() { s.endChange(p) }
}

// AgeFeed makes a company's feed look idle.
func (s *Service) AgeFeed(id message.CompanyID) {
	f := s.feeds.get(id)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.lastPolled = f.lastPolled.Add(-feedIdleTimeout)
}

// OpenFeed does the first half of a FEED request to r. poll does the rest, and returns nil if the request would wait.
func (s *Service) OpenFeed(r *owner.Replica, cursor uint64) (poll func() *message.Message) {
	q := &longPoll{host: s.host, m: message.New(message.FEED), r: r, f: s.feeds.subscribe(r), cursor: cursor}
	return func() *message.Message {
		a, _ := q.try()
		return a
	}
}

// CachedKeys returns the keys of the documents in memory.
func (c *Company) CachedKeys() []string {
	c.mu.Lock()
	defer c.unlock()
	return slices.Collect(c.set.Keys())
}

// HasFlushWaiters reports whether a request waits for a write-back.
func (c *Company) HasFlushWaiters() bool {
	c.mu.Lock()
	defer c.unlock()
	return len(c.flushWaiters) > 0
}

// HoldWriteBack prevents write-backs until release is called. It returns nil if the company is not idle.
func (c *Company) HoldWriteBack() (release func()) {
	c.mu.Lock()
	defer c.unlock()
	if !c.ready() || c.bypassing > 0 || c.writing {
		return nil
	}
	c.writing = true
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.unlock()
		c.writing = false
		c.startWriteBack()
	})
}

// StallWriteBack starts a write-back in a company that is held back, and returns the function that sends its PAGEOUT.
func (c *Company) StallWriteBack(t *testing.T) (send func()) {
	t.Helper()
	c.mu.Lock()
	defer c.unlock()
	c.writing = false
	c.startWriteBack()
	if len(c.deferred) != 1 || c.set.Sent() == 0 {
		t.Fatal("there is nothing to write back")
	}
	send, c.deferred = c.deferred[0], nil
	return send
}

// Pause queues all requests until resume is called. They do not time out meanwhile.
func (c *Company) Pause() (resume func()) {
	c.mu.Lock()
	defer c.unlock()
	c.bypassing++
	return func() {
		c.mu.Lock()
		defer c.unlock()
		c.bypassing--
		for _, q := range c.queue {
			q.deadline = time.Now().Add(time.Minute)
		}
		c.retryQueued()
	}
}

// OverfillQueue adds a request to a full queue. It returns the status of the reply and the resulting length.
func (c *Company) OverfillQueue() (status message.Code, length int) {
	c.mu.Lock()
	kept := c.queue
	c.queue = make([]*request, maxQueued)
	c.enqueue(&request{m: message.New(message.GET), reply: func(a *message.Message) { status = a.Status }})
	length = len(c.queue)
	c.queue = kept
	c.unlock()
	return status, length
}
