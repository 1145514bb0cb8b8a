package admin

import (
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/message"
)

func TestUnderReplicatedNote(t *testing.T) {
	five := []message.NodeID{0, 1, 2, 3, 4}
	for want, x := range map[string]client.Company{
		"": {ID: 1, Owners: five[:3], Alive: 3},
		"company 2 is under-replicated (2 of 3 owners alive)":     {ID: 2, Owners: five[:3], Alive: 2, Missing: 1},
		"company 3 is under-replicated (2 of 3 owners alive)":     {ID: 3, Owners: five[:3], Alive: 2, Missing: 3}, // it is growing to five
		"the directory is under-replicated (4 of 5 owners alive)": {Owners: five, Alive: 4, Missing: 1},
	} {
		if got := strings.Join(shortageNotes(x), ""); got != want {
			t.Errorf("the note for %+v is %q, want %q", x, got, want)
		}
	}
}
