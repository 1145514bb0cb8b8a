package dispatch

import (
	"strings"
	"testing"

	"dmalloc/client/jobs"
	"dmalloc/message"
)

// A module arrives after its pieces have become due (DISPATCH3).
func TestSparedLeftoverStartsAgain(t *testing.T) {
	module := message.Job{Name: "late", Size: 1, SHA256: strings.Repeat("0", 64)}
	pieces := jobs.Pieces(module)
	var l leftovers
	awaitDue := func() {
		for search := range quietSearches + 1 {
			if due, want := l.observe(pieces), search == quietSearches; due != want {
				t.Fatalf("after search %d, due = %t, want %t", search, due, want)
			}
		}
	}
	removes := func() (removed bool) {
		_ = l.remove(pieces[0], func() error { removed = true; return nil })
		return removed
	}

	awaitDue()
	l.spare(module)
	if removes() {
		t.Error("a spared piece was removed, want it kept")
	}
	awaitDue()
	if !removes() {
		t.Error("the piece was kept although its module was never listed, want it removed")
	}
}
