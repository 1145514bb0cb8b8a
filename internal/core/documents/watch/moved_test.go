package watch

import (
	"testing"

	"dmalloc/message"
)

// A move is no removal, and a document that is created after its slot has moved is found in the new company.
func TestMoved(t *testing.T) {
	const table = "12345678"
	b, w := newBoard(), &Watcher{}
	b.Join(w, []Seen{{Company: 1, Key: table + "\x01a", Name: "a"}, {Company: 1, Key: table + "\x01b", Name: "b"}})
	drainEvents(b, w)
	reads := b.Reads(1, 9)
	b.Got(reads[0], 12, must(t)(Read(7, stored(t, "a", "x"))))
	b.Got(reads[1], 12, Missing(12, 7))
	expect(t, "at first", drainEvents(b, w), "a whole 7, b gone 12")

	b.Heard(1, []message.FeedRow{{Key: []byte(table + "\x00\x01"), Index: 13, Version: 13}, {Key: []byte(table + "\x01a"), Index: 13, Before: 7, Cause: message.CauseMoved}}, 13)
	for _, k := range b.Checks(1, 9) {
		b.Checked(k, 13, false)
	}
	expect(t, "after the move", drainEvents(b, w), "")
	for _, c := range b.Reads(1, 9) {
		b.Moved(c, 2)
	}
	late := &Watcher{}
	b.Join(late, []Seen{{Company: 1, Key: table + "\x01a", Name: "a"}})
	if b.Watched(1) != 0 || b.Watched(2) != 3 {
		t.Fatalf("%d watches in the old company, and %d in the new one", b.Watched(1), b.Watched(2))
	}
	b.Begin(2, 5)
	for _, k := range b.Checks(2, 9) {
		b.Checked(k, 5, k.Rev == 7)
	}
	expect(t, "in the new company", drainEvents(b, w), "")
	b.Got(b.Reads(2, 9)[0], 5, must(t)(Read(20, stored(t, "b", "y"))))
	expect(t, "after its creation", drainEvents(b, w), "b whole 20")
}
