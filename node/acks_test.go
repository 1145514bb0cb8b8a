package node_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/server/service"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

func acksAll(s *message.Settings) { s.Acks = "all" }

// replicaHolds reports whether the node's replica of a company currently holds these bytes at a.
func replicaHolds(n *node.Node, id message.CompanyID, a message.Addr, want []byte) (ok bool) {
	r := n.Owners().Replica(id)
	if r == nil {
		return false
	}
	service.View(r, func(c *company.Company) {
		m := message.New(message.READ)
		m.Company, m.Address, m.Size = id, a, uint64(len(want))
		ok = bytes.Equal(c.Read(m).Data, want)
	})
	return ok
}

// delayLinks delays the links to and from one node, so that a majority replies sooner than all owners do.
func delayLinks(h *testcluster.Cluster, id message.NodeID, by time.Duration) {
	for i, n := range h.Nodes {
		v := faults.View{Links: map[message.NodeID]faults.Link{}}
		for other := range h.Nodes {
			if other != i && (other == id || i == id) {
				v.Links[other] = faults.Link{Delay: by}
			}
		}
		n.SetFaults(v)
	}
}

// An acknowledged write is already applied on every owner (ACKS1). That holds under concurrent writes, and also if only the
// allocation requests it.
func TestAcksAll(t *testing.T) {
	t.Parallel()
	for _, setting := range []string{"all", "majority"} {
		testcluster.Subtest(t, setting, func(t *testing.T) {
			h := testcluster.New(t, 3, func(s *message.Settings) { s.Acks = setting })
			delayLinks(h, 2, 5*time.Millisecond)
			ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
			defer cancel()
			var all sync.WaitGroup
			for w := range 8 {
				all.Go(func() {
					heap := h.Nodes[message.NodeID(w%3)].Heap()
					x, err := heap.MallocWith(ctx, 64, client.MallocOptions{Acks: message.AcksAll})
					if err != nil {
						t.Error(err)
						return
					}
					id := x.Blocks[0].Company
					for i := range 15 {
						p := fmt.Appendf(nil, "writer %d, round %d", w, i)
						if _, err := heap.WriteAt(ctx, p, x.Address); err != nil {
							t.Error(err)
							return
						}
						for _, n := range h.Nodes {
							if !replicaHolds(n, id, x.Address, p) {
								t.Errorf("node %s does not have %q, which was acknowledged", n.Config().ID, p)
								return
							}
						}
					}
				})
			}
			all.Wait()
		})
	}
}

// expectBlockedUntilBack checks that a write waits for a node that leave takes down. The first attempt must time out with an
// explanation. A retry of the same request must block until back has restored the node.
func expectBlockedUntilBack(t *testing.T, heap *client.Heap, away message.NodeID, ask func(ctx context.Context, h *client.Heap) error, leave, back func()) {
	t.Helper()
	leave()
	id := message.ClientID{7, byte(away)}
	short, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	err := ask(short, heap.Idempotent(id))
	if message.CodeOf(err) != message.Timeout || !strings.Contains(err.Error(), "node "+away.String()+" may be stopped, cut off or overloaded") || !strings.Contains(err.Error(), "is committed, but") && !strings.Contains(err.Error(), "has been freed, but") {
		t.Fatalf("while node %s is down: %v", away, err)
	}
	long, cancel := context.WithTimeout(context.Background(), 60*time.Second)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- ask(long, heap.Idempotent(id)) }()
	select {
	case err := <-done:
		t.Fatalf("the repeated request did not wait: %v", err)
	case <-time.After(time.Second):
	}
	back()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// A write waits for an owner that is down, while reads continue (ACKS3).
func TestAcksWait(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3, acksAll)
		ctx, cancel := context.WithTimeout(context.Background(), 60*time.Second)
		defer cancel()
		heap := h.Nodes[0].Heap()
		x, err := heap.Malloc(ctx, 64)
		if err != nil {
			t.Fatal(err)
		}
		expectBlockedUntilBack(t, heap, 2, func(ctx context.Context, h *client.Heap) error {
			was, err := h.FetchAdd(ctx, x.Address, 5)
			if err == nil && was != 0 {
				t.Errorf("the addition was applied twice: the old value was %d", was)
			}
			return err
		}, func() { h.Stop(2) }, func() {
			var p [8]byte
			if err := heap.ReadAt(ctx, p[:], x.Address); err != nil || p[0] != 5 {
				t.Errorf("read while the write waits: %v, %v", p, err)
			}
			h.Start(2)
		})
	})
}

// A write does not wait for an owner that has been replaced (ACKS2).
func TestAcksSkipReplacedOwner(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 4, testcluster.ReplaceAfter(1500*time.Millisecond), acksAll)
		ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
		defer cancel()
		d := h.Nodes[0].CachedDirectory()
		away := message.NodeID(3)
		heap := h.Nodes[0].Heap()
		h.Stop(away)
		for i := range d.Companies[1:] {
			c := &d.Companies[i+1]
			if !slices.Contains(c.OwnerNodes(), away) {
				continue
			}
			m := message.New(message.MALLOC)
			m.Size = 100
			for {
				short, stop := context.WithTimeout(ctx, 30*time.Second)
				a, err := heap.RPC.Forward(short, c.ID, m)
				stop()
				if err == nil && a.Status == message.Done {
					break
				}
				if ctx.Err() != nil {
					t.Fatalf("company %s: %v %v", c.ID, a, err)
				}
			}
			// Leadership moves while owners are replaced, and a leader drops the query when it steps down.
			for answered := false; !answered; time.Sleep(10 * time.Millisecond) {
				if ctx.Err() != nil {
					t.Fatalf("no leader of company %s listed its members", c.ID)
				}
				for _, n := range h.Nodes {
					r := n.Owners().Replica(c.ID)
					if r == nil || !r.Leads() {
						continue
					}
					members, _, err := r.Members(ctx, d)
					answered = answered || err == nil
					for _, node := range members.Voting {
						if node == away {
							t.Errorf("company %s acknowledges without node %s, which is still its owner", c.ID, away)
						}
					}
				}
			}
		}
	})
}
