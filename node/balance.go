package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client/admin"
	"dmalloc/election"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	balanceAfterTicks = 6               // quiet ticks before leadership is balanced, so that preferred owners can take over first
	balanceTimeout    = 5 * time.Second // for one leadership transfer by the balancer
	transferTimeout   = 2 * time.Second // for one attempt at a transfer
	recordGrace       = time.Second     // for an available directory to record a restart
	balanceRetryDelay = time.Second     // after a failed transfer
	restartAge        = time.Minute     // how long a restart triggers balancing, even if the directory's leader changes
)

// leaderBalancer is the state with which the directory's leader spreads leadership evenly over the nodes. It rebalances only after
// owners have been added or removed, or after a node without a launcher has restarted. At other times, the results of `lead` and
// of elections are left alone.
type leaderBalancer struct {
	nodes, companies int                       // counts at the previous tick; 0 for a new leader
	quietTicks       int                       // ticks since a change was last in progress
	boots            map[message.NodeID]uint64 // the last start in which each node was seen alive
	restarted        time.Time                 // time of a restart that has not triggered balancing yet; zero if none
	due              atomic.Bool
	running          atomic.Bool
}

// balanceLeaders starts one leadership transfer, chosen by ring.NextTransfer, if this node leads the directory, a rebalance is due, and no
// membership change is in progress. Transfers run one at a time.
func (n *Node) balanceLeaders() {
	b := &n.balancer
	r, d := n.owners.Replica(0), n.directory.Load()
	if r != nil && n.cfg.Discovery != nil {
		n.noteRestarts(d)
	}
	if r == nil || !r.Leads() || n.stopping.Load() || d.Settings.Learn {
		b.nodes, b.companies = 0, 0
		b.due.Store(false)
		return
	}
	nodes, companies := len(d.Present()), len(d.Companies)
	changed := b.nodes > 0 && (nodes != b.nodes || companies != b.companies) || time.Since(b.restarted) < restartAge
	b.nodes, b.companies, b.restarted = nodes, companies, time.Time{}
	if changed || slices.ContainsFunc(d.Companies, func(c message.Company) bool { return c.Changing() }) {
		b.due.Store(true)
		b.quietTicks = 0
	}
	if n.changeInProgress() {
		b.quietTicks = 0
	}
	if b.quietTicks++; b.quietTicks < balanceAfterTicks || !b.due.Load() || !b.running.CompareAndSwap(false, true) {
		return
	}
	started := n.spawn(func() {
		defer b.running.Store(false)
		ctx, cancel := wait.Within(n.ctx, balanceTimeout)
		defer cancel()
		all, ok := n.leadership(ctx, d)
		if !ok {
			return // an election is in progress; retry at a later tick
		}
		c, to, ok := ring.NextTransfer(all)
		if !ok {
			b.due.Store(false)
			return
		}
		if !n.caughtUp(ctx, d.Company(c), to) {
			return
		}
		if err := admin.Rebalance(ctx, n.heap.AdminClient, c, to); err != nil && n.ctx.Err() == nil {
			n.cfg.Log.Warn("failed to rebalance leadership", "company", c, "to", to, "error", err)
			select {
			case <-time.After(balanceRetryDelay):
			case <-n.ctx.Done():
			}
		}
	})
	if !started {
		b.running.Store(false)
	}
}

// noteRestarts notices nodes that have restarted and are alive again. They transferred all their leaderships when they stopped.
func (n *Node) noteRestarts(d *message.Directory) {
	b := &n.balancer
	if b.boots == nil {
		b.boots = map[message.NodeID]uint64{}
	}
	for _, x := range d.Nodes {
		if x.Boot > max(1, b.boots[x.ID]) && !n.notAlive(x.ID) {
			b.boots[x.ID], b.restarted = x.Boot, time.Now()
		}
	}
}

// transferLeadership transfers a company's leadership in the background, unless a transfer is in progress.
func (n *Node) transferLeadership(r *owner.Replica, to message.Owner, cause string) {
	n.spawn(func() {
		ctx, cancel := wait.Within(n.ctx, transferTimeout)
		defer cancel()
		_ = r.HandOver(ctx, to, cause, n.documents.Hold)
	})
}

// transferFromSlowDisk gives up a leadership if this node's disk alone is slow. Every write waits for the leader's disk, but a
// majority need not include a slow follower.
func (n *Node) transferFromSlowDisk(r *owner.Replica) {
	d := n.directory.Load()
	if !n.latency.SlowDisk(n.cfg.ID) || d.Settings.Learn {
		return
	}
	owners := slices.DeleteFunc(n.otherVoters(d.Company(r.ID)), func(o message.Owner) bool { return n.notAlive(o.Node) || n.latency.SlowDisk(o.Node) })
	ctx, cancel := context.WithTimeout(n.ctx, peerTimeout) // not extended, because other companies wait
	defer cancel()
	peers := n.candidates(ctx, d, (&message.Company{Owners: owners}).OwnerNodes())
	if to, found, _ := successor(owners, r.Status(), peers); found {
		n.transferLeadership(r, to, election.SlowDisk)
	}
}

// transferToServingOwner gives up a leadership that this node cannot use, because the directory has not recorded its restart. An
// owner whose start is recorded can serve without the directory.
func (n *Node) transferToServingOwner(r *owner.Replica) {
	if n.startRecorded() || n.identity.Boot == 1 || time.Since(n.started) < recordGrace {
		return
	}
	d := n.directory.Load()
	for _, o := range n.otherVoters(d.Company(r.ID)) {
		if n.notAlive(o.Node) {
			continue
		}
		peers := n.candidates(n.ctx, d, []message.NodeID{o.Node})
		if _, ready, _ := successor([]message.Owner{o}, r.Status(), peers); ready && peers[o.Node].Boot == d.Node(o.Node).Boot {
			n.transferLeadership(r, o, election.Rebalance)
			return
		}
	}
}

// leadership returns the current and the eligible leaders of each heap company. It omits the companies that the master owns. ok is
// false if a company has no leader, or if the leaders cannot be determined.
func (n *Node) leadership(ctx context.Context, d *message.Directory) (all []ring.Leadership, ok bool) {
	companies, err := n.heap.Companies(ctx)
	if err != nil {
		return nil, false
	}
	for _, x := range companies {
		if x.ID == 0 || d.Company(x.ID) != nil && ownedByMaster(d, d.Company(x.ID)) {
			continue
		}
		if x.Leader == nil || d.Company(x.ID) == nil {
			return nil, false
		}
		led := ring.Leadership{Company: x.ID, Leader: *x.Leader}
		for _, o := range d.Company(x.ID).Owners {
			node := d.Node(o.Node)
			if !o.Joining && !o.Leaving && node != nil && !node.Leaving && !n.notAlive(o.Node) && !n.latency.SlowDisk(o.Node) {
				led.Eligible = append(led.Eligible, o.Node)
			}
		}
		all = append(all, led)
	}
	return all, true
}

// caughtUp reports whether a node's replica of a company is within maxLag entries of the others. A transfer to a lagging replica
// would leave the company without a leader until that replica has caught up.
func (n *Node) caughtUp(ctx context.Context, c *message.Company, node message.NodeID) bool {
	var own, highest uint64
	for _, o := range c.Owners {
		applied := n.heap.Applied(ctx, o.Node, c.ID, o.Replica)
		if o.Node == node {
			own = applied
		} else {
			highest = max(highest, applied)
		}
	}
	return own+maxLag >= highest
}

// canTransferTo reports whether the target of a transfer has caught up with the leader, and has applied the membership change that
// made it a voter. A replica that does not know that it is a voter ignores the transfer, and the company then accepts no requests
// until the transfer times out.
func (n *Node) canTransferTo(ctx context.Context, company message.CompanyID, s ring.Step, applied, configChangeID uint64) bool {
	return readyToLead(n.heap.Replica(ctx, s.Node, company, s.Replica), applied, configChangeID)
}

func readyToLead(target message.ReplicaStatus, applied, configChangeID uint64) bool {
	return target.Replica != 0 && target.Applied+maxLag >= applied && (target.Members >= configChangeID || target.Members == 0) // 0: an older version that does not report it
}

// maxLag is the number of entries by which a replica may trail the others and still count as caught up. Replicas are queried at
// different moments, so under load their indexes always differ.
const maxLag = 1000
