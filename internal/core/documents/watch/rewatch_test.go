package watch

import (
	"testing"

	"dmalloc/internal/core/documents/document"
)

// A watcher leaves during a read, whose reply is dropped. The next watcher still gets the document.
func TestWatchAfterAbandonedRead(t *testing.T) {
	var b Board
	seen := []Seen{{Company: 1, Key: "k", Name: "n"}}
	w := &Watcher{}
	b.Join(w, seen)
	b.Begin(1, 5)
	for _, ok := b.Next(w); ok; _, ok = b.Next(w) {
	}
	if n := len(b.Reads(1, 9)); n != 1 {
		t.Fatalf("%d reads", n)
	}
	stored, err := document.Put(nil, document.New("n"))
	if err != nil {
		t.Fatal(err)
	}
	s, err := Read(3, stored)
	if err != nil {
		t.Fatal(err)
	}
	c := b.copies["k"]
	b.Got(c, 6, s)
	c.stale = true // it has changed since, and is read again
	b.queueRead(c)
	if n := len(b.Reads(1, 9)); n != 1 {
		t.Fatalf("%d reads again", n)
	}
	b.Leave(w)
	b.End(1)
	b.Join(w, seen)
	b.Begin(1, 7)
	for _, ok := b.Next(w); ok; _, ok = b.Next(w) {
	}
	if reads, checks := len(b.Reads(1, 9)), len(b.Checks(1, 9)); reads+checks == 0 {
		t.Error("the document is neither read nor checked for the next watcher")
	}
}
