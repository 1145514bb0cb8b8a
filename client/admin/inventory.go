package admin

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/client/control"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/core/observe/health"
	"dmalloc/message"
)

// Company describes a company (a shard, replicated by one Raft group). It combines the directory's entry with the reports of
// the owners.
type Company struct {
	ID          message.CompanyID `json:"id"`
	Base        message.Addr      `json:"base"`
	Limit       message.Addr      `json:"limit"`
	Owners      []message.NodeID  `json:"owners"`
	Leader      *message.NodeID   `json:"leader"` // nil while it has none
	Term        uint64            `json:"term"`
	Used        uint64            `json:"used"`
	Capacity    uint64            `json:"capacity"`
	Room        uint64            `json:"room"` // the largest allocation that fits into it
	Allocations uint64            `json:"allocations"`
	Alive       int               `json:"alive"` // owners that answer
	// Missing is how many more owners should be answering. Moves lists the membership changes in progress.
	Missing int      `json:"missing,omitempty"`
	Moves   []Moving `json:"moves,omitempty"`
	// Stored is the bytes that allocations, keys and values take. Unlike Used, it leaves out the gaps between values.
	Stored uint64 `json:"stored,omitempty"`
	// InTables is the part of Stored that keys and values take. Older nodes do not report it.
	InTables uint64 `json:"-"`
	// Held is set while the company is under the injected fault `raft hold`.
	Held bool `json:"held,omitempty"`
	// Occupied is the part of the capacity that the company cannot give up. Unlike Used, it counts partly used pages in full.
	Occupied uint64 `json:"-"`
	// Loading is set if the owner that reported the usage is busy with long work, so that it may not have all the data yet.
	Loading bool `json:"-"`
}

// Moving describes a replica that is joining or leaving a company.
type Moving struct {
	Node    message.NodeID `json:"node"`
	Replica uint64         `json:"replica"`
	Instead uint64         `json:"instead,omitempty"` // the replica that it replaces
	Leaving bool           `json:"leaving,omitempty"` // it is leaving, or has failed to join
	Applied uint64         `json:"applied"`           // for a joining replica, the index of its last log entry
	Of      uint64         `json:"of"`                // the index of the company's last log entry
}

// homeTimeout is how long the home node may give no sign of life before another node substitutes for it.
const homeTimeout = time.Second

// Directory fetches the cluster's metadata from a node: the nodes, the companies and the settings. If no node answers, it
// returns the cached copy. Either may lack the latest changes. Callers must not modify the result.
func (ac AdminClient) Directory(ctx context.Context) (*message.Directory, error) {
	if err := scope.Refuse(ctx); err != nil {
		return ac.backend.Directory(), err
	}
	ac.backend.Refresh(ctx)
	return ac.backend.Directory(), ctx.Err()
}

// refreshQuickly bounds Refresh, which would wait for one paused node after another.
func (ac AdminClient) refreshQuickly(ctx context.Context) {
	ctx, cancel := rpc.WithTimeout(ctx, ac.backend, rpc.StatusTimeout)
	defer cancel()
	ac.backend.Refresh(ctx)
}

// nodeStatuses returns the status of each node that answers. It also picks a substitute if the home node is down.
func (ac AdminClient) nodeStatuses(ctx context.Context) map[message.NodeID]message.NodeStatus {
	all := map[message.NodeID]message.NodeStatus{}
	rpc.Broadcast(ctx, ac.backend, message.STATUS, func(n message.NodeID, a *message.Message) {
		var s message.NodeStatus
		if json.Unmarshal(a.Data, &s) == nil {
			all[n] = s
		}
	})
	ac.backend.ChooseHome(func(n message.NodeID) bool {
		_, answers := all[n]
		return answers || n == ac.backend.Home() && time.Since(ac.backend.LastHeard(n)) < homeTimeout
	})
	return all
}

// Nodes lists the cluster's nodes, including dead ones.
func (ac AdminClient) Nodes(ctx context.Context) ([]control.Node, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var processes []control.Node
	if ac.backend.Launcher().States != nil {
		processes, _ = ac.backend.Launcher().States(ctx) // on failure, the nodes' own reports are enough
	}
	ac.refreshQuickly(ctx) // the membership may have changed
	statuses := ac.nodeStatuses(ctx)
	d := ac.backend.Directory()
	present := d.Present()
	nodes := make([]control.Node, len(present))
	defer func() {
		for i := range nodes {
			nodes[i].Detector, nodes[i].DetectorMS = detectorVerdict(nodes[i].ID, statuses)
		}
	}()
	for i, n := range present {
		out := control.Node{ID: n.ID, State: "dead", Address: n.Address, HTTP: n.HTTP, Host: n.Host, Zone: n.Zone, Boot: n.Boot, Leaving: n.Leaving, Leads: []message.CompanyID{}, Owns: []message.CompanyID{}}
		// The launcher does not list nodes that joined by themselves.
		if !slices.ContainsFunc(processes, func(p control.Node) bool { return p.ID == n.ID }) {
			out.State = "unknown"
		}
		for _, p := range processes {
			if p.ID == n.ID {
				out.State, out.Pid, out.Work = p.State, p.Pid, p.Work
				if p.Address != "" {
					out.Address, out.HTTP = p.Address, p.HTTP
				}
			}
		}
		// The launcher's state wins: a reply may have been in flight when the process stopped.
		if s, ok := statuses[n.ID]; ok && out.State != "paused" && out.State != "dead" {
			if out.State == "unknown" {
				out.State = "alive"
			}
			out.Pid, out.Address, out.HTTP, out.Memory, out.Boot, out.Cache = s.Pid, s.Address, s.HTTP, s.Memory, s.Boot, s.Cache.Bytes
			out.MemoryUse, out.Work = s.MemoryUse, s.Work
			for _, r := range s.Replicas {
				if r.Company != 0 && r.Leader != nil && *r.Leader == n.ID {
					out.Leads = append(out.Leads, r.Company)
				}
			}
		}
		for _, c := range d.Companies[1:] { // skip the directory
			for _, o := range c.Owners {
				if o.Node == n.ID && !o.Joining {
					out.Owns = append(out.Owns, c.ID)
				}
			}
		}
		nodes[i] = out
	}
	return nodes, ctx.Err()
}

// detectorVerdict returns the state that most failure detectors report for a node, and the longest time for which one has
// reported it.
func detectorVerdict(id message.NodeID, statuses map[message.NodeID]message.NodeStatus) (state string, forMS int64) {
	votes, longest := map[string]int{}, map[string]int64{}
	for from, s := range statuses {
		for _, b := range s.Detector {
			if b.Node == id && (from != id || len(statuses) == 1) {
				votes[b.State]++
				longest[b.State] = max(longest[b.State], b.ForMS)
			}
		}
	}
	if _, answers := statuses[id]; answers && len(votes) > 0 {
		votes["alive"]++ // its own vote, so that the majority side of a partition is not outvoted
	}
	for s, n := range votes {
		if n > votes[state] || n == votes[state] && s > state {
			state = s
		}
	}
	return state, longest[state]
}

// Companies lists the owners, leader and usage of each company. Company 0, the directory, comes first.
func (ac AdminClient) Companies(ctx context.Context) ([]Company, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	ac.refreshQuickly(ctx) // a stale directory would have the old IDs of replaced replicas
	statuses := ac.nodeStatuses(ctx)
	d := ac.backend.Directory()
	out := make([]Company, len(d.Companies))
	for i, c := range d.Companies {
		x := Company{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
		applied, following := uint64(0), 0
		for _, o := range c.Owners {
			if !o.Joining {
				x.Owners = append(x.Owners, o.Node)
			}
			if o.Joining || o.Leaving {
				x.Moves = append(x.Moves, Moving{Node: o.Node, Replica: o.Replica, Instead: o.Instead, Leaving: o.Leaving})
			}
			s, ok := statuses[o.Node]
			if !ok {
				continue
			}
			for _, r := range s.Replicas {
				if r.Company != c.ID || r.Replica != o.Replica {
					continue
				}
				if o.Joining { // a learner: it has no vote, and its state lags
					x.Moves[len(x.Moves)-1].Applied = r.Applied
					continue
				}
				x.Held = x.Held || r.Held
				if x.Alive++; !health.Stranded(r) {
					following++
				}
				if r.Applied >= applied {
					applied, x.Used, x.Stored, x.InTables, x.Room, x.Allocations = r.Applied, r.Used, r.Stored, r.InTables, r.Room, r.Count
					x.Occupied = ring.Occupied(r)
					x.Loading = s.Work != ""
				}
				// Trust only the leader's own claim: a follower may not have noticed its death yet.
				if r.Leader != nil && *r.Leader == o.Node && r.Term >= x.Term {
					node := o.Node
					x.Leader, x.Term = &node, r.Term
				}
			}
		}
		if following*2 <= len(x.Owners) {
			x.Leader = nil // without a majority it cannot serve, even if it claims to lead
		}
		for j := range x.Moves {
			x.Moves[j].Of = applied
		}
		x.Missing = max(0, ring.Wanted(d, c.ID)-x.Alive)
		out[i] = x
	}
	return out, ctx.Err()
}

// Lacking returns how many live owners a company is short of [ring.Wanted]. An owner does not count if another replica is joining
// on the same node, because that means that the node has lost its disk.
func Lacking(d *message.Directory, id message.CompanyID, alive func(message.NodeID) bool) int {
	c := d.Company(id)
	if c == nil {
		return 0
	}
	lacks := ring.Wanted(d, id)
	for _, o := range c.Owners {
		lost := slices.ContainsFunc(c.Owners, func(j message.Owner) bool { return j.Joining && j.Node == o.Node })
		if !o.Joining && !lost && alive(o.Node) {
			lacks--
		}
	}
	return max(0, lacks)
}
