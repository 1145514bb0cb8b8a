package node_test

import (
	"context"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/core/faults"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// cutInbound drops everything that the other nodes send to one node. What that node sends still arrives.
func cutInbound(h *testcluster.Cluster, to message.NodeID) {
	for id, n := range h.Nodes {
		if id != to {
			n.SetFaults(faults.View{Links: map[message.NodeID]faults.Link{to: {Cut: true}}})
		}
	}
}

// The old leader can send but not receive. Its traffic must not make the majority wait for it.
func TestMajorityWorksDuringOneWayCut(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Second)
		defer cancel()
		heap := h.Nodes[1].Heap()
		a, err := heap.Malloc(ctx, 8)
		if err != nil {
			t.Fatal(err)
		}
		company, _ := a.Address.Company()
		h.Wait("node 0 as the leader", func() bool {
			if heap.Lead(ctx, company, 0) != nil {
				return false
			}
			_, err := heap.WriteAt(ctx, []byte("before"), a.Address) // node 1 now remembers that leader
			return err == nil
		})

		var traffic sync.WaitGroup
		defer traffic.Wait()
		defer cancel()
		traffic.Go(func() { // simulates the retries of clients at node 0
			for ; ctx.Err() == nil; time.Sleep(time.Millisecond) {
				_ = h.Nodes[0].Transport().Tell(1, message.New(message.TEST))
			}
		})
		cutInbound(h, 0)

		if _, err := heap.WriteAt(ctx, []byte("during"), a.Address); err != nil {
			t.Fatalf("write at the majority: %v", err)
		}
		got := make([]byte, 6)
		if err := h.Nodes[2].Heap().ReadAt(ctx, got, a.Address); err != nil || string(got) != "during" {
			t.Fatalf("read at the majority: %q, %v", got, err)
		}
	})
}

// A master that cannot hear the leader must not ask for the company: the leader would accept no writes while it
// waits for a transfer that cannot finish.
func TestUnreachableMasterIsNotReady(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		master := h.Nodes[0]
		c := master.CachedDirectory().Company(1)
		h.Wait("a master that is ready", func() bool { return master.ReadyToTakeOver(t.Context(), c, 1) })
		h.Nodes[1].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{0: {Cut: true}}})
		if master.ReadyToTakeOver(t.Context(), c, 1) {
			t.Error("the master would take a company from a leader that cannot reach it")
		}
	})
}
