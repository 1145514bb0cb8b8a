package node

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/core/directory"
	"dmalloc/message"
)

// A name goes with its allocation, also if the company's leader has not heard of the name yet.
func TestNameGoesWithItsAllocation(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1, func(s *message.Settings) { s.Version = directory.Latest })
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	x := must[message.Allocation](t)(h.nodes[0].heap.Malloc(ctx, 64))
	leader, heap := h.nodes[0], h.nodes[1].heap
	for id, n := range h.nodes {
		if r := n.host.Replica(x.Blocks[0].Company); r != nil && r.Leads() {
			leader, heap = n, h.nodes[(id+1)%3].heap
		}
	}
	before := leader.directory.Load()
	if err := heap.Name(ctx, "passing", x.Address); err != nil {
		t.Fatal(err)
	}
	leader.directory.Store(before)
	if err := heap.Free(ctx, x.Address); err != nil {
		t.Fatal(err)
	}
	if names := must[[]message.Name](t)(heap.Names(ctx)); len(names) > 0 {
		t.Errorf("%+v", names)
	}
}
