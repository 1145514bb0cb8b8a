package node

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/core/directory"
	"dmalloc/internal/core/fault"
	"dmalloc/message"
)

// Links lose requests and replies without an error. Requests to single nodes must be resent like all others.
func TestSnapshotOverLossyLinks(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version, s.Election = directory.Latest, 100 })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	heap := h.nodes[0].heap
	counts := newCounters(ctx, t, h)
	for _, n := range h.nodes {
		links := map[message.NodeID]fault.Link{}
		for other := range h.nodes {
			links[other] = fault.Link{Drop: 0.1}
		}
		n.SetFaults(fault.View{Links: links})
	}
	for taken := range 4 {
		s, err := heap.Snap(ctx, "")
		if err != nil {
			t.Fatalf("after %d snapshots: %v", taken, err)
		}
		counts.check(ctx, t, heap, s.ID)
	}
}

func TestCopiesShareOneExecution(t *testing.T) {
	var r inflight
	var pending []func(*message.Message)
	slow := func(_ *message.Message, reply func(*message.Message)) { pending = append(pending, reply) }
	replies := map[string]int{}
	send := func(name string, seq uint64) {
		m := message.New(message.CHECK)
		m.Seq = seq
		r.handle(m, func(*message.Message) { replies[name]++ }, slow)
	}
	send("original", 7)
	send("older copy", 7)
	send("newest copy", 7)
	send("other request", 8)
	if len(pending) != 2 {
		t.Fatalf("two requests were executed %d times", len(pending))
	}
	pending[0](message.New(message.OK))
	if len(replies) != 2 || replies["original"] != 1 || replies["newest copy"] != 1 {
		t.Errorf("replies: %v", replies)
	}
	if send("copy after a lost reply", 7); len(pending) != 3 {
		t.Error("a copy that arrived after the reply was not executed")
	}
}
