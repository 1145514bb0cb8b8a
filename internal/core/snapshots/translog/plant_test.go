//go:build planted

package translog

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(Plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, Plants(), []planted.Bug{
		{Name: "stray-leaf", Test: "TestLeafOfAnotherHistory"},
		{Name: "blind-witness", Test: "TestWitness"},
		{Name: "short-edge", Test: "TestEdge"},
	})
}
