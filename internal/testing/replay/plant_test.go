//go:build planted

package replay

import (
	"slices"
	"testing"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company"
	"dmalloc/internal/testing/planted"
)

func init() {
	planted.Init(func(name string) bool { return company.Plant(name) || directory.Plant(name) })
}

// unreachable lists the switches that cannot affect what a release has stored, each with the reason.
var unreachable = map[string]string{
	"company.wholeReports":       "it affects no state, only the reply to a waiting client, and no client waits for an old entry",
	"directory.registerRecovery": refusedByNodes,
	"directory.resources":        refusedByNodes,
	"directory.packedTables":     "only a cluster that was created in format 7 or later has Settings.Packed",
}

// refusedByNodes is the reason for the operations that the story changeNodes sends in vain.
const refusedByNodes = "every release that knows the operation keeps it out of the log while the format is too old"

// REPLAY3. The switches come from the state machines, so a new one fails here until a log meets its old behavior.
func TestPlantedOldRulesFail(t *testing.T) {
	var names []string
	var bugs []planted.Bug
	excused := 0
	for _, rule := range slices.Concat(company.OldRules(), directory.OldRules()) {
		if reason, listed := unreachable[rule.Name]; listed {
			t.Logf("no log can meet %s: %s", rule.Name, reason)
			excused++
			continue
		}
		names = append(names, rule.Name)
		bugs = append(bugs, planted.Bug{Name: rule.Name, Test: "TestReplay", Args: []string{"-test.failfast"}})
	}

	if excused != len(unreachable) {
		t.Errorf("unreachable lists %d switches, but only %d of them exist; remove the others", len(unreachable), excused)
	}
	planted.Fail(t, names, bugs)
}
