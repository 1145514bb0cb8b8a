package node_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// writeTo sends a write to one node, without retries or redirects, and returns the status.
func writeTo(n *node.Node, a message.Addr, text string) message.Code {
	m := message.New(message.WRITE)
	m.Company, m.Address, m.Size, m.Data = 1, a, uint64(len(text)), []byte(text)
	done := make(chan message.Code, 1)
	n.Handle(m, func(a *message.Message) { done <- a.Status })
	return <-done
}

// A company is recovered from one of its three owners. The new generation survives a restart and gains new owners. The two lost
// owners return while the directory is unavailable. They are a majority of the old generation and elect a leader, but they must
// not serve any request.
func TestRecoveryStartsNewGeneration(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 5)
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
		defer cancel()
		heap := h.Nodes[0].Heap()
		x, err := heap.Malloc(ctx, 64)
		if err != nil {
			t.Fatal(err)
		}
		a := x.Address
		if c, _ := a.Company(); c != 1 {
			t.Fatalf("%s is not in company 1, whose owners this stops", a)
		}
		if _, err := heap.WriteAt(ctx, []byte("hello"), a); err != nil {
			t.Fatal(err)
		}
		if _, err := heap.Recover(ctx, 1, true); message.CodeOf(err) != message.InvalidArgument {
			t.Fatalf("with a majority: %v", err)
		}
		h.Stop(1)
		h.Stop(2)
		if r, err := heap.Recover(ctx, 1, false); message.CodeOf(err) != message.InvalidArgument || len(r.Missing) != 2 {
			t.Fatalf("without confirmation: %+v, %v", r, err)
		}
		if _, err := heap.Recover(ctx, 0, true); message.CodeOf(err) != message.Unsupported {
			t.Fatalf("the directory: %v", err)
		}
		if r, err := heap.Recover(ctx, 1, true); err != nil || r.Generation != 1 || r.Node != 0 {
			t.Fatalf("%+v, %v", r, err)
		}
		expectText(ctx, h, a, "hello")
		if _, err := heap.WriteAt(ctx, []byte("again"), a); err != nil {
			t.Fatal(err)
		}
		h.Stop(0)
		h.Stop(3)
		h.Stop(4)

		for _, id := range []message.NodeID{1, 2} {
			h.StartOn(id, h.Listen())
		}
		h.Announce()
		deadline := time.Now().Add(30 * time.Second)
		leads := func(n *node.Node) bool { r := n.Owners().Replica(1); return r != nil && r.Generation == 0 && r.Leads() }
		for !leads(h.Nodes[1]) && !leads(h.Nodes[2]) {
			if time.Now().After(deadline) {
				t.Fatal("the old owners elected no leader, so the test proves nothing")
			}
			time.Sleep(5 * time.Millisecond)
		}
		for range 20 {
			for _, n := range h.Nodes {
				if code := writeTo(n, a, "wrong"); code != message.NotLeader {
					t.Fatalf("node %s answers %v for a company that has a newer generation", n.Config().ID, code)
				}
			}
			time.Sleep(5 * time.Millisecond)
		}

		for _, id := range []message.NodeID{0, 3, 4} {
			h.StartOn(id, h.Listen())
		}
		h.Announce()
		for _, n := range h.Nodes {
			h.Ready(n)
		}
		h.WaitDirectory("three owners", func(d *message.Directory) bool {
			return placementStable(d, noneDead) && len(d.Companies[1].Owners) == 3 && d.Companies[1].Generation == 1
		})
		expectText(ctx, h, a, "again")
		for time.Now().Before(deadline.Add(30*time.Second)) && !onlyNewGeneration(h) {
			time.Sleep(20 * time.Millisecond)
		}
		if !onlyNewGeneration(h) {
			t.Error("a node still has a replica of the old generation")
		}
		if states, _ := filepath.Glob(filepath.Join(filepath.Dir(h.Dir(0)), "*", "seed-*")); len(states) > 0 {
			t.Errorf("left over: %v", states)
		}
		if v, err := h.Heap().Verify(ctx, 1, false); err != nil || v[0].Wrong != "" || len(v[0].Owners) != 3 {
			t.Errorf("%+v, %v", v, err)
		}
	})
}

func expectText(ctx context.Context, h *testcluster.Cluster, a message.Addr, want string) {
	h.T.Helper()
	p := make([]byte, len(want))
	if err := h.Heap().ReadAt(ctx, p, a); err != nil || string(p) != want {
		h.T.Fatalf("%s holds %q, %v; want %q", a, p, err, want)
	}
}

// onlyNewGeneration reports whether all running replicas of company 1 belong to generation 1.
func onlyNewGeneration(h *testcluster.Cluster) bool {
	for _, n := range h.Nodes {
		if r := n.Owners().Replica(1); r != nil && r.Generation != 1 {
			return false
		}
	}
	return true
}

// A founder that has lost its initial state must not start with an empty state.
func TestFounderNeedsInitialState(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[0]
		n.AssignMu().Lock()
		defer n.AssignMu().Unlock()
		if n.Owners().HasInitialState(1, 9) {
			t.Error("another replica of the company was accepted as an initial state")
		}
		o := message.Owner{Node: n.Config().ID, Replica: 9}
		c := &message.Company{ID: message.MaxCompany, Generation: 1, Owners: []message.Owner{o},
			Founders: []message.Founder{{Node: o.Node, Incarnation: n.Config().Incarnation, Replica: o.Replica, From: 1}}}
		if err := n.StartAssigned(c, o); message.CodeOf(err) != message.Corrupt || n.FindRecord(c.ID, o.Replica) != nil {
			t.Errorf("a missing initial state was accepted: %v", err)
		}
		if err := os.WriteFile(filepath.Join(n.Config().Dir, "seed-64-9"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if !n.Owners().HasInitialState(message.MaxCompany, 9) {
			t.Error("an existing initial state was not found")
		}
	})
}
