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

// The company answers again just after the first attempt to freeze it has run out of time, as it can on lossy links.
func TestSnapshotOutlastsBriefSilence(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const silence = 5300 * time.Millisecond
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		counts := fixture.NewCounters(ctx, t, h.Heap())
		setFaults := func(v faults.View) {
			for _, n := range h.Nodes {
				n.SetFaults(v)
			}
		}

		setFaults(faults.View{Hold: new(message.CompanyID(1))})
		time.AfterFunc(silence, func() { setFaults(faults.View{}) })
		s, err := h.Heap().Snap(ctx, "")
		if err != nil {
			t.Fatalf("Snap = %v, want a snapshot from the second attempt", err)
		}
		counts.Check(ctx, t, h.Heap(), s.ID)
	})
}
