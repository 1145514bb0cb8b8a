package node_test

import (
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Nodes drain one after the other but keep running, so the last one has no successor.
func TestDrain(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.NewAPI(t, 3)
		for id := range message.NodeID(2) {
			n := h.Nodes[id]
			h.Wait("a complete drain", func() bool { return n.Drain(t.Context()) == nil })
			answer := make(chan *message.Message, 1)
			n.Handle(message.New(message.JOB), func(a *message.Message) { answer <- a })
			if a := <-answer; a.Status != message.Unavailable || a.Value != message.JobAbandoned {
				t.Errorf("a new job on the draining node %s: %v", id, a)
			}
		}
		last := h.Nodes[2]
		for _, r := range last.Owners().Replicas() {
			h.Wait("node 2 to lead company "+r.ID.String(), func() bool {
				_, _ = h.Nodes[0].Drain(t.Context()), h.Nodes[1].Drain(t.Context()) // a stall may have caused an election
				return r.Leads()
			})
		}
		if _, err := h.Heap().Malloc(t.Context(), 8); err != nil {
			t.Errorf("malloc through a draining node: %v", err)
		}
		if err := last.Drain(t.Context()); err == nil || !strings.Contains(err.Error(), "down or stopping") {
			t.Fatalf("draining the last node: %v", err)
		}
		if w := h.Send(2, "GET /readyz"); w.Code != http.StatusServiceUnavailable || !strings.Contains(w.Body.String(), "shutting down") {
			t.Errorf("/readyz: %d %s", w.Code, w.Body)
		}
	})
}
