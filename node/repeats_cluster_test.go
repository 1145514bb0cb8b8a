package node_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/fault"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Links lose requests and replies without an error. Requests to single nodes must be resent like all others.
//
// The loss begins after the cut, with the first request for a company's image. The cut must finish within a fixed time
// limit, which a run of random losses can exceed even though every request is resent.
func TestSnapshotOverLossyLinks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, func(s *message.Settings) { s.Election = 100 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Nodes[0].Heap()
		counts := fixture.NewCounters(ctx, t, h.Heap())
		setLoss := func(rate float64) {
			links := map[message.NodeID]fault.Link{}
			for id := range h.Nodes {
				links[id] = fault.Link{Drop: rate}
			}
			for _, n := range h.Nodes {
				n.SetFaults(fault.View{Links: links})
			}
		}
		defer heap.SetTrace(nil)
		for taken := range 4 {
			setLoss(0)
			var lossy atomic.Bool
			heap.SetTrace(func(e client.Event) {
				if e.Message != nil && e.Message.Op == message.KEPT && !lossy.Swap(true) {
					setLoss(0.1)
				}
			})
			s, err := heap.Snap(ctx, "")
			if err != nil {
				t.Fatalf("after %d snapshots: %v", taken, err)
			}
			if !lossy.Load() {
				t.Fatal("the snapshot was taken without a KEPT request, so no loss was injected")
			}
			counts.Check(ctx, t, heap, s.ID)
		}
	})
}
