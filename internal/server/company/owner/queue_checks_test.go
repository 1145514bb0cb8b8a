package owner

import (
	"sync/atomic"
	"testing"

	"dmalloc/message"
)

// A request without data can still take megabytes, in its name checks.
func TestNameChecksCountTowardTheQueue(t *testing.T) {
	var nodeBytes atomic.Int64
	q := newQueue(&nodeBytes)
	m := &message.Message{Op: message.CHANGE, NameChecks: make([]message.NameCheck, message.MaxNameChecks)}
	accepted := 0
	for q.put(request{m: m}) {
		accepted++
	}

	if want := maxQueuedBytes / (message.MaxNameChecks * message.NameCheckSize); accepted != want {
		t.Errorf("the queue accepted %d requests, want %d", accepted, want)
	}
	if n, bytes := q.nextBatch(); n != 1 || int64(bytes*accepted) != nodeBytes.Load() {
		t.Errorf("a batch has %d requests and %d of %d bytes, want one request with its share", n, bytes, nodeBytes.Load())
	}
}
