package terminal

import (
	"strings"
	"testing"
)

func TestMarkChanges(t *testing.T) {
	before := "node  state\n0     alive\n1     alive\n2     alive\n"
	now := "node  state\n0     alive\n2     not dead\n3     alive\n"
	want := "node  state\n0     alive\n2     <not> <dead>\n<3>     alive"
	got := strings.NewReplacer(changed, "<", unchanged, ">").Replace(strings.Join(MarkChanges(before, now, true), "\n"))
	if got != want {
		t.Errorf("marked:\n%s\nwant:\n%s", got, want)
	}
}
