//go:build planted

package tables

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, []string{"drop-successor"}, []planted.Bug{{Name: "drop-successor", Test: "TestRefSuccessor"}})
}
