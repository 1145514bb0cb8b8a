package watch

import "testing"

// WATCH7: the broker reports the pager's answer before the feed reports the version that the pager has stored.
func TestCachedCopyIsNotConfirmedBeforeTheFeedCatchesUp(t *testing.T) {
	b, w := newBoard(), &Watcher{}
	b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a"}})
	b.AwaitPager("k")
	drainEvents(b, w)
	b.Got(b.Reads(1, 9)[0], 10, must(t)(Read(7, stored(t, "a", "cached"))))
	if e, _ := b.Next(w); e.Kind != Whole || e.Fresh || !e.Cached {
		t.Fatalf("the first event is %+v", e)
	}
	b.PagerAnswered("k", true)
	expect(t, "before the revalidation", drainEvents(b, w), "")
	b.Checked(b.Checks(1, 9)[0], 12, false)
	expect(t, "before the read", drainEvents(b, w), "")
	b.Got(b.Reads(1, 9)[0], 12, must(t)(Read(12, stored(t, "a", "supplied"))))
	if e, _ := b.Next(w); e.Kind != Changes || !e.Fresh || e.Cached {
		t.Fatalf("the second event is %+v", e)
	}
}

// A browser must not discard its offline copy because the cluster's cache is empty.
func TestUncachedDocumentIsNotGoneForAWatcherWithACopy(t *testing.T) {
	b, with, without := newBoard(), &Watcher{}, &Watcher{}
	b.Join(without, []Seen{{Company: 1, Key: "k", Name: "a"}})
	b.Join(with, []Seen{{Company: 1, Key: "k", Name: "a", Hash: "1"}})
	b.AwaitPager("k")
	drainEvents(b, without)
	b.Got(b.Reads(1, 9)[0], 10, Missing(10, 0))
	expect(t, "while the pager is asked", drainEvents(b, without), "")
	b.PagerAnswered("k", false)
	if e, _ := b.Next(without); e.Kind != Gone || e.Fresh {
		t.Fatalf("the watcher without a copy got %+v", e)
	}
	expect(t, "with a copy", drainEvents(b, with), "")
}
