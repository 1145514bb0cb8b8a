//go:build planted

package chunkstore

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(Plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, Plants(), []planted.Bug{{Name: "counts-apart", Test: "TestPowerCutsAtAnyWrite"}})
}
