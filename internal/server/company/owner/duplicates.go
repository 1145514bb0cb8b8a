package owner

import (
	"fmt"
	"sync"

	"dmalloc/message"
)

const (
	minDedupBytes = 64 << 10 // smaller requests are not worth checking for duplicates
	maxDuplicates = 16       // how many duplicates may wait for one reply
)

// duplicates deduplicates large requests that are in flight. A client resends a request when the reply is slow, which may mean
// that the leader is overloaded. If the duplicate also went through the log, every owner would do the work twice.
type duplicates struct {
	mu      sync.Mutex
	waiting map[requestID][]func(*message.Message) // by request in flight: the reply functions of its duplicates
}

// requestID identifies a request and its retries.
type requestID struct {
	client message.ClientID
	seq    uint64
}

// join registers the request m, whose caller expects a call of reply.
//
// If m is not a duplicate, join returns a function to use in place of reply. That function also replies to the duplicates that
// arrive later, and must be called exactly once.
//
// If m is a duplicate, join returns nil, and reply is called when the original is answered. If too many duplicates are waiting,
// the oldest gets Busy, because its client has most likely given up on it.
func (c *duplicates) join(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if m.Client == (message.ClientID{}) || m.Seq == 0 { // without an ID, duplicates cannot be recognized
		return reply
	}

	key := requestID{m.Client, m.Seq}
	c.mu.Lock()
	waiting, inFlight := c.waiting[key]
	switch {
	case inFlight && len(waiting) >= maxDuplicates:
		oldest := waiting[0]
		c.waiting[key] = append(waiting[1:], reply)
		c.mu.Unlock()
		text := fmt.Sprintf("%d later retries of this request are pending; wait for their response", len(waiting))
		oldest(m.Answer(message.Busy, text))
		return nil
	case inFlight:
		c.waiting[key] = append(waiting, reply)
		c.mu.Unlock()
		return nil
	case c.waiting == nil:
		c.waiting = map[requestID][]func(*message.Message){}
	}
	c.waiting[key] = nil // marks the request as in flight, without duplicates so far
	c.mu.Unlock()

	return func(a *message.Message) {
		c.mu.Lock()
		waiting := c.waiting[key]
		delete(c.waiting, key)
		c.mu.Unlock()

		all := make([]message.Message, len(waiting)) // copies, because each callback writes a destination into its reply
		for i := range all {
			all[i] = *a
		}
		reply(a)
		for i, r := range waiting {
			r(&all[i])
		}
	}
}
