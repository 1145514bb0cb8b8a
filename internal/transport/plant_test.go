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
		{Name: "any-name", Test: "TestTLSRefusals"}, // the listener's check
		{Name: "any-name", Test: "TestTLSImpostor"}, // the dialer's check
		{Name: "any-incarnation", Test: "TestOtherIncarnationIsDropped"},
		{Name: "relay-unsent", Test: "TestRelayReportsDeliveredRequestAsSent"},
	})
}
