package documents

import (
	"testing"

	"dmalloc/message"
)

// A new leader of live documents may answer a read before its feed has been polled. That reply must be ignored, or watchers
// would see an older document without a fell_back event.
func TestReadFromAnotherTermIsIgnored(t *testing.T) {
	f := &poller{id: 1 | liveFeedFlag}
	f.term.Store(5)
	for term, fits := range map[uint64]bool{4: false, 5: true, 6: false} {
		if got := f.matchesFeed(&message.Message{Term: term, Token: 1}); got != fits {
			t.Errorf("an answer of term %d, after changes of term 5: %v", term, got)
		}
	}
	if f.matchesFeed(&message.Message{Term: 5}) {
		t.Error("an answer from the log counts for what is live")
	}
	if f = (&poller{id: 1}); !f.matchesFeed(&message.Message{Term: 7}) {
		t.Error("an answer from the log does not count for what is there")
	}
}
