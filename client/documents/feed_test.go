package documents

import (
	"testing"

	"dmalloc/message"
)

// V20: the next leader of live documents answers a read before it was asked for changes. The answer does not count: watchers would see an older
// document without fell_back.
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
