package node_test

import (
	"context"
	"runtime"
	"testing"
	"time"
	"weak"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/internal/testing/testcluster/fixture"
	"dmalloc/message"
)

// Nothing keeps the state of a replica that a restore has replaced, although no later request reaches its successor.
func TestRestoreFreesReplacedStates(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, testcluster.Companies(2))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		heap := h.Heap()
		snap := testcluster.Must[client.CreatedSnapshot](t)(heap.Snap(ctx, ""))
		for range 2 { // the states of the second round have been written to Raft snapshots
			testcluster.Must[message.Table](t)(heap.MakeNamespace(ctx, "todo", message.Pager{Kind: message.PagerLive}))
			fixture.SetEntry(ctx, t, heap, "todo/a", "a", "text")
			time.Sleep(5 * time.Second)
			old := map[[2]int]weak.Pointer[company.Company]{}
			for id, n := range h.Nodes {
				for _, r := range n.Owners().Replicas()[1:] {
					service.View(r, func(c *company.Company) { old[[2]int{int(id), int(r.ID)}] = weak.Make(c) })
				}
			}
			testcluster.Must[client.Restored](t)(heap.Restore(ctx, snap.ID))
			time.Sleep(20 * time.Second)
			for range 3 { // pools and cleanups each take another collection
				runtime.GC()
			}
			for at, state := range old {
				if state.Value() != nil {
					t.Errorf("node %d still holds the old state of company %d", at[0], at[1])
				}
			}
		}
	})
}
