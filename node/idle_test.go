package node_test

import (
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// waitIdle waits until all replicas on the given nodes are idle.
func waitIdle(h *testcluster.Cluster, nodes ...message.NodeID) {
	h.T.Helper()
	h.Wait("idle replicas", func() bool {
		for _, id := range nodes {
			if host := h.Nodes[id].Owners(); host.IdleReplicas() < len(host.Replicas()) {
				return false
			}
		}
		return true
	})
}

// idleLeader waits until all replicas are idle, and returns the leader and the followers of company 1.
func idleLeader(h *testcluster.Cluster) (leader message.NodeID, others []message.NodeID) {
	h.T.Helper()
	h.Wait("an idle leader", func() bool {
		waitIdle(h, 0, 1, 2)
		others = nil
		for id, n := range h.Nodes {
			if n.Owners().Replica(1).Leads() {
				leader = id
			} else {
				others = append(others, id)
			}
		}
		return len(others) == 2
	})
	return leader, others
}

func oneCompany(s *message.Settings) { s.Companies = 1 }

func TestCompaniesGoIdleAndWake(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		h := testcluster.New(t, 3)
		for range 2 {
			waitIdle(h, 0, 1, 2)
			a := testcluster.Must[message.Allocation](t)(h.Heap().Malloc(t.Context(), 5))
			testcluster.Must[uint64](t)(h.Heap().WriteAt(t.Context(), []byte("awake"), a.Address))
			waitIdle(h, 0, 1, 2)
			expectText(t.Context(), h, a.Address, "awake")
		}
	})
}

// The company gets no requests, so only tick scheduling can detect the failure (QUIESCE2, QUIESCE3, QUIESCE5).
func TestIdleLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"stops", "is cut off"} {
		testcluster.Subtest(t, how, func(t *testing.T) {
			h := testcluster.New(t, 3, oneCompany)
			leader, others := idleLeader(h)
			if how == "stops" {
				h.Stop(leader)
			} else {
				h.Isolate(leader, true)
				h.Wait("its resignation", func() bool { return !h.Nodes[leader].Owners().Replica(1).Leads() })
			}
			h.Wait("another leader", func() bool {
				return h.Nodes[others[0]].Owners().Replica(1).Leads() || h.Nodes[others[1]].Owners().Replica(1).Leads()
			})
			waitIdle(h, others...)
		})
	}
}

// A company goes idle even if a follower is unreachable. When the follower returns, it catches up without any request (QUIESCE1).
func TestFollowerCatchesUpWithIdleLeader(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"stops", "is cut off"} {
		testcluster.Subtest(t, how, func(t *testing.T) {
			h := testcluster.New(t, 3, oneCompany)
			leader, others := idleLeader(h)
			away := others[0]
			if how == "stops" {
				h.Stop(away)
			} else {
				h.Isolate(away, true)
			}
			testcluster.Must[message.Allocation](t)(h.Nodes[leader].Heap().Malloc(t.Context(), 5))
			waitIdle(h, leader, others[1])
			if how == "stops" {
				h.Start(away)
			} else {
				h.Isolate(away, false)
			}
			h.Wait("the allocation", func() bool { return h.Nodes[away].Owners().Replica(1).Status().Count == 1 })
			waitIdle(h, 0, 1, 2)
		})
	}
}
