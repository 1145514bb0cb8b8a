package owner

import (
	"fmt"
	"sync"

	"dmalloc/message"
)

const (
	minDedupBytes = 64 << 10 // bytes of data from which on it is worth knowing whether a copy waits already
	maxDuplicates = 16       // that wait for one answer
)

// copies are the long messages that have no answer yet. A client that hears nothing for a while sends a copy, which may
// mean that the leader has much to do; a copy that went through the log, too, would have it and everybody else do it twice.
type duplicates struct {
	mu      sync.Mutex
	waiting map[requestID][]func(*message.Message)
}

type requestID struct {
	client message.ClientID
	seq    uint64
}

// join is reply if m is the first of its copies, and otherwise nil: then reply gets the answer that the first one gets.
// What it returns must be called once.
func (c *duplicates) join(m *message.Message, reply func(*message.Message)) func(*message.Message) {
	if len(m.Data) < minDedupBytes || m.Client == (message.ClientID{}) || m.Seq == 0 {
		return reply
	}
	key := requestID{m.Client, m.Seq}
	c.mu.Lock()
	waiting, inFlight := c.waiting[key]
	switch {
	case inFlight && len(waiting) >= maxDuplicates:
		c.mu.Unlock()
		reply(m.Answer(message.Busy, fmt.Sprintf("%d retries of this request are already pending; wait for their response", len(waiting))))
		return nil
	case inFlight:
		c.waiting[key] = append(waiting, reply)
		c.mu.Unlock()
		return nil
	case c.waiting == nil:
		c.waiting = map[requestID][]func(*message.Message){}
	}
	c.waiting[key] = nil
	c.mu.Unlock()
	return func(a *message.Message) {
		c.mu.Lock()
		waiting := c.waiting[key]
		delete(c.waiting, key)
		c.mu.Unlock()
		all := make([]message.Message, len(waiting)) // who gets an answer writes into it where it goes
		for i := range all {
			all[i] = *a
		}
		reply(a)
		for i, r := range waiting {
			r(&all[i])
		}
	}
}
