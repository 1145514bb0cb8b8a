package watch

import (
	"testing"

	"dmalloc/message"
)

// WATCH1: a document changes and changes back while its watcher lags behind. The watcher has the right content, but still has to
// learn the last rev, without which its conditional writes fail.
func TestWatcherLearnsTheRevOfRestoredContent(t *testing.T) {
	b, w := newBoard(), &Watcher{}
	b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a"}})
	drainEvents(b, w)
	b.Got(b.Reads(1, 9)[0], 10, must(t)(Read(7, stored(t, "a", "before"))))
	expect(t, "at first", drainEvents(b, w), "a whole 7")

	b.Begin(1, 30) // the feed has lost the changes, as that of a live namespace does after a transaction
	b.Checked(b.Checks(1, 9)[0], 30, false)
	drainEvents(b, w)
	b.Got(b.Reads(1, 9)[0], 30, must(t)(Read(20, stored(t, "a", "before"))))
	expect(t, "after the change and its reversal", drainEvents(b, w), "a current 20")
	expect(t, "later", drainEvents(b, w), "")
}

// A watcher that names only a hash is told `current` only if no other content can have that hash.
func TestHashAloneMustIdentifyTheDocument(t *testing.T) {
	for want, sigs := range map[string][]string{"a current 7": nil, "a whole 7": {"chosen by a client"}} {
		b, w := newBoard(), &Watcher{}
		s := must(t)(Read(7, stored(t, "a", sigs...)))
		b.Join(w, []Seen{{Company: 1, Key: "k", Name: "a", Hash: s.Hash}})
		drainEvents(b, w)
		b.Got(b.Reads(1, 9)[0], 10, s)
		expect(t, "by hash", drainEvents(b, w), want)
	}
}

// A namespace is recreated while a watcher waits for a revalidation. The count of questions about the old key must not apply to the new one.
func TestWatcherIsToldAfterItsNamespaceIsRecreated(t *testing.T) {
	b, first, w := newBoard(), &Watcher{}, &Watcher{}
	b.Join(first, []Seen{{Company: 1, Key: "old", Name: "a"}})
	drainEvents(b, first)
	b.Got(b.Reads(1, 9)[0], 10, must(t)(Read(7, stored(t, "a", "before"))))
	b.Join(w, []Seen{{Company: 1, Key: "old", Name: "a", Rev: 20}})
	b.Rename(w, func(string) (message.CompanyID, string) { return 1, "new" })
	drainEvents(b, w)
	b.Got(b.Reads(1, 9)[0], 30, Missing(30, 20))
	expect(t, "after the read of the new key", drainEvents(b, w), "a gone 30")
}
