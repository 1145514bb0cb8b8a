package node_test

import (
	"context"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Freeing an allocation removes its name, even if the company's leader has not learned of the name yet.
func TestFreeRemovesName(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		x := testcluster.Must[message.Allocation](t)(h.Nodes[0].Heap().Malloc(ctx, 64))
		leader, heap := h.Nodes[0], h.Nodes[1].Heap()
		for id, n := range h.Nodes {
			if r := n.Owners().Replica(x.Blocks[0].Company); r != nil && r.Leads() {
				leader, heap = n, h.Nodes[(id+1)%3].Heap()
			}
		}
		before := leader.CachedDirectory()
		if err := heap.Name(ctx, "passing", x.Address); err != nil {
			t.Fatal(err)
		}
		leader.SetCachedDirectory(before)
		if err := heap.Free(ctx, x.Address); err != nil {
			t.Fatal(err)
		}
		if names := testcluster.Must[[]message.Name](t)(heap.Names(ctx)); len(names) > 0 {
			t.Errorf("%+v", names)
		}
	})
}
