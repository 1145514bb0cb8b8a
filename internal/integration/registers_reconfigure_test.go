package integration_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Registers are not moved to a dead node: the change could never end, and until then every operation would need that node.
func TestSpreadRefusesDeadNodes(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		h.Stop(2)
		ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
		defer cancel()
		heap := h.Heap()
		short, end := context.WithTimeout(ctx, 10*time.Second)
		err := heap.SpreadRegisters(short, []message.NodeID{2}, nil)
		end()
		if message.CodeOf(err) != message.Unavailable {
			t.Errorf("the registers go to a dead node: %v", err)
		}
		if _, err := heap.WriteRegister(ctx, 7, []byte("still")); err != nil {
			t.Errorf("then a register: %v", err)
		}
		if err := heap.SpreadRegisters(ctx, []message.NodeID{0, 1, 2}, nil); err != nil {
			t.Errorf("where they are: %v", err)
		}
	})
}
