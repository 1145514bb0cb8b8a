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
func (h host) Applied(id message.CompanyID, a *company.Applied) {
	if id == 0 {
		h.n.loadLocalDirectory()
	}
	h.n.services.Applied(id, a)
	h.n.table.Changed(id, a.Changed, a.Log)
}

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

// loadLocalDirectory adopts the directory from this node's own replica of company 0, if it has one.
func (n *Node) loadLocalDirectory() {
	if n.owners == nil {
		return
	}
	r := n.owners.Replica(0)
	if r == nil {
		return
	}
	r.View(func(m owner.Machine) {
		if d, ok := m.(*owner.Directory); ok {
			n.adoptDirectory(d.Current())
		}
	})
}

// adoptDirectory makes d the cached directory, unless d is older. It applies the local overrides to a copy, and notifies the
// components that depend on the directory.
func (n *Node) adoptDirectory(d *message.Directory) {
	for {
		old := n.directory.Load()
		if old != nil && d.Epoch < old.Epoch {
			return
		}
		if n.directorySource.Load() == d && old.Epoch == d.Epoch { // unchanged, as at every tick of an idle node
			n.dropOldGenerations(old)
			n.learnRegisters(old) // an earlier attempt to save them may have failed
			return
		}

		complete := n.open.Load() // everything that depends on the directory exists
		next := n.withOverrides(d, old)
		n.dropOldGenerations(next) // before any other node can learn that this one has the directory
		if !n.directory.CompareAndSwap(old, next) {
			continue
		}

		if n.table != nil {
			n.table.SetDirectory(next)
		}
		if n.keeper != nil {
			n.learnRegisters(next)
		}
		n.updatePeers(false)
		if complete {
			n.directorySource.Store(d)
		}
		if old == nil || old.Epoch != next.Epoch {
			n.services.Learn(next)
			n.wakeReconciler()
		}
		return
	}
}

// withOverrides returns a copy of d with this process's addresses and settings. Addresses that d lacks come from old, if not nil.
func (n *Node) withOverrides(d, old *message.Directory) *message.Directory {
	next := d.Clone()
	for i := range next.Nodes {
		if next.Nodes[i].Address == "" && old != nil && i < len(old.Nodes) {
			next.Nodes[i].Address = old.Nodes[i].Address
			next.Nodes[i].HTTP = old.Nodes[i].HTTP
		}
	}
	n.overrideAddresses(next)
	n.overrideSettings(next)
	return next
}

// dropOldGenerations drops this node's leases and preallocated blocks in companies that have started a new generation.
func (n *Node) dropOldGenerations(d *message.Directory) {
	if n.holder != nil {
		n.holder.DropStale(d)
	}
	if n.runs != nil {
		n.runs.DropStale(d)
	}
}

// encodedDirectory caches the JSON encoding of a directory.
type encodedDirectory struct {
	directory *message.Directory
	json      []byte
}

// encodeDirectory returns d as JSON. It caches the result, because all nodes fetch the directory when it changes. The caller must
// not modify the result.
func (n *Node) encodeDirectory(d *message.Directory) []byte {
	e := n.directoryJSON.Load()
	if e == nil || e.directory != d {
		e = &encodedDirectory{d, message.JSON(d)}
		n.directoryJSON.Store(e)
	}
	return e.json
}

// overrideSettings copies into d the settings that may change between starts. They belong to the process, and are not in the
// directory's log.
func (n *Node) overrideSettings(d *message.Directory) {
	s := &n.cfg.Settings
	d.Settings.ReplaceAfter = s.ReplaceAfter
	d.Settings.Cache = s.Cache
	d.Settings.WriteBack = s.WriteBack
	d.Settings.Runs = s.Runs
	d.Settings.Acks = s.Acks
}

// onLeaderChange records a change of leadership in the election history.
func (n *Node) onLeaderChange(id message.CompanyID, term uint64, leader message.NodeID) {
	if n.raftState.Observe(id, term, leader) && leader != message.NoNode {
		events.Elected(n.cfg.Log, id, term, leader)
	}
	n.statusWatch.Notify()
}

// forgetLeader records that a company's leader is unknown, because the local replica was deleted and sees no more elections.
func (n *Node) forgetLeader(id message.CompanyID) {
	n.raftState.Update(func(h *election.History) bool {
		h.End(id, election.ByNobody)
		_, term, ok := h.WhoIs(id)
		return ok && h.Observe(id, term, message.NoNode, n.now().UnixMilli())
	})
}

// pageTableSource gives the page table access to a replica's state.
type pageTableSource struct{ r *owner.Replica }

func (s pageTableSource) Extents(from message.Addr, n int) (out []sqlview.Extent) {
	s.view(func(c *company.Company) {
		for _, x := range c.Extents(from, n) {
			out = append(out, extentRow(x))
		}
	})
	return out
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

func (s pageTableSource) Leases() (out []message.Lease) {
	s.view(func(c *company.Company) { out = c.Leases(0, 0, math.MaxInt) })
	return out
}

func (s pageTableSource) view(f func(c *company.Company)) { service.View(s.r, f) }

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
