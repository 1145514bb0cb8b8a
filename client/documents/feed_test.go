package documents

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/client/feed"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpctest"
	"dmalloc/internal/core/documents/watch"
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

// unchangedAt returns the store of a company that reports no change as of a log index.
func unchangedAt(index uint64) *kv.Store {
	return kv.New(rpctest.New(rpctest.Directory(), func(_ context.Context, _ message.NodeID, m *message.Message) (*message.Message, error) {
		a := m.Answer(message.Done, "")
		a.Index = index
		return a, nil
	}))
}

// During a restore, the feed may come from the new generation while the old one still answers reads.
func TestRevalidationBacksOffBehindTheFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for index, want := range map[uint64]time.Duration{99: feed.MinBackoff, 100: 0} {
			cf, w := &changeFeed{store: unchangedAt(index)}, new(DocumentWatch)
			cf.board.Join(&w.watcher, []watch.Seen{{Company: 1, Key: "namespace/d", Name: "n/d"}})
			cf.board.Begin(1, 100)
			cf.board.Next(&w.watcher)
			cf.board.Woken()
			begin := time.Now()
			(&poller{feed: cf, id: 1, ctx: t.Context()}).revalidate([]watch.Check{{Copy: cf.board.Reads(1, 1)[0]}})
			if got := time.Since(begin); got != want {
				t.Errorf("waited %v after a reply as of index %d, expected %v", got, index, want)
			}
		}
	})
}
