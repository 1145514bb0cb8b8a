package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestUnfinishedUpgradeIsAWarning(t *testing.T) {
	v := healthyView(3)
	v.Directory.Raised = message.LatestFormat
	if r := Evaluate(v); len(r.Warnings) != 0 {
		t.Errorf("in the latest format, the warnings are %q, want none", r.Warnings)
	}

	// A rolling upgrade waits for a healthy cluster before each restart, so the state must not change.
	v.Directory.Raised = message.PreviousFormat
	r := Evaluate(v)
	if r.State != Healthy || len(r.Warnings) != 1 || !strings.HasSuffix(r.Warnings[0], "once every node runs the new version") {
		t.Errorf("in the previous format, the state is %s with the warnings %q, want healthy with one about the upgrade", r.State, r.Warnings)
	}

	warnings := strings.Join(Evaluate(without(v, "dead", 2)).Warnings, "\n")
	if want := "without waiting for node 2, run `upgrade`"; !strings.Contains(warnings, want) {
		t.Errorf("with a dead node, the warnings are %q, want one with %q", warnings, want)
	}
}
