package node

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/election"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/cluster/member"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/web"
	"dmalloc/internal/sys/wait"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// planTimeout limits one round of placement planning.
const planTimeout = 5 * time.Second

// How old the planner's measurement of the companies' usage may be. A move that does not fit is planned again and again, so an old
// one is good enough to keep waiting. A change needs a recent one, because clients may be adding data quickly.
const (
	usageAgeToWait = 5 * time.Second
	usageAgeToAct  = 200 * time.Millisecond
)

// planPlacement runs on the directory's leader. In the background, it proposes the next changes to the placement of replicas, in
// response to nodes that join, leave or stay dead. It relies on this node's own view of which nodes are dead. That is safe: if
// this node is the one that is partitioned, it has no majority and cannot commit a change.
func (n *Node) planPlacement() {
	r := n.owners.Replica(0)
	if r == nil || !r.Leads() || !n.planning.CompareAndSwap(false, true) {
		return
	}
	started := n.spawn(func() {
		defer n.planning.Store(false)
		n.planChanges(r)
	})
	if !started {
		n.planning.Store(false)
	}
}

// planChanges commits one planned change after another, until none is left or the round's time is up. r is the directory's replica.
func (n *Node) planChanges(r *owner.Replica) {
	ctx, cancel := wait.Within(n.ctx, planTimeout)
	defer cancel()
	for ctx.Err() == nil && r.Leads() {
		c := n.nextChange(directoryOf(r))
		if c.Op == message.NONE {
			return
		}
		if c.Op == message.GONE && n.stillNeeded(ctx, c.Node) {
			return
		}

		if err := n.commitPlanned(c); err != nil {
			if message.CodeOf(err) != message.Stale && n.ctx.Err() == nil {
				n.cfg.Log.Warn("failed to plan a placement change", "change", c, "error", err)
			}
			return
		}
		if c.Op == message.MOVE {
			n.stats.MovesPlanned.Add(1)
		}
	}
}

// nextChange returns the planner's next change to d.
func (n *Node) nextChange(d *message.Directory) ring.Change {
	lost := n.lostNodes()
	beliefs := ring.Liveness{
		Dead:  func(id message.NodeID) bool { return lost[id] },
		Down:  func(id message.NodeID) bool { return n.deadOrUnknown(id) || d.Nodes[id].DiskFull },
		Away:  n.notAlive,
		Stuck: n.membershipChanges.stuck(d, time.Now()),
		Used:  func() ring.Usage { return n.resources.EstimateUsage(usageAgeToWait) },
	}
	if ring.NextWith(d, beliefs).Op == message.NONE {
		return ring.Change{}
	}

	beliefs.Used = func() ring.Usage { return n.resources.EstimateUsage(usageAgeToAct) }
	return ring.NextWith(d, beliefs)
}

// commitPlanned commits a change to the directory. It has a timeout of its own, because measuring the usage during an outage can
// take most of a round.
func (n *Node) commitPlanned(c ring.Change) error {
	ctx, cancel := wait.Within(n.ctx, planTimeout)
	defer cancel()
	return n.heap.CommitPlanned(ctx, c)
}

// stillNeeded reports whether a leaving node may have data that the others lack. If so, it pauses, because it has asked every node.
func (n *Node) stillNeeded(ctx context.Context, id message.NodeID) bool {
	// The others count a copy until they find it damaged, so they read their snapshots last of all. If that outlasts ctx, they
	// continue, and a later round has the result.
	needed := n.othersLack(ctx, id) || n.heap.VerifySnapshots(ctx, message.AllSnapshots) != nil || n.othersLack(ctx, id)
	if needed {
		wait.Sleep(ctx, reconcileInterval)
	}
	return needed
}

// othersLack reports whether the other nodes may lack data that a node has.
func (n *Node) othersLack(ctx context.Context, id message.NodeID) bool {
	report, err := n.heap.Status(ctx)
	why, _ := report.Needs(id)
	return why != "" || err != nil
}

// stuckAfter is how long a company's membership change may last before other changes stop waiting for it. If the replica is merely
// slow to catch up, the cost is the network traffic of concurrent moves.
const stuckAfter = time.Minute

// membershipChanges tracks the membership changes in progress, by company.
type membershipChanges map[message.CompanyID]membershipChange

type membershipChange struct {
	replica uint64 // the replica that is joining or leaving
	since   time.Time
}

// stuck updates s from d, and returns a function that reports whether a company's current change has lasted for stuckAfter.
func (s membershipChanges) stuck(d *message.Directory, now time.Time) func(message.CompanyID) bool {
	for i := range d.Companies {
		c := &d.Companies[i]
		at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Joining || o.Leaving })
		if at < 0 {
			delete(s, c.ID)
		} else if r := c.Owners[at].Replica; s[c.ID].replica != r {
			s[c.ID] = membershipChange{r, now}
		}
	}
	return func(id message.CompanyID) bool {
		x, inProgress := s[id]
		return inProgress && now.Sub(x.since) >= stuckAfter
	}
}

// directoryOf returns the current state of a local replica of the directory.
func directoryOf(r *owner.Replica) (d *message.Directory) {
	r.View(func(m owner.Machine) {
		if s, ok := m.(*owner.Directory); ok {
			d = s.Current()
		}
	})
	return d
}

// lostNodes returns the nodes that have been dead long enough to be replaced. For that whole time, the failure detector must have
// considered them dead or unknown, and the transport must have received nothing from them.
func (n *Node) lostNodes() map[message.NodeID]bool {
	ms, enabled := n.cfg.Settings.ReplacementDelay() // from the process, because settings that may change between starts are not in the log
	if !enabled || n.held.Load() != nil {            // a user who steps through Raft leaves nodes down on purpose
		return nil
	}

	replaceAfter := time.Duration(ms) * time.Millisecond
	lost := map[message.NodeID]bool{}
	for _, s := range n.members.View() {
		down := s.Node != n.cfg.ID && (s.State == member.Dead || s.State == member.Unknown)
		if down && time.Since(s.Since) >= replaceAfter && time.Since(n.transport.Heard(s.Node)) >= replaceAfter {
			lost[s.Node] = true
		}
	}
	return lost
}

// notAlive reports whether the failure detector has another node in any state other than alive.
func (n *Node) notAlive(id message.NodeID) bool {
	return id != n.cfg.ID && n.members.State(id) != member.Alive
}

// deadOrUnknown reports whether a node is believed dead, or has not been heard from since this node started.
func (n *Node) deadOrUnknown(id message.NodeID) bool {
	s := n.members.State(id)
	return id != n.cfg.ID && (s == member.Dead || s == member.Unknown)
}

// dead reports whether the failure detector considers a node dead.
func (n *Node) dead(id message.NodeID) bool { return n.members.State(id) == member.Dead }

// hasSuspectOwner reports whether the failure detector is undecided about one of a company's owners. No replica is removed then.
func (n *Node) hasSuspectOwner(c *message.Company) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool {
		return n.members.State(o.Node) == member.Suspect
	})
}

// recordMembership reports the outcome for a replica, and the company's current voters, to the directory.
func (n *Node) recordMembership(ctx context.Context, r *owner.Replica, s ring.Step, members ring.Members) {
	move := message.Move{
		Company: r.ID,
		Node:    s.Node,
		Replica: s.Replica,
		Voters:  slices.Sorted(maps.Keys(members.Voting)),
	}
	if s.Kind == ring.Forget {
		move.Node = message.NoNode
	}
	if err := n.heap.Change(ctx, message.REPLACE, move); err != nil {
		return
	}

	if s.Kind == ring.Record {
		n.stats.MovesDone.Add(1)
		n.preferredPending[r.ID] = true
	}
	n.refreshDirectory()
}

// transferToPreferred transfers the leadership of a new or moved company to its preferred owner, the first in the directory.
// Otherwise the node that joined last would lead nothing. It does so only once, so that it does not undo `lead` or later
// elections.
func (n *Node) transferToPreferred(r *owner.Replica) {
	c := n.directory.Load().Company(r.ID)
	if !n.preferredPending[r.ID] || c == nil || c.Changing() || n.changeInProgress() {
		return
	}

	first := c.Owners[0]
	switch {
	case ownedByMaster(n.directory.Load(), c): // the master claims the leadership itself
		delete(n.preferredPending, r.ID)
	case first.Node == n.cfg.ID || n.cfg.Settings.Learn || n.members.State(first.Node) != member.Alive:
		delete(n.preferredPending, r.ID)
	default:
		ctx, cancel := wait.Within(n.ctx, time.Second)
		defer cancel()
		applied := r.Status().Applied
		if n.heap.Applied(ctx, first.Node, r.ID, first.Replica) >= applied {
			n.transferLeadership(r, first, election.Rebalance) // a failure is harmless, because the company still has a leader
			delete(n.preferredPending, r.ID)
		}
	}
}

// reconcileCapacity proposes the capacity that the directory specifies for a company that this node leads. Existing allocations
// are kept, so a reduction may have to wait.
func (n *Node) reconcileCapacity(r *owner.Replica) {
	c := n.directory.Load().Company(r.ID)
	if r.ID == 0 || c == nil || !r.NeedsResize(n.resources.Capacity(c)) {
		return
	}

	m := message.New(message.CAPACITY)
	m.Company = r.ID
	m.Value = n.resources.Capacity(c)
	n.documents.Propose(r, m, func(*message.Message) {}) // a failure is retried at the next tick
}

// awaitsCapacity reports whether a company is so new that reconcileCapacity has not given it a capacity. Clients already find it
// in the directory, and it would refuse their keys as if it were full.
func (n *Node) awaitsCapacity(r *owner.Replica) bool {
	if r.HasCapacity() {
		return false
	}
	c := n.directory.Load().Company(r.ID)
	return c != nil && c.Capacity > 0
}

// writePlacementMetrics writes the number of planned moves, the number of under-replicated companies, and the number of missing
// owners of each company that this node leads.
func (n *Node) writePlacementMetrics(w io.Writer) {
	fmt.Fprintf(w, "dmalloc_moves_total %d\n", n.stats.MovesPlanned.Load())
	fmt.Fprintf(w, "dmalloc_companies_under_replicated %d\n", len(n.underReplicated()))
	d := n.directory.Load()
	for _, r := range n.owners.Replicas() {
		if d.Company(r.ID) == nil || !r.Leads() {
			continue
		}
		fmt.Fprintf(w, "dmalloc_company_missing_owners{company=\"%s\"} %d\n", r.ID, client.Lacking(d, r.ID, n.notDead))
	}
}

// notDead reports whether a node is this one or is not considered dead. It needs no grace period, because the failure detector has
// already waited before it declares a node dead.
func (n *Node) notDead(id message.NodeID) bool { return id == n.cfg.ID || !n.dead(id) }

// underReplicated lists the companies, including the directory, that have too few live owners in this node's view. They keep
// serving as long as they have a majority.
func (n *Node) underReplicated() (all []web.UnderReplicated) {
	d := n.directory.Load()
	for i := range d.Companies {
		id := d.Companies[i].ID
		if lacks := client.Lacking(d, id, n.notDead); lacks > 0 {
			all = append(all, web.UnderReplicated{Company: id, Missing: lacks})
		}
	}
	return all
}

// directoryMayBeStale reports whether this node must fetch the directory from others instead of trusting its own replica. That is
// so if it has no replica, or if its replica has no leader because the node is partitioned or was replaced while it was down. It
// is also so while the directory's membership changes, because Raft stops sending to a removed replica without notifying it.
func (n *Node) directoryMayBeStale() bool {
	r := n.owners.Replica(0)
	if r == nil || n.directory.Load().Companies[0].Changing() {
		return true
	}
	_, _, known := r.Leader()
	return !known
}

// topology returns the number of nodes and the direct links between them. If this node is not in d yet, it gets a link to every
// node, because it could not fetch a newer directory otherwise.
func (n *Node) topology(d *message.Directory) (int, []message.Edge) {
	if int64(n.cfg.ID) >= int64(len(d.Nodes)) {
		d = d.Clone()
		for id := len(d.Nodes); id <= int(n.cfg.ID); id++ {
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(id)})
		}
	}
	return len(d.Nodes), d.Links()
}

// updatePeers passes changes of the node list and of addresses to the transport and the failure detector. With force, it sets the
// addresses even if they are unchanged, so that a report from the launcher makes the transport redial unreachable nodes at once.
func (n *Node) updatePeers(force bool) {
	if n.transport == nil {
		return
	}
	n.peersMu.Lock()
	defer n.peersMu.Unlock()

	d := n.directory.Load()
	peers := map[message.NodeID]transport.Peer{}
	ids := []message.NodeID{}
	put := func(x message.Node) {
		if x.ID == n.cfg.ID || x.Address == "" {
			return
		}
		if old, ok := peers[x.ID]; !ok || x.Incarnation >= old.Incarnation {
			peers[x.ID] = transport.Peer{Address: x.Address, Incarnation: x.Incarnation}
		}
	}
	for _, x := range d.Nodes {
		put(x) // including a removed node, which may still ask whether it was removed
		if !x.Gone {
			ids = append(ids, x.ID)
		} else if x.ID == n.cfg.ID {
			n.leftOnce.Do(func() { close(n.left) })
		}
	}
	for _, x := range n.addressOverrides(d) {
		put(x)
	}

	if force || !maps.Equal(peers, n.peers) {
		n.peers = peers
		n.transport.SetPeers(peers)
	}
	if !slices.Equal(ids, n.nodeIDs) {
		n.nodeIDs = ids
		n.transport.SetTopology(n.topology(d))
		if n.members != nil {
			n.members.SetNodes(ids)
		}
	}
}
