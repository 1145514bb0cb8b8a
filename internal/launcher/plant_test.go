//go:build planted

package launcher

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(Plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, Plants(), []planted.Bug{{Name: "blind-monkey", Test: "TestMonkeyTakesNoMajority"}})
}
