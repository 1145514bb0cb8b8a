//go:build planted

package client

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(Plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, []string{"drop-successor"}, []planted.Bug{{Name: "drop-successor", Test: "TestRefSuccessor"}})
}
