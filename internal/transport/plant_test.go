//go:build planted

package transport

import (
	"testing"

	"dmalloc/internal/testing/planted"
)

func init() { planted.Init(Plant) }

func TestPlantedBugsFail(t *testing.T) {
	planted.Fail(t, Plants(), []planted.Bug{
		{Name: "mixed-answers", Test: "TestPipelining"},
		{Name: "any-answerer", Test: "TestPendingRejectsReplyFromOtherNode"},
		{Name: "frame-twice", Test: "TestPipelining"},
		{Name: "torn-frame", Test: "TestFrameRefusals"},
		{Name: "relay-loop", Test: "TestRoutingLoopIsDetected"},
		{Name: "any-name", Test: "TestTLSRefusals"}, // by who listens
		{Name: "any-name", Test: "TestTLSImpostor"}, // by who dials
		{Name: "any-incarnation", Test: "TestOtherIncarnationIsDropped"},
	})
}
