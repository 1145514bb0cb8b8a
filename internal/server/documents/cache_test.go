package documents

import (
	"testing"

	"dmalloc/internal/server/company/owner"
	"dmalloc/message"
)

// A full queue refuses further requests at once.
func TestLiveQueueIsBounded(t *testing.T) {
	c := New(nil, Config{}).cacheFor(&owner.Replica{ID: 1})
	var refusals []message.Code
	c.mu.Lock()
	for range maxQueued + 1 {
		c.enqueue(&request{m: message.New(message.GET), reply: func(a *message.Message) { refusals = append(refusals, a.Status) }})
	}
	c.unlock()
	if len(refusals) != 1 || refusals[0] != message.Busy || len(c.queue) != maxQueued {
		t.Errorf("%d requests are queued, and the refusals are %v", len(c.queue), refusals)
	}
}
