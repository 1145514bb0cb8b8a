package integration_test

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/faults"
	"dmalloc/internal/core/registers/signed"
	"dmalloc/internal/testing/memnet"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// registersOn returns n registers that have replicas on all the given nodes.
func registersOn(config message.Registers, n int, nodes ...message.NodeID) (all []uint64) {
	for address := uint64(1); len(all) < n; address++ {
		replicas := ring.Replicas(ring.Shard(message.RegisterID{Address: address}), config.Members, config.Layout())
		if !slices.ContainsFunc(nodes, func(id message.NodeID) bool { return !slices.Contains(replicas, message.Member{Node: id}) }) {
			all = append(all, address)
		}
	}
	return all
}

// expectRegister reads a register. An empty value stands for one that was never written.
func expectRegister(ctx context.Context, t *testing.T, h *client.Heap, address uint64, want string) {
	t.Helper()
	r, err := h.ReadRegister(ctx, address)
	if string(r.Value) != want || err != nil && (want != "" || message.CodeOf(err) != message.NotWritten) {
		t.Errorf("register %d has %q (error %v), want %q", address, r.Value, err, want)
	}
}

// recoverEventually repeats a recovery until the directory has a leader again.
func recoverEventually(ctx context.Context, c *testcluster.Cluster, company message.CompanyID) (plan client.Recovery) {
	c.T.Helper()
	c.Wait("the recovery", func() bool {
		var err error
		plan, err = c.Heap().Recover(ctx, company, true)
		return err == nil
	})
	return plan
}

// Nodes 3 and 4 have writes with greater tags than node 2, and are then lost. They return together, and a client that still has the
// old configuration reaches only them.
func TestLostRegisterReplicasReturn(t *testing.T) {
	slow.Thorough(t)
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 5), t.Context()
		h := c.Heap()
		if _, err := h.Recover(ctx, admin.Registers, true); message.CodeOf(err) != message.InvalidArgument {
			t.Errorf("a recovery of healthy registers: %v", err)
		}
		at := registersOn(ok(h.RegisterMembers(ctx))(t), 3, 2, 3, 4)
		rewritten, kept, unknown := at[0], at[1], at[2]
		ok(h.WriteRegister(ctx, rewritten, []byte("old")))(t)
		ok(h.WriteRegister(ctx, kept, []byte("old")))(t)
		time.Sleep(time.Second)
		c.Kill(2)
		for range 5 {
			for _, address := range at {
				ok(h.WriteRegister(ctx, address, []byte("lost")))(t)
			}
		}
		stale := c.Dial(3)
		c.Kill(3, 4)
		c.Ready(c.Restart(2))

		if _, err := h.Recover(ctx, admin.Registers, false); err == nil || !strings.Contains(err.Error(), "register shards may lack their latest writes") {
			t.Errorf("without confirmation: %v", err)
		}
		plan := recoverEventually(ctx, c, admin.Registers).Registers
		if !slices.Equal(plan.Missing, []message.NodeID{3, 4}) || plan.Stale == 0 || plan.Lost != 0 {
			t.Errorf("the plan is %+v", plan)
		}
		ok(h.WriteRegister(ctx, rewritten, []byte("new")))(t)
		time.Sleep(5 * time.Second)
		if config := ok(h.RegisterMembers(ctx))(t); len(config.Members) != 3 || len(config.Next) != 0 {
			t.Errorf("the planner has brought lost nodes back: %+v", config)
		}

		block := func(on bool) {
			for _, id := range []message.NodeID{0, 1, 2} {
				for _, other := range []*memnet.Host{c.Host(3), c.Host(4), c.Clients} {
					c.Network.Block(other, c.Host(id), on)
					c.Network.Block(c.Host(id), other, on)
				}
			}
		}
		block(true)
		c.Restart(3)
		c.Restart(4)
		brief, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		if r, err := stale.ReadRegister(brief, rewritten); err == nil {
			t.Errorf("QUORUM7: the lost nodes answer with %q", r.Value)
		}
		block(false)
		c.WaitDirectory("the registers on all nodes", func(d *message.Directory) bool { return len(d.Registers.Members) == 5 })
		time.Sleep(20 * time.Second) // for catching up
		for range 4 {                // a client rotates among the replicas
			expectRegister(ctx, t, stale.Heap, rewritten, "new")
			expectRegister(ctx, t, stale.Heap, kept, "old")
			expectRegister(ctx, t, stale.Heap, unknown, "")
		}
	})
}

// A node can be made a member again while it is still away, so that it never sees a configuration without itself (QUORUM8).
func TestLostRegisterReplicaIsAddedBeforeItReturns(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c, ctx := testcluster.New(t, 5), t.Context()
		h := c.Heap()
		address := registersOn(ok(h.RegisterMembers(ctx))(t), 1, 2, 3, 4)[0]
		c.Kill(2)
		for range 5 {
			ok(h.WriteRegister(ctx, address, []byte("lost")))(t)
		}
		c.Kill(3, 4)
		c.Ready(c.Restart(2))
		recoverEventually(ctx, c, admin.Registers)
		ok(h.WriteRegister(ctx, address, []byte("new")))(t)
		check(t, h.SpreadRegisters(ctx, []message.NodeID{0, 1, 2, 3}, nil))
		c.Ready(c.Restart(3))
		time.Sleep(20 * time.Second)
		for range 4 {
			expectRegister(ctx, t, h, address, "new")
		}
	})
}

// Copying the registers takes several timeouts. The request fails only if a partition stops the copying.
func TestRecoveryWaitsWhileRegistersMove(t *testing.T) {
	slow.Thorough(t)
	for name, stalls := range map[string]bool{"slow": false, "stalled": true} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			a, ctx := testcluster.NewAPI(t, 6), t.Context()
			h := a.Heap()
			all := registersOn(ok(h.RegisterMembers(ctx))(t), 400, 3, 4, 5)
			for _, address := range all {
				ok(h.WriteRegister(ctx, address, []byte("v")))(t)
			}
			time.Sleep(time.Second)
			a.Kill(4, 5)
			time.Sleep(3 * time.Second)
			setLinks := func(l faults.Link) {
				a.Nodes[3].SetFaults(faults.View{Links: map[message.NodeID]faults.Link{0: l, 1: l, 2: l}})
			}
			if setLinks(faults.Link{Delay: 300 * time.Millisecond}); stalls {
				defer time.AfterFunc(8*time.Second, func() { setLinks(faults.Link{Cut: true}) }).Stop()
			}
			begin := time.Now()
			w := a.Send(0, `POST /v1/companies/4/recover?timeout=5s {"yes":true}`)
			took := time.Since(begin)
			if stalls && (w.Code != http.StatusGatewayTimeout || took > 20*time.Second) || !stalls && (w.Code != http.StatusOK || took < 10*time.Second) {
				t.Fatalf("after %v: %d %s", took, w.Code, w.Body)
			}
			if !stalls {
				expectRegister(ctx, t, h, all[len(all)-1], "v")
			}
		})
	}
}

func TestRecoveringACompanyCoversRegisters(t *testing.T) {
	slow.Thorough(t)
	for name, options := range map[string][]testcluster.Option{
		"plain":  nil,
		"signed": {func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, signed.MinReplicas }},
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c, ctx := testcluster.New(t, 6, options...), t.Context()
			h := c.Heap()
			for address := range uint64(20) {
				ok(h.WriteRegister(ctx, address, fmt.Append(nil, address)))(t)
			}
			time.Sleep(time.Second)
			c.Kill(4, 5) // company N is owned by nodes N-1, N and N+1
			if plan := recoverEventually(ctx, c, 4); plan.Registers == nil || !strings.Contains(plan.Loses(), "Registers have no quorum") {
				t.Errorf("the plan omits the registers: %s", plan.Loses())
			}
			if plan := recoverEventually(ctx, c, 5); plan.Registers != nil {
				t.Errorf("the registers were recovered twice: %s", plan.Loses())
			}
			for address := range uint64(20) {
				expectRegister(ctx, t, h, address, fmt.Sprint(address))
				ok(h.WriteRegister(ctx, address, []byte("new")))(t)
			}
			for _, id := range []message.NodeID{4, 5} {
				limited, cancel := context.WithTimeout(ctx, 30*time.Second)
				ok(c.Dial(0).Control.RemoveNode(limited, id, func(string) {}))(t)
				cancel()
			}
			if s := ok(h.Snap(ctx, ""))(t); s.Registers != 20 {
				t.Errorf("the snapshot has %d registers", s.Registers)
			}
		})
	}
}

func TestRecoveryLeavesRegistersAloneWhileAnotherNodeIsDown(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := testcluster.New(t, 7)
		c.Kill(2, 5, 6)
		if r := recoverEventually(t.Context(), c, 5).Registers; r == nil || !strings.Contains(r.Outcome(), "run `recover registers`") {
			t.Errorf("the plan for the registers is %+v", r)
		}
		if config := ok(c.Heap().RegisterMembers(t.Context()))(t); config.Epoch != 1 {
			t.Errorf("the registers have changed: %+v", config)
		}
	})
}
