package cluster

import (
	"testing"

	"dmalloc/message"
)

// A node forwards by message.Spec, so the launcher must have an order for exactly the operations that Spec sends here.
func TestEveryLauncherOperationHasAHandler(t *testing.T) {
	for op := message.NONE; op.Valid(); op++ {
		if want, has := op.Spec().Target == message.ToLauncher, orders[op] != nil; has != want {
			t.Errorf("%s: forwarded to the launcher: %v, but has a row in orders: %v", op, want, has)
		}
	}
}
