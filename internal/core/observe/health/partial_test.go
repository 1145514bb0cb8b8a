package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// HEALTH6
func TestPartialView(t *testing.T) {
	for name, c := range map[string]struct {
		view View
		want string
	}{
		"healthy":                 {healthyView(5), ""},
		"one node is silent":      {without(healthyView(5), "alive", 4), ""},
		"the others are dead":     {without(healthyView(5), "dead", 1, 2, 3, 4), ""},
		"one dead and one silent": {without(without(healthyView(3), "dead", 1), "alive", 2), ""},
		"the others are silent": {without(healthyView(5), "alive", 1, 2, 3, 4),
			"only the view of node 0: 4 nodes that cannot be reached from here may still be serving 6 companies"},
		"no launcher": {without(healthyView(3), "", 0, 1),
			"only the view of node 2: 2 nodes that cannot be reached from here may still be serving 4 companies"},
	} {
		if got := Evaluate(c.view).Partial; got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// In the chain 0 - 1 - 2 - 3 - 4, node 0 has no path to the others while node 1 is dead, although it answers the caller.
func TestDeadRelayCutsNodesOff(t *testing.T) {
	v := healthyView(5)
	v.Directory.Settings.Topology = []message.Edge{{A: 0, B: 1}, {A: 1, B: 2}, {A: 2, B: 3}, {A: 3, B: 4}}
	if r := Evaluate(v); r.State != Healthy {
		t.Fatal(r.Verdict)
	}
	r := Evaluate(without(v, "dead", 1))
	if r.Companies[0].State != Unavailable || !slices.Contains(r.Warnings, "node 0 and nodes 2,3,4 are partitioned from each other") {
		t.Errorf("the directory is %s, with the warnings %q", r.Companies[0].State, r.Warnings)
	}
}

// The hub of a star is the node to revive, even for the companies that it does not own.
func TestDeadRelayIsNamed(t *testing.T) {
	star := func(state string, down ...int) Report {
		v := healthyView(5)
		v.Directory.Settings.Topology = []message.Edge{{A: 0, B: 4}, {A: 1, B: 4}, {A: 2, B: 4}, {A: 3, B: 4}}
		return Evaluate(without(v, state, down...))
	}
	for state, advice := range map[string]string{"dead": "; revive 4", "paused": "; resume 4"} {
		r := star(state, 4)
		if fmt.Sprint(r.Revive) != "[[4]]" || !strings.HasSuffix(r.Verdict, advice) {
			t.Errorf("%s: %v, %s", state, r.Revive, r.Verdict)
		}
		for _, c := range r.Companies {
			if fmt.Sprint(c.Revive) != "[[4]]" || !strings.HasSuffix(c.Why, advice) {
				t.Errorf("%s: company %s: %v, %s", state, c.ID, c.Revive, c.Why)
			}
		}
	}
	if c := star("dead", 0, 1, 2, 4).Companies[0]; fmt.Sprint(c.Revive) != "[[0 4] [1 4] [2 4]]" {
		t.Errorf("the directory, with the owners %v: %v", c.Owners, c.Revive)
	}
}
