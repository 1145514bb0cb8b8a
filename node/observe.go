package node

import (
	"math"

	"dmalloc/election"
	"dmalloc/internal/core/company"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/sqlview"
	"dmalloc/internal/server/observe/events"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// Applied and Restored make host an owner.Observer. They run on the goroutines that apply entries, and must not block.
// Applied passes the effects of a log entry to the cached directory (for company 0), the services and the page table.
func (h host) Applied(id message.CompanyID, a *company.Applied) {
	if id == 0 {
		h.n.loadLocalDirectory()
	}
	h.n.services.Applied(id, a)
	h.n.table.Changed(id, a.Changed, a.Log)
}

// Restored is called when a replica's whole state has been replaced by a Raft snapshot.
func (h host) Restored(id message.CompanyID) {
	if id == 0 {
		h.n.loadLocalDirectory()
		return
	}
	h.n.services.Restored(id)
	if r := h.n.owners.Replica(id); r != nil {
		h.n.table.Attach(id, pageTableSource{r})
	}
}

// onLeaderChange records a change of leadership in the election history.
func (n *Node) onLeaderChange(id message.CompanyID, term uint64, leader message.NodeID) {
	changed := n.raftState.Observe(id, term, leader)
	if changed && leader != message.NoNode {
		events.Elected(n.cfg.Log, id, term, leader)
	}
	n.statusWatch.Notify()
}

// forgetLeader records that a company's leader is unknown, because the local replica was deleted and sees no more elections.
func (n *Node) forgetLeader(id message.CompanyID) {
	n.raftState.Update(func(h *election.History) (changed bool) {
		h.End(id, election.ByNobody) // ends the leader's tenure at its last sign, although nobody has seen it fail
		_, term, ok := h.WhoIs(id)
		return ok && h.Observe(id, term, message.NoNode, n.now().UnixMilli())
	})
}

// pageTableSource gives the page table access to a replica's state.
type pageTableSource struct{ r *owner.Replica }

func (s pageTableSource) Extents(from message.Addr, n int) (out []sqlview.Extent, err error) {
	err = service.View(s.r, func(c *company.Company) {
		for _, x := range c.Extents(from, n) {
			out = append(out, extentRow(x))
		}
	})
	return out, err
}

func (s pageTableSource) Summary() sqlview.Summary {
	st := s.r.Status()
	out := sqlview.Summary{
		Used:     st.Used,
		Capacity: st.Capacity,
		Leader:   message.NoNode,
		Term:     st.Term,
		Applied:  st.Applied,
	}
	if st.Leader != nil {
		out.Leader = *st.Leader
	}
	return out
}

func (s pageTableSource) Leases() (out []message.Lease, err error) {
	err = service.View(s.r, func(c *company.Company) { out = c.Leases(0, 0, math.MaxInt) }) // all, from the first address and token
	return out, err
}

func extentRow(x company.Extent) sqlview.Extent {
	return sqlview.Extent{
		Address:     x.Address,
		Size:        x.Size,
		State:       x.State,
		Home:        x.Home,
		HomeCompany: x.HomeCompany,
		Txn:         x.Txn,
		Blocks:      x.Blocks,
		Acks:        x.Acks,
	}
}
