package repl

import (
	"strings"
	"testing"
)

func TestSnapshotListsTheNamesOfItsTime(t *testing.T) {
	f := newFake()
	transcript(t, f, "table", "m 100 as earlier\nsnap\nname rm earlier\nname _ later\n")
	if got := transcript(t, f, "table", "snap t last\n"); !strings.Contains(got, "earlier") || strings.Contains(got, "later") {
		t.Errorf("the snapshot's listing is\n%s", got)
	}
	if got := transcript(t, f, "table", "t\n"); strings.Contains(got, "earlier") || !strings.Contains(got, "later") {
		t.Errorf("the heap's listing is\n%s", got)
	}
}
