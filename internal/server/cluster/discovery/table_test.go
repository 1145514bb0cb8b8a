package discovery

import (
	"testing"

	"dmalloc/message"
)

func TestLatestStartWins(t *testing.T) {
	known := table{}
	for _, step := range []struct {
		node    message.Node
		seen    bool
		changed bool
		want    string
	}{
		{message.Node{}, false, false, ""}, // it has never started
		{message.Node{Address: "a", Boot: 2}, false, true, "a"},
		{message.Node{Address: "old", Boot: 1}, true, false, "a"},
		{message.Node{Address: "hearsay", Boot: 2}, false, false, "a"},
		{message.Node{Address: "reached", Boot: 2}, true, true, "reached"},
		{message.Node{Address: "moved", Boot: 3}, false, true, "moved"},
		{message.Node{Address: "wiped", Boot: 1, Incarnation: 1}, false, true, "wiped"},
		{message.Node{Address: "before", Boot: 9}, true, false, "wiped"},
		{message.Node{Address: "before", Boot: 9, Gone: true}, false, true, "wiped"},
		{message.Node{ID: message.MaxNodes, Address: "invalid"}, false, false, "wiped"},
	} {
		if changed := known.merge([]message.Node{step.node}, step.seen); changed != step.changed || known[0].Address != step.want {
			t.Fatalf("after %+v: changed %v, table %+v", step.node, changed, known)
		}
	}
	if known.merge([]message.Node{{Address: "again", Boot: 5, Incarnation: 1}}, true); !known[0].Gone {
		t.Error("a removed node came back")
	}
}
