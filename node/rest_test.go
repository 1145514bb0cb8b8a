package node

import (
	"testing"

	"dmalloc/internal/core/fault"
	"dmalloc/message"
)

// rests waits until all replicas of some nodes do.
func (h *herd) rests(nodes ...message.NodeID) {
	h.t.Helper()
	h.wait("rest", func() bool {
		for _, id := range nodes {
			if host := h.nodes[id].host; host.Resting() < len(host.Replicas()) {
				return false
			}
		}
		return true
	})
}

// isolate cuts all links of a node, or heals them.
func (h *herd) isolate(id message.NodeID, cut bool) {
	own := map[message.NodeID]fault.Link{}
	for other, n := range h.nodes {
		if other != id {
			own[other] = fault.Link{Cut: cut}
			n.SetFaults(fault.View{Links: map[message.NodeID]fault.Link{id: {Cut: cut}}})
		}
	}
	h.nodes[id].SetFaults(fault.View{Links: own})
}

// restingLeader waits until all rest, and says who leads company 1, and who does not.
func (h *herd) restingLeader() (leader message.NodeID, others []message.NodeID) {
	h.t.Helper()
	h.wait("a leader at rest", func() bool {
		h.rests(0, 1, 2)
		others = nil
		for id, n := range h.nodes {
			if n.host.Replica(1).Leads() {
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

func TestCompaniesRestAndWake(t *testing.T) {
	t.Parallel()
	h := newHerd(t, 3, -1)
	for range 2 {
		h.rests(0, 1, 2)
		a := must[message.Allocation](t)(h.any().heap.Malloc(t.Context(), 5))
		must[uint64](t)(h.any().heap.WriteAt(t.Context(), []byte("awake"), a.Address))
		h.rests(0, 1, 2)
		h.reads(t.Context(), a.Address, "awake")
	}
}

// Nobody asks the company anything, so only the pace can notice (PACE2, PACE3, PACE5).
func TestARestingLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"ends", "is cut off"} {
		t.Run(how, func(t *testing.T) {
			h := newHerd(t, 3, -1, oneCompany)
			leader, others := h.restingLeader()
			if how == "ends" {
				h.stop(leader)
			} else {
				h.isolate(leader, true)
				h.wait("its resignation", func() bool { return !h.nodes[leader].host.Replica(1).Leads() })
			}
			h.wait("another leader", func() bool {
				return h.nodes[others[0]].host.Replica(1).Leads() || h.nodes[others[1]].host.Replica(1).Leads()
			})
			h.rests(others...)
		})
	}
}

// A company rests without a follower that it cannot reach. When that is back it gets what it lacks, unasked (PACE1).
func TestAFollowerCatchesUpWithARestingLeader(t *testing.T) {
	t.Parallel()
	for _, how := range []string{"ends", "is cut off"} {
		t.Run(how, func(t *testing.T) {
			h := newHerd(t, 3, -1, oneCompany)
			leader, others := h.restingLeader()
			away := others[0]
			if how == "ends" {
				h.stop(away)
			} else {
				h.isolate(away, true)
			}
			must[message.Allocation](t)(h.nodes[leader].heap.Malloc(t.Context(), 5))
			h.rests(leader, others[1])
			if how == "ends" {
				h.start(away, true)
			} else {
				h.isolate(away, false)
			}
			h.wait("the allocation", func() bool { return h.nodes[away].host.Replica(1).Status().Count == 1 })
			h.rests(0, 1, 2)
		})
	}
}
