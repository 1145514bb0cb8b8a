package health

import (
	"slices"
	"strings"
	"testing"

	"dmalloc/message"
)

// upgrading returns a cluster of three nodes in the previous format, of which the given ones run this release.
func upgrading(upgraded ...message.NodeID) View {
	v := healthyView(3)
	v.Directory.Raised = message.PreviousFormat
	for _, id := range upgraded {
		s := v.Statuses[id]
		s.Supports = message.LatestFormat
		v.Statuses[id] = s
	}
	return v
}

func TestUnfinishedUpgradeIsAWarning(t *testing.T) {
	finished := upgrading(0, 1, 2)
	finished.Directory.Raised = message.LatestFormat

	for name, c := range map[string]struct {
		view View
		want string // in the warning; "" if there must be none
	}{
		"not begun":            {upgrading(), ""},
		"begun":                {upgrading(0), "still runs on nodes 1,2"},
		"an old and dead node": {without(upgrading(0), "dead", 2), "still runs on node 1;"},
		"only a dead node":     {without(upgrading(0, 1), "dead", 2), "waits only for node 2"},
		"all upgraded":         {upgrading(0, 1, 2), "about to rise"},
		"finished":             {finished, ""},
	} {
		warnings := Evaluate(c.view).Warnings
		i := slices.IndexFunc(warnings, func(w string) bool { return strings.HasPrefix(w, "the upgrade") })
		if warns := i >= 0; warns != (c.want != "") || warns && !strings.Contains(warnings[i], c.want) {
			t.Errorf("%s: the warnings are %q, want %q", name, warnings, c.want)
		}
	}
}

// A rolling upgrade waits for a healthy cluster before each restart.
func TestUnfinishedUpgradeIsHealthy(t *testing.T) {
	if r := Evaluate(upgrading(0)); r.State != Healthy {
		t.Errorf("the verdict is %q, want healthy", r.Verdict)
	}
}
