package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// placementStable reports whether no membership change is in progress and the planner has none to propose.
func placementStable(d *message.Directory, dead func(message.NodeID) bool) bool {
	for i := range d.Companies {
		if d.Companies[i].Changing() {
			return false
		}
	}
	return len(d.Registers.Next) == 0 && ring.Next(d, dead).Op == message.NONE
}

func countAssignments(d *message.Directory, id message.NodeID) (n int) {
	for _, c := range d.Companies {
		for _, o := range c.Owners {
			if o.Node == id {
				n++
			}
		}
	}
	for _, m := range d.Registers.Members {
		if m.Node == id {
			n++
		}
	}
	return n
}

// load increments memory cells and writes a register until it is stopped. Any client error fails the test.
type load struct {
	stop    chan struct{}
	once    sync.Once
	running sync.WaitGroup
	done    atomic.Uint64
	slowest atomic.Int64
	heap    *client.Heap
	cells   []message.Addr
	counts  []uint64
}

func startLoad(h *testcluster.Cluster, heap *client.Heap) *load {
	l := &load{stop: make(chan struct{}), heap: heap}
	ctx := context.Background()
	for range 12 {
		a, err := heap.Malloc(ctx, 64)
		if err != nil {
			h.T.Fatal(err)
		}
		l.cells, l.counts = append(l.cells, a.Address), append(l.counts, 0)
	}
	h.T.Cleanup(l.halt)
	for w := range 4 {
		l.running.Go(func() {
			for i := w; ; i = (i + 4) % len(l.cells) {
				select {
				case <-l.stop:
					return
				case <-time.After(20 * time.Millisecond):
				}
				begin := time.Now()
				ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
				old, err := heap.FetchAdd(ctx, l.cells[i], 1)
				if err == nil && old != l.counts[i] {
					err = fmt.Errorf("cell %d holds %d after %d increments", i, old, l.counts[i])
				}
				l.counts[i]++
				if err == nil && w == 0 {
					_, err = heap.WriteRegister(ctx, 5, binary.LittleEndian.AppendUint64(nil, l.counts[i]))
				}
				cancel()
				if err != nil {
					h.T.Errorf("under load: %v", err)
					return
				}
				l.done.Add(1)
				for took := int64(time.Since(begin)); ; {
					if old := l.slowest.Load(); old >= took || l.slowest.CompareAndSwap(old, took) {
						break
					}
				}
			}
		})
	}
	return l
}

func (l *load) halt() {
	l.once.Do(func() { close(l.stop) })
	l.running.Wait()
}

func (l *load) end(t *testing.T) {
	l.halt()
	t.Logf("%d operations, the slowest took %v", l.done.Load(), time.Duration(l.slowest.Load()))
	l.check(t)
}

func (l *load) check(t *testing.T) {
	t.Helper()
	for i, a := range l.cells {
		p := make([]byte, 8)
		if err := l.heap.ReadAt(context.Background(), p, a); err != nil || binary.LittleEndian.Uint64(p) != l.counts[i] {
			t.Errorf("cell %d holds %d after %d additions, %v", i, binary.LittleEndian.Uint64(p), l.counts[i], err)
		}
	}
}

func noneDead(message.NodeID) bool { return false }

// A sixth node joins under load and gets its share of replicas. Then another node leaves. No client sees an error.
func TestNodeJoinsAndLeaves(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 5)
		l := startLoad(h, h.Heap())
		begin := time.Now()
		n := h.Join(7)
		before := n.Status().Address
		d := h.WaitDirectory("balance", func(d *message.Directory) bool { return len(d.Companies) == 7 && placementStable(d, noneDead) })
		t.Logf("balanced after %v", time.Since(begin))
		for id := range message.NodeID(6) {
			held := 0
			for _, c := range d.Companies[1:] {
				for _, o := range c.Owners {
					if o.Node == id {
						held++
					}
				}
			}
			if held != 3 {
				t.Errorf("node %s owns %d companies: %s", id, held, message.JSON(d.Companies))
			}
		}
		if len(d.Registers.Members) != 6 {
			t.Errorf("registers on %v", d.Registers.Members)
		}
		waitServing(h, 6, d)
		h.Stop(5) // an added node can restart, on another address
		h.Ready(h.Start(5))
		if now := h.Nodes[5].Status().Address; now == before || h.WaitDirectory("the new address of node 5", func(d *message.Directory) bool { return d.Nodes[5].Address == now }) == nil {
			t.Fatal("the address of node 5 did not change")
		}
		waitServing(h, 6, d)
		begin = time.Now()
		ctx := context.Background()
		if err := membership.Dismiss(ctx, h.Heap().RPC, 1); err != nil {
			t.Fatal(err)
		}
		d = h.WaitDirectory("leaving", func(d *message.Directory) bool { return d.Nodes[1].Gone && placementStable(d, noneDead) })
		t.Logf("gone after %v", time.Since(begin))
		select {
		case <-h.Nodes[1].Left():
		case <-time.After(20 * time.Second):
			t.Error("node 1 does not know that it has left")
		}
		waitReplicas(h, 1, 0)
		h.Stop(1)
		l.end(t)
		verifyReplicas(h, d)

		// Restart all nodes with the original settings. The new and the moved replicas must survive.
		for id := range message.NodeID(6) {
			if h.Nodes[id] != nil {
				h.Stop(id)
			}
		}
		begin = time.Now()
		for _, id := range []message.NodeID{5, 4, 3, 2, 0} {
			h.StartOn(id, h.Listen())
		}
		h.Announce()
		for _, n := range h.Nodes {
			h.Ready(n)
		}
		t.Logf("all ready after %v", time.Since(begin))
		h.WaitDirectory("the directory from before the restart", func(now *message.Directory) bool { return now.Nodes[1].Gone && placementStable(now, noneDead) })
		waitServing(h, 6, d)
		l.heap = h.Heap()
		l.check(t)
		verifyReplicas(h, d)
	})
}

// waitServing waits until a company has a leader, all its owners, and its capacity.
func waitServing(h *testcluster.Cluster, id message.CompanyID, d *message.Directory) {
	h.T.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for {
		all, err := h.Heap().Companies(context.Background())
		if err == nil && len(all) > int(id) && all[id].Leader != nil && all[id].Missing == 0 && all[id].Room > 1<<20 {
			return
		}
		if time.Now().After(deadline) {
			h.T.Fatalf("company %s does not serve: %s", id, message.JSON(all))
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// waitReplicas waits until a node runs exactly want replicas, and has no records or logs of others.
func waitReplicas(h *testcluster.Cluster, id message.NodeID, want int) {
	h.T.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for {
		n := h.Nodes[id]
		n.AssignMu().Lock()
		kept := len(n.Identity().Replicas)
		n.AssignMu().Unlock()
		if len(n.Owners().Replicas()) == want && kept == want && len(n.Owners().StoredReplicas()) == want {
			return
		}
		if time.Now().After(deadline) {
			h.T.Fatalf("node %s runs %d replicas, has records of %d, and logs of %v; want %d", id, len(n.Owners().Replicas()), kept, n.Owners().StoredReplicas(), want)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// verifyReplicas checks that the replicas of each company are identical.
func verifyReplicas(h *testcluster.Cluster, d *message.Directory) {
	h.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	for _, c := range d.Companies[1:] {
		all, err := h.Heap().Verify(ctx, c.ID, false)
		if err != nil {
			h.T.Errorf("verify company %s: %v", c.ID, err)
		}
		for _, v := range all {
			if v.Wrong != "" || len(v.Owners) != len(c.Owners) {
				h.T.Errorf("company %s: %+v of owners %v", c.ID, v, c.OwnerNodes())
			}
		}
	}
}

// The directory has a replica on all four nodes, so there is no spare for one that stays dead. That replica is removed, which
// lowers the majority to two of three. The nodes report missing owners while one is down, and stop when all are back.
func TestDirectoryDropsDeadOwner(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, testcluster.ReplaceAfter(time.Second))
		n := h.Nodes[0]
		if thin := n.UnderReplicated(); len(thin) > 0 {
			t.Errorf("all nodes are up, but these companies are under-replicated: %v", thin)
		}
		h.Stop(2)
		d := h.WaitDirectory("replacement", func(d *message.Directory) bool {
			return countAssignments(d, 2) == 0 && placementStable(d, func(n message.NodeID) bool { return n == 2 })
		})
		if all := d.Companies[0].OwnerNodes(); len(all) != 3 {
			t.Errorf("the directory is on %v", all)
		}
		h.Stop(3) // two of three are a majority
		h.WaitDirectory("a directory that answers", func(d *message.Directory) bool { return true })
		if _, err := n.Heap().Malloc(t.Context(), 64); err != nil {
			t.Error(err)
		}
		h.Wait("a report of a missing owner", func() bool { return missingOwners(h, n, 0) > 0 })
		for _, id := range []message.NodeID{2, 3} {
			h.Ready(h.Start(id))
		}
		h.WaitDirectory("an owner on each node", func(d *message.Directory) bool {
			return len(d.Companies[0].Owners) == 4 && placementStable(d, noneDead)
		})
		h.Wait("a report that no owner is missing", func() bool { return missingOwners(h, n, 0) == 0 })
	})
}

// After a membership change, leadership is rebalanced across all companies, including those that did not change.
func TestLeadershipIsBalancedAfterReplacement(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, testcluster.ReplaceAfter(time.Second))
		n := h.Nodes[0]
		ctx, cancel := context.WithTimeout(t.Context(), 120*time.Second)
		defer cancel()
		for _, c := range n.CachedDirectory().Companies[1:] { // node 0 leads all that it owns
			if slices.Contains(c.OwnerNodes(), 0) {
				if err := n.Heap().Lead(ctx, c.ID, 0); err != nil {
					t.Fatal(err)
				}
			}
		}
		h.Stop(2)
		d := h.WaitDirectory("replacement", func(d *message.Directory) bool {
			return countAssignments(d, 2) == 0 && placementStable(d, func(n message.NodeID) bool { return n == 2 })
		})
		h.Wait("even leadership", func() bool {
			all, ok := n.Leadership(ctx, d)
			_, _, uneven := ring.NextTransfer(all)
			return ok && !uneven
		})
	})
}

// missingOwners returns the number of owners that a company lacks, in n's view.
func missingOwners(h *testcluster.Cluster, n *node.Node, id message.CompanyID) int {
	for _, x := range n.UnderReplicated() {
		if x.Company == id {
			return x.Missing
		}
	}
	return 0
}

// A node that stays dead is replaced in all its companies. When it returns, it deletes its old replicas and is assigned new ones.
func TestDeadNodeIsReplaced(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 6, testcluster.ReplaceAfter(time.Second)) // the directory is on nodes 0 to 4, so it has a spare too
		l := startLoad(h, h.Nodes[0].Heap())
		h.Stop(2)
		begin := time.Now()
		isDead := func(n message.NodeID) bool { return n == 2 }
		d := h.WaitDirectory("replacement", func(d *message.Directory) bool { return countAssignments(d, 2) == 0 && placementStable(d, isDead) })
		t.Logf("replaced after %v", time.Since(begin))
		for _, c := range d.Companies[1:] {
			if len(c.Owners) != 3 {
				t.Errorf("company %s is on %v", c.ID, c.OwnerNodes())
			}
		}
		old := d.Clone()
		begin = time.Now()
		n := h.Start(2)
		h.Ready(n)
		t.Logf("back after %v", time.Since(begin))
		d = h.WaitDirectory("balance", func(d *message.Directory) bool { return countAssignments(d, 2) > 2 && placementStable(d, noneDead) })
		t.Logf("balanced after %v", time.Since(begin))
		want := countAssignments(d, 2) - 1
		waitReplicas(h, 2, want)
		for _, r := range n.Owners().Replicas() {
			if r.Replica < old.Company(r.ID).Next {
				t.Errorf("company %s: replica %d predates the replacement", r.ID, r.Replica)
			}
		}
		h.Stop(2) // the node must be able to restart from its files
		n = h.Start(2)
		h.Ready(n)
		waitReplicas(h, 2, want)
		l.end(t)
		verifyReplicas(h, d)
	})
}
