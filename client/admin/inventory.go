package admin

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"dmalloc/client/control"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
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
	// InTables is the part of Stored that keys and values take.
	InTables uint64 `json:"-"`
	// Held is set while the company is under the injected fault `raft hold`.
	Held bool `json:"held,omitempty"`
	// Repairs are the cases of damage in its replicas that are open or recent.
	Repairs []health.Repair `json:"repairs,omitempty"`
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

// homeTimeout is how long the client's home node, normally the one that the user connected to, may give no sign of life before
// another node substitutes for it.
const homeTimeout = time.Second

// Directory fetches the cluster's metadata from a node: the nodes, the companies and the settings. If no node answers, it
// returns the cached copy. Either may lack the latest changes. Callers must not modify the result.
func (ac AdminClient) Directory(ctx context.Context) (*message.Directory, error) {
	if err := scope.Refuse(ctx); err != nil {
		return ac.rpc.Directory(), err
	}
	ac.rpc.Refresh(ctx)
	return ac.rpc.Directory(), ctx.Err()
}

// refreshQuickly updates the cached directory, with a time limit. Without one, Refresh would wait for each paused node in turn.
func (ac AdminClient) refreshQuickly(ctx context.Context) {
	ctx, cancel := ac.rpc.WithTimeout(ctx, rpc.StatusTimeout)
	defer cancel()
	ac.rpc.Refresh(ctx)
}

// nodeStatuses returns the status of each node that answers. It also picks a substitute if the home node is down.
func (ac AdminClient) nodeStatuses(ctx context.Context) map[message.NodeID]message.NodeStatus {
	all := map[message.NodeID]message.NodeStatus{}
	ac.rpc.Broadcast(ctx, message.STATUS, func(n message.NodeID, a *message.Message) {
		var s message.NodeStatus
		if json.Unmarshal(a.Data, &s) == nil {
			all[n] = s
		}
	})
	ac.rpc.ChooseHome(func(n message.NodeID) (alive bool) {
		if _, answers := all[n]; answers {
			return true
		}
		// The current home node may miss one reply without being replaced.
		return n == ac.rpc.Home() && time.Since(ac.rpc.LastHeard(n)) < homeTimeout
	})
	return all
}

// Nodes lists the cluster's nodes, including dead ones.
func (ac AdminClient) Nodes(ctx context.Context) ([]control.Node, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}

	var processes []control.Node
	if ac.launcher.States != nil {
		processes, _ = ac.launcher.States(ctx) // on failure, the nodes' own reports are enough
	}
	ac.refreshQuickly(ctx) // the membership may have changed
	statuses := ac.nodeStatuses(ctx)
	d := ac.rpc.Directory()

	present := d.Present()
	nodes := make([]control.Node, len(present))
	for i, n := range present {
		out := control.Node{
			ID:      n.ID,
			State:   "unknown", // the launcher does not list nodes that joined by themselves
			Address: n.Address,
			HTTP:    n.HTTP,
			Host:    n.Host,
			Zone:    n.Zone,
			Boot:    n.Boot,
			Leaving: n.Leaving,
			Leads:   []message.CompanyID{},
			Owns:    ownedCompanies(d, n.ID),
		}
		addLauncherReport(&out, processes)

		// The launcher's state wins: a reply may have been in flight when the process stopped.
		stopped := out.State == "paused" || out.State == "dead"
		if status, ok := statuses[n.ID]; ok && !stopped {
			addOwnReport(&out, status)
		}

		out.Detector, out.DetectorMS = detectorVerdict(n.ID, statuses)
		nodes[i] = out
	}
	return nodes, ctx.Err()
}

// ownedCompanies returns the companies in which a node has a replica that has finished joining. It leaves out the directory.
func ownedCompanies(d *message.Directory, node message.NodeID) []message.CompanyID {
	owned := []message.CompanyID{}
	for _, c := range d.Companies[1:] { // company 0 is the directory
		for _, o := range c.Owners {
			if o.Node == node && !o.Joining {
				owned = append(owned, c.ID)
			}
		}
	}
	return owned
}

// addLauncherReport adds to n what the launcher knows about its process, if processes lists it.
func addLauncherReport(n *control.Node, processes []control.Node) {
	for _, p := range processes {
		if p.ID != n.ID {
			continue
		}
		n.State = p.State
		n.Pid = p.Pid
		n.Work = p.Work
		n.Refusal = p.Refusal
		if p.Address != "" {
			n.Address = p.Address
			n.HTTP = p.HTTP
		}
	}
}

// addOwnReport adds to n the status that the node itself has reported.
func addOwnReport(n *control.Node, s message.NodeStatus) {
	if n.State == "unknown" {
		n.State = "alive"
	}
	n.Pid = s.Pid
	n.Address = s.Address
	n.HTTP = s.HTTP
	n.Memory = s.Memory
	n.Boot = s.Boot
	n.Cache = s.Cache.Bytes
	n.MemoryUse = s.MemoryUse
	n.Work = s.Work
	n.ChangedByOthers = s.ChangedByOthers

	for _, r := range s.Replicas {
		leads := r.Leader != nil && *r.Leader == n.ID
		if leads && r.Company != 0 { // like Owns, the list leaves out the directory
			n.Leads = append(n.Leads, r.Company)
		}
	}
}

// detectorVerdict returns the state that most failure detectors report for the node id, and the longest time for which one has
// reported it. Each node's status includes its failure detector's view of all nodes.
func detectorVerdict(id message.NodeID, statuses map[message.NodeID]message.NodeStatus) (state string, forMS int64) {
	votes := map[string]int{}
	longest := map[string]int64{}
	for from, s := range statuses {
		if from == id && len(statuses) > 1 {
			continue // a node's view of itself counts only if no other node answers
		}
		for _, view := range s.Detector {
			if view.Node == id {
				votes[view.State]++
				longest[view.State] = max(longest[view.State], view.ForMS)
			}
		}
	}
	if _, answers := statuses[id]; answers && len(votes) > 0 {
		votes["alive"]++ // its own vote, so that the majority side of a partition is not outvoted
	}

	for candidate, n := range votes {
		winsTie := n == votes[state] && candidate > state // so that the result does not depend on the map's order
		if n > votes[state] || winsTie {
			state = candidate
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
	d := ac.rpc.Directory()

	out := make([]Company, len(d.Companies))
	for i, c := range d.Companies {
		out[i] = describeCompany(d, c, statuses)
	}

	// Ask every node, because one that has found damage may have ceased to be an owner.
	for _, n := range d.Nodes {
		for _, r := range health.RecentRepairs(statuses[n.ID]) {
			if int(r.Company) < len(out) { // the node may know a newer directory
				out[r.Company].Repairs = append(out[r.Company].Repairs, r)
			}
		}
	}
	return out, ctx.Err()
}

// describeCompany combines the directory's entry for c with the reports of its owners.
func describeCompany(d *message.Directory, c message.Company, statuses map[message.NodeID]message.NodeStatus) Company {
	out := Company{ID: c.ID, Base: c.Base, Limit: c.Limit, Capacity: c.Capacity}
	var applied uint64 // the highest index that a voter has applied
	following := 0     // the voters that answer and are not stranded
	for _, o := range c.Owners {
		if !o.Joining {
			out.Owners = append(out.Owners, o.Node)
		}
		if o.Joining || o.Leaving {
			move := Moving{Node: o.Node, Replica: o.Replica, Instead: o.Instead, Leaving: o.Leaving}
			out.Moves = append(out.Moves, move)
		}

		// Find this owner's replica in its node's report.
		status, ok := statuses[o.Node]
		if !ok {
			continue
		}
		for _, r := range status.Replicas {
			if r.Company != c.ID || r.Replica != o.Replica {
				continue
			}
			if o.Joining { // a learner: it has no vote, and its state lags
				out.Moves[len(out.Moves)-1].Applied = r.Applied // the last move is that of o
				continue
			}

			out.Held = out.Held || r.Held
			out.Alive++
			// A replica is stranded if it has been without a leader for longer than an election takes.
			if !health.Stranded(r) {
				following++
			}

			// The usage comes from the most up-to-date replica.
			if r.Applied >= applied {
				applied = r.Applied
				out.Used = r.Used
				out.Stored = r.Stored
				out.InTables = r.InTables
				out.Room = r.Room
				out.Allocations = r.Count
				out.Occupied = ring.Occupied(r)
				out.Loading = status.Work != ""
			}

			// Trust only the leader's own claim: a follower may not have noticed its death yet.
			claimsToLead := r.Leader != nil && *r.Leader == o.Node
			if claimsToLead && r.Term >= out.Term {
				leader := o.Node
				out.Leader = &leader
				out.Term = r.Term
			}
		}
	}

	if hasMajority := following*2 > len(out.Owners); !hasMajority {
		out.Leader = nil // without a majority it cannot serve, even if it claims to lead
	}
	for j := range out.Moves {
		out.Moves[j].Of = applied
	}
	out.Missing = max(0, ring.Wanted(d, c.ID)-out.Alive) // Wanted is the number of owners that the company should have
	return out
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
