//go:build planted

package company

import (
	"slices"
	"testing"
)

func TestPlantForcesOneRuleInAllFormats(t *testing.T) {
	type switches struct{ early, late bool }
	byFormat := []switches{{}, {early: true}, {early: true, late: true}}
	if got, want := ListRules("m", byFormat), []OldRule{{"m.early", 1}, {"m.late", 2}}; !slices.Equal(got, want) {
		t.Errorf("ListRules = %v, want %v", got, want)
	}

	if ForceRule("m", byFormat, "other.late") {
		t.Error("ForceRule accepted the rule of another state machine")
	}
	known := ForceRule("m", byFormat, "m.late")
	want := []switches{{late: true}, {early: true, late: true}, {early: true, late: true}}
	if !known || !slices.Equal(byFormat, want) {
		t.Errorf("ForceRule = %v and left %v, want true and %v", known, byFormat, want)
	}
}
