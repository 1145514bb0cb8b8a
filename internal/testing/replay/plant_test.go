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

// REPLAY3. The switches come from the state machines, so a new one fails here until a log meets its old behavior.
func TestPlantedOldRulesFail(t *testing.T) {
	var names []string
	var bugs []planted.Bug
	for _, rule := range slices.Concat(company.OldRules(), directory.OldRules()) {
		names = append(names, rule.Name)
		bugs = append(bugs, planted.Bug{Name: rule.Name, Test: "TestReplay", Args: []string{"-test.failfast"}})
	}
	planted.Fail(t, names, bugs)
}
