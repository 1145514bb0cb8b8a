//go:build planted

package quorum

import (
	"testing"

	"dmalloc/internal/core/registers"
	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(func(name string) bool { return registers.Plant(name) == nil }) }

// Package registers checks epochs, and its own tests find its planted bugs. This test verifies that the Keeper applies that check,
// on which fencing depends.
func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, []string{"no-fence"}, []planted.Bug{{Name: "no-fence", Test: "TestMove"}})
}
