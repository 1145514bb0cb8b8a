package node

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/member"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/web"
	"dmalloc/internal/transport"
	"dmalloc/message"
)

// planTimeout is how long one round of planning may take.
const planTimeout = 5 * time.Second

// planPlacement has the directory's leader propose the next changes: where nodes come, go, and stay dead for long. What it
// says of the dead is its own view; when it is cut off itself it can change nothing, for it has no majority.
func (n *Node) planPlacement() {
	r := n.owners.Replica(0)
	if r == nil || !r.Leads() || !n.planning.CompareAndSwap(false, true) {
		return
	}
	started := n.spawn(func() {
		defer n.planning.Store(false)
		ctx, cancel := context.WithTimeout(n.ctx, planTimeout)
		defer cancel()
		for ctx.Err() == nil && r.Leads() {
			d := directoryOf(r)
			lost := n.lostNodes()
			c := ring.NextBeside(d, ring.Beliefs{Dead: func(id message.NodeID) bool { return lost[id] }, Down: n.deadOrUnknown, Away: n.notAlive, Stuck: n.membershipChanges.stuck(d, time.Now())})
			if c.Op == message.NONE {
				return
			}
			if err := n.heap.Carry(ctx, c); err != nil {
				if message.CodeOf(err) != message.Stale && n.ctx.Err() == nil {
					n.cfg.Log.Warn("failed to plan a placement change", "change", c, "error", err)
				}
				return
			}
			if c.Op == message.MOVE {
				n.stats.MovesPlanned.Add(1)
			}
		}
	})
	if !started {
		n.planning.Store(false)
	}
}

// stuckAfter is how long a change of a company's owners may last before others need not wait for it. Who catches up for
// longer costs the network that much more.
const stuckAfter = time.Minute

// membershipChanges are those of companies' owners that are under way, and since when the planner has seen them.
type membershipChanges map[message.CompanyID]membershipChange

type membershipChange struct {
	replica uint64 // who joins or leaves
	since   time.Time
}

// stuck says of which companies the same change lasts for too long.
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

// directoryOf is the directory as this node's replica of it has it.
func directoryOf(r *owner.Replica) (d *message.Directory) {
	r.View(func(m owner.Machine) {
		if s, ok := m.(*owner.Directory); ok {
			d = s.Current()
		}
	})
	return d
}

// lostNodes are the nodes that have been dead for so long that others take their places: the failure detector says so, and
// nothing was heard of them by any way.
func (n *Node) lostNodes() map[message.NodeID]bool {
	ms, enabled := n.cfg.Settings.Patience() // what may change from start to start is not in the log
	if !enabled {
		return nil
	}
	replaceAfter, lost := time.Duration(ms)*time.Millisecond, map[message.NodeID]bool{}
	for _, s := range n.members.View() {
		if s.Node != n.cfg.ID && (s.State == member.Dead || s.State == member.Unknown) && time.Since(s.Since) >= replaceAfter && time.Since(n.transport.Heard(s.Node)) >= replaceAfter {
			lost[s.Node] = true
		}
	}
	return lost
}

// notAlive says whether a node is not known to be there now.
func (n *Node) notAlive(id message.NodeID) bool {
	return id != n.cfg.ID && n.members.State(id) != member.Alive
}

// deadOrUnknown reports whether a node is believed dead, or has not been heard from since this node started.
func (n *Node) deadOrUnknown(id message.NodeID) bool {
	s := n.members.State(id)
	return id != n.cfg.ID && (s == member.Dead || s == member.Unknown)
}

// dead says whether a node is believed dead, and unsure whether that is open for an owner: then nothing is removed.
func (n *Node) dead(id message.NodeID) bool { return n.members.State(id) == member.Dead }

func (n *Node) hasSuspectOwner(c *message.Company) bool {
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return n.members.State(o.Node) == member.Suspect })
}

// recordMembership tells the directory what has become of a replica, and who votes now.
func (n *Node) recordMembership(ctx context.Context, r *owner.Replica, s ring.Step, members ring.Members) {
	move := message.Move{Company: r.ID, Node: s.Node, Replica: s.Replica, Voters: slices.Sorted(maps.Keys(members.Voting))}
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

// transferToPreferred hands a company that was founded or has moved to its first owner: otherwise who came last leads nothing. It
// is done once, so that `lead` and elections have the last word.
func (n *Node) transferToPreferred(r *owner.Replica) {
	c := n.directory.Load().Company(r.ID)
	if !n.preferredPending[r.ID] || c == nil || c.Changing() || n.changeInProgress() {
		return
	}
	first := c.Owners[0]
	switch {
	case ownedByMaster(n.directory.Load(), c): // the master takes it by itself
		delete(n.preferredPending, r.ID)
	case first.Node == n.cfg.ID || n.members.State(first.Node) != member.Alive:
		delete(n.preferredPending, r.ID)
	default:
		ctx, cancel := context.WithTimeout(n.ctx, time.Second)
		defer cancel()
		applied := r.Status().Applied
		if n.heap.Applied(ctx, first.Node, r.ID, first.Replica) >= applied {
			n.transferLeadership(r, first) // a failure is harmless, because the company still has a leader
			delete(n.preferredPending, r.ID)
		}
	}
}

// reconcileCapacity brings the capacity of a company that is led here to what the directory says. What is allocated stays, so that
// it may have to wait.
func (n *Node) reconcileCapacity(r *owner.Replica) {
	c := n.directory.Load().Company(r.ID)
	if r.ID == 0 || c == nil || !r.Charge(c.Capacity) {
		return
	}
	m := message.New(message.CAPACITY)
	m.Company, m.Value = r.ID, c.Capacity
	r.Do(m, func(*message.Message) {}) // asked again at the next tick if it fails
}

// awaitsCapacity reports whether a company is so new that size has not given it a capacity. Clients already find it in the
// directory, and it would refuse their keys as if it were full.
func (n *Node) awaitsCapacity(r *owner.Replica) bool {
	if r.Sized() {
		return false
	}
	c := n.directory.Load().Company(r.ID)
	return c != nil && c.Capacity > 0
}

// writePlacementMetrics puts out what concerns owners that come and go: how many companies lack owners that live, and of those that
// are led here, how many each.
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

// notDead says whether a node is not believed dead. The failure detector has been patient when it says so.
func (n *Node) notDead(id message.NodeID) bool { return id == n.cfg.ID || !n.dead(id) }

// underReplicated lists the companies, the directory too, that have fewer live owners than they should, as far as this node knows.
// They serve as long as they have a majority.
func (n *Node) underReplicated() (all []web.Thin) {
	d := n.directory.Load()
	for i := range d.Companies {
		id := d.Companies[i].ID
		if lacks := client.Lacking(d, id, n.notDead); lacks > 0 {
			all = append(all, web.Thin{Company: id, Missing: lacks})
		}
	}
	return all
}

// directoryMayBeStale says whether this node cannot trust its own copy of the directory: it has none, or one without a leader,
// because it is cut off, or because it was replaced while it was away. One that is being replaced is not told of it
// by Raft, which stops to talk to it.
func (n *Node) directoryMayBeStale() bool {
	r := n.owners.Replica(0)
	if r == nil || n.directory.Load().Companies[0].Changing() {
		return true
	}
	_, _, known := r.Leader()
	return !known
}

// topology are how many nodes there are and which direct links they have. A node that its directory does not have yet
// has one to everybody: it could not ask otherwise.
func (n *Node) topology(d *message.Directory) (int, []message.Edge) {
	if int64(n.cfg.ID) >= int64(len(d.Nodes)) {
		d = d.Clone()
		for id := len(d.Nodes); id <= int(n.cfg.ID); id++ {
			d.Nodes = append(d.Nodes, message.Node{ID: message.NodeID(id)})
		}
	}
	return len(d.Nodes), d.Links()
}

// updatePeers tells the transport and the failure detector who is where, if that has changed. News of the launcher is
// news also where nothing has changed: who could not be reached is tried again at once.
func (n *Node) updatePeers(force bool) {
	if n.transport == nil {
		return
	}
	n.peersMu.Lock()
	defer n.peersMu.Unlock()
	d := n.directory.Load()
	peers, ids := map[message.NodeID]transport.Peer{}, []message.NodeID{}
	put := func(x message.Node) {
		if old, ok := peers[x.ID]; x.ID != n.cfg.ID && x.Address != "" && (!ok || x.Incarnation >= old.Incarnation) {
			peers[x.ID] = transport.Peer{Address: x.Address, Incarnation: x.Incarnation}
		}
	}
	for _, x := range d.Nodes {
		put(x) // also one that is gone: it may ask whether it is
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
