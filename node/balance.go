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
	r := n.owners.Replica(0)
	d := n.directory.Load()
	if r != nil && n.cfg.Discovery != nil {
		n.noteRestarts(d)
	}
	leadsDirectory := r != nil && r.Leads()
	if !leadsDirectory || n.stopping.Load() || d.Settings.Learn {
		b.nodes = 0
		b.companies = 0
		b.due.Store(false)
		return
	}

	// Nodes or companies that come and go, and restarts, make a rebalance due.
	nodes := len(d.Present())
	companies := len(d.Companies)
	resized := b.nodes > 0 && (nodes != b.nodes || companies != b.companies)
	restarted := time.Since(b.restarted) < restartAge
	b.nodes = nodes
	b.companies = companies
	b.restarted = time.Time{}
	changing := func(c message.Company) bool { return c.Changing() }
	if resized || restarted || slices.ContainsFunc(d.Companies, changing) {
		b.due.Store(true)
		b.quietTicks = 0
	}

	// It begins once the cluster has been quiet for a while.
	if n.changeInProgress() {
		b.quietTicks = 0
	}
	b.quietTicks++
	if b.quietTicks < balanceAfterTicks || !b.due.Load() {
		return
	}

	if !b.running.CompareAndSwap(false, true) {
		return
	}
	started := n.spawn(func() {
		defer b.running.Store(false)
		n.transferNext(d)
	})
	if !started {
		b.running.Store(false)
	}
}

// transferNext makes the next transfer toward an even spread. If none is left, the rebalance is no longer due.
func (n *Node) transferNext(d *message.Directory) {
	ctx, cancel := wait.Within(n.ctx, balanceTimeout)
	defer cancel()
	all, ok := n.leadership(ctx, d)
	if !ok {
		return // an election is in progress; retry at a later tick
	}

	c, to, ok := ring.NextTransfer(all)
	if !ok {
		n.balancer.due.Store(false)
		return
	}
	if !n.caughtUp(ctx, d.Company(c), to) {
		return
	}

	err := admin.Rebalance(ctx, n.heap.AdminClient, c, to)
	if err != nil && n.ctx.Err() == nil {
		n.cfg.Log.Warn("failed to rebalance leadership", "company", c, "to", to, "error", err)
		select {
		case <-time.After(balanceRetryDelay):
		case <-n.ctx.Done():
		}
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
			b.boots[x.ID] = x.Boot
			b.restarted = time.Now()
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

	owners := slices.DeleteFunc(n.otherVoters(d.Company(r.ID)), func(o message.Owner) bool {
		return n.notAlive(o.Node) || n.latency.SlowDisk(o.Node)
	})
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
		_, ready, _ := successor([]message.Owner{o}, r.Status(), peers)
		if ready && peers[o.Node].Boot == d.Node(o.Node).Boot { // the directory has recorded its start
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
		c := d.Company(x.ID)
		if x.ID == 0 || (c != nil && ownedByMaster(d, c)) {
			continue
		}
		if x.Leader == nil || c == nil {
			return nil, false
		}

		led := ring.Leadership{Company: x.ID, Leader: *x.Leader}
		for _, o := range c.Owners {
			if n.mayLead(d, o) {
				led.Eligible = append(led.Eligible, o.Node)
			}
		}
		all = append(all, led)
	}
	return all, true
}

// mayLead reports whether an owner is a lasting voter on a healthy node.
func (n *Node) mayLead(d *message.Directory, o message.Owner) bool {
	node := d.Node(o.Node)
	if o.Joining || o.Leaving || node == nil || node.Leaving {
		return false
	}
	return !n.notAlive(o.Node) && !n.latency.SlowDisk(o.Node)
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
func (n *Node) canTransferTo(
	ctx context.Context,
	company message.CompanyID,
	s ring.Step,
	applied, configChangeID uint64,
) bool {
	return readyToLead(n.heap.Replica(ctx, s.Node, company, s.Replica), applied, configChangeID)
}

// readyToLead is the rule of canTransferTo, given the target's status.
func readyToLead(target message.ReplicaStatus, applied, configChangeID uint64) bool {
	exists := target.Replica != 0
	caughtUp := target.Applied+maxLag >= applied
	knowsPromotion := target.Members >= configChangeID || target.Members == 0 // 0: an older version that does not report it
	return exists && caughtUp && knowsPromotion
}

// maxLag is the number of entries by which a replica may trail the others and still count as caught up. Replicas are queried at
// different moments, so under load their indexes always differ.
const maxLag = 1000
