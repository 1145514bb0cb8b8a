package launcher

import (
	"testing"

	"dmalloc/message"
)

// Nodes forward requests according to message.Spec, so the launcher must have a handler for exactly those operations.
func TestEveryLauncherOperationHasAHandler(t *testing.T) {
	for op := message.NONE; op.Valid(); op++ {
		if want, has := op.Spec().Target == message.ToLauncher, handlers[op] != nil; has != want {
			t.Errorf("%s: forwarded to the launcher: %v, but has a row in orders: %v", op, want, has)
		}
	}
}
