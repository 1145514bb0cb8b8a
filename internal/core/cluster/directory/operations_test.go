package directory

import (
	"strings"
	"testing"

	"dmalloc/message"
)

// A node routes by message.Spec, so the directory must apply exactly the operations that Spec sends here, and those
// that every company logs for itself.
func TestEveryOperationIsApplied(t *testing.T) {
	for op := message.NONE; op.Valid(); op++ {
		d, m := sample(), message.New(op)
		d.Raised = message.LatestFormat
		m.Client, m.Seq = message.ClientID{1}, 1 // RECORD needs both
		r := New(d).Apply(1, &message.Batch{Messages: []*message.Message{m}}).Results[0]
		known := !strings.HasPrefix(r.Text, "the directory does not know ")
		if want := op.Spec().Target == message.ToDirectory || op == message.TERM || op == message.COMPARE; known != want {
			t.Errorf("%s: logged by the directory: %v, but has a case in change: %v", op, want, known)
		}
	}
}

// An operation that needs a format above message.LatestFormat could never be used.
func TestEveryOperationHasAKnownFormat(t *testing.T) {
	for op := message.NONE; op.Valid(); op++ {
		if f := op.Spec().Format; f > message.LatestFormat {
			t.Errorf("%s needs format %d, but message.LatestFormat is %d", op, f, message.LatestFormat)
		}
	}
}
