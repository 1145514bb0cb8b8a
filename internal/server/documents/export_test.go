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
	KeysPerBatch = keysAtOnce
	MaxQueued    = liveWaits
)

type Company = liveCompany

func (s *Service) Host() service.Host                                { return s.host }
func (s *Service) Company(id message.CompanyID) *Company             { return s.open(id) }
func (s *Service) Companies() []*Company                             { return s.all() }
func (s *Service) Dirty(id message.CompanyID) map[string]message.Row { return s.unwritten(id) }
func (s *Service) SetMemoryLimit(bytes int64)                        { s.limit = bytes }
func (s *Service) CachedBytes() int64                                { return s.bytes.Load() }
func (s *Service) HasFeeds() bool                                    { return s.feeds.open.Load() != nil }
func (c *Company) Replica() *owner.Replica                           { return c.r }

// DropCompanies forgets all live documents without writing them back.
func (s *Service) DropCompanies() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.of)
}

// AddDemand pretends that proposals in flight need this much more space.
func (s *Service) AddDemand(id message.CompanyID, bytes uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.demand[id] += bytes
}

// BeginChange pretends that a change is on its way to the log until end is called.
func (s *Service) BeginChange(id message.CompanyID) (end func()) {
	p := s.begin(id)
	return func() { s.ended(p) }
}

// AgeFeed makes a company's feed look idle.
func (s *Service) AgeFeed(id message.CompanyID) {
	f := s.feeds.of(id)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked = f.asked.Add(-feedRests)
}

// OpenFeed does the first half of a FEED request to r. poll does the rest, and returns nil if the request would wait.
func (s *Service) OpenFeed(r *owner.Replica, cursor uint64) (poll func() *message.Message) {
	q := &feedQuestion{host: s.host, m: message.New(message.FEED), r: r, f: s.feeds.ask(r), cursor: cursor}
	return func() *message.Message {
		a, _ := q.look()
		return a
	}
}

// CachedKeys returns the keys of the documents in memory.
func (c *Company) CachedKeys() []string {
	c.mu.Lock()
	defer c.release()
	return slices.Collect(c.set.Keys())
}

// HasFlushWaiters reports whether a request waits for a write-back.
func (c *Company) HasFlushWaiters() bool {
	c.mu.Lock()
	defer c.release()
	return len(c.drains) > 0
}

// HoldWriteBack prevents write-backs until release is called. It returns nil if the company is not idle.
func (c *Company) HoldWriteBack() (release func()) {
	c.mu.Lock()
	defer c.release()
	if !c.ready() || c.busy > 0 || c.writing {
		return nil
	}
	c.writing = true
	return sync.OnceFunc(func() {
		c.mu.Lock()
		defer c.release()
		c.writing = false
		c.write()
	})
}

// StallWriteBack starts a write-back in a company that is held back, and returns the function that sends its PAGEOUT.
func (c *Company) StallWriteBack(t *testing.T) (send func()) {
	t.Helper()
	c.mu.Lock()
	defer c.release()
	c.writing = false
	c.write()
	if len(c.after) != 1 || c.set.Sent() == 0 {
		t.Fatal("there is nothing to write back")
	}
	send, c.after = c.after[0], nil
	return send
}

// Pause queues all requests until resume is called. They do not time out meanwhile.
func (c *Company) Pause() (resume func()) {
	c.mu.Lock()
	defer c.release()
	c.busy++
	return func() {
		c.mu.Lock()
		defer c.release()
		c.busy--
		for _, q := range c.waiting {
			q.until = time.Now().Add(time.Minute)
		}
		c.wakeAll()
	}
}

// OverfillQueue adds a request to a full queue. It returns the status of the reply and the resulting length.
func (c *Company) OverfillQueue() (status message.Code, length int) {
	c.mu.Lock()
	kept := c.waiting
	c.waiting = make([]*liveRequest, liveWaits)
	c.wait(&liveRequest{m: message.New(message.GET), reply: func(a *message.Message) { status = a.Status }})
	length = len(c.waiting)
	c.waiting = kept
	c.release()
	return status, length
}
