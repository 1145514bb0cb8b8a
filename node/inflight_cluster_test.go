package node_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Links lose requests and replies without an error. Requests to single nodes must be resent like all others.
func TestSnapshotOverLossyLinks(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, func(s *message.Settings) { s.Election = 100 })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		heap := h.Nodes[0].Heap()
		counts := fixture.NewCounters(ctx, t, h.Heap())
		links := map[message.NodeID]faults.Link{}
		for id := range h.Nodes {
			links[id] = faults.Link{Drop: 0.1}
		}
		for _, n := range h.Nodes {
			n.SetFaults(faults.View{Links: links})
		}
		for taken := range 4 {
			s, err := heap.Snap(ctx, "")
			if err != nil {
				t.Fatalf("after %d snapshots: %v", taken, err)
			}
			counts.Check(ctx, t, heap, s.ID)
		}
	})
}
