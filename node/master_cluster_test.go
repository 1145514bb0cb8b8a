package node_test

import (
	"testing"
	"time"

	"dmalloc/internal/server/cluster/leadership"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A master leads all companies that it owns, respects a user's transfers, and regains all companies after a restart.
func TestMasterRegainsLeadership(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		n := h.Nodes[0]
		m, err := n.Heap().LeadAll(t.Context(), 2)
		if err != nil {
			t.Fatal(err)
		}
		all := len(n.CachedDirectory().Companies)
		if len(m.Leads)+len(m.Later) != all || len(m.Other) > 0 {
			t.Errorf("of %d companies: %+v", all, m)
		}
		leads := func(node message.NodeID) (led []message.CompanyID) {
			companies, _ := n.Heap().Companies(t.Context())
			for _, c := range companies {
				if c.Leader != nil && *c.Leader == node {
					led = append(led, c.ID)
				}
			}
			return led
		}
		h.Wait("the master's lead", func() bool { return len(leads(2)) == all })

		master := *testcluster.Field[*leadership.Master](h.Nodes[2], "transfers", "master")
		hasYielded := func(c message.CompanyID) bool { return master.HasYielded(c, false, 0) }
		give := func(c message.CompanyID) { // retries if an election interferes
			h.Wait("the user's transfer", func() bool {
				return n.Heap().Lead(t.Context(), c, 2) == nil && n.Heap().Lead(t.Context(), c, 0) == nil && hasYielded(c)
			})
		}
		give(1)
		give(2)
		h.Wait("company 2 given back", func() bool { return n.Heap().Lead(t.Context(), 2, 2) == nil && !hasYielded(2) })
		if !hasYielded(1) {
			t.Error("the master asks for a company that a user has given to another node")
		}

		h.Stop(2)
		h.Wait("other leaders", func() bool { return len(leads(0))+len(leads(1)) == all })
		begin := time.Now()
		h.Ready(h.Start(2))
		h.Wait("the master's return", func() bool { return len(leads(2)) == all })
		t.Logf("back after %v", time.Since(begin))

		if err := n.Heap().ClearMaster(t.Context()); err != nil {
			t.Fatal(err)
		}
		h.Wait("node 2 to learn that it is no longer the master", func() bool { return !h.Nodes[2].IsMaster() })
	})
}
