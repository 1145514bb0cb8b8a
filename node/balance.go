package node

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/ring"
	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

const (
	balanceAfterTicks = 6               // quiet ticks before leadership is balanced, so that preferred owners can take over first
	balanceTimeout    = 5 * time.Second // for one hand-over
	transferTimeout   = 2 * time.Second // for one attempt at it
	balanceRetryDelay = time.Second     // after one that failed
	restartAge        = time.Minute     // how long a restart triggers balancing, even if the directory's leader changes
)

// leaderBalancer is what the directory's leader knows of how leadership is spread. It is spread anew when owners have come or
// gone, or a node without a launcher has restarted, and only then: otherwise the results of `lead` and elections are kept.
type leaderBalancer struct {
	nodes, companies int                       // counts at the previous tick; 0 for a new leader
	quietTicks       int                       // ticks since a change was last in progress
	boots            map[message.NodeID]uint64 // the last start in which each node was seen alive
	restarted        time.Time                 // time of a restart that has not triggered balancing yet; zero if none
	due              atomic.Bool
	running          atomic.Bool
}

// balanceLeaders has one company handed over, if this node leads the directory, owners have changed, and nothing moves any
// more. ring.Lead decides; one hand-over ends before the next is thought of.
func (n *Node) balanceLeaders() {
	b := &n.balancer
	r, d := n.owners.Replica(0), n.directory.Load()
	if r != nil && n.cfg.Discovery != nil {
		n.noteRestarts(d)
	}
	if r == nil || !r.Leads() || n.stopping.Load() {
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
		ctx, cancel := context.WithTimeout(n.ctx, balanceTimeout)
		defer cancel()
		all, ok := n.leadership(ctx, d)
		if !ok {
			return // somebody is being elected: later
		}
		c, to, ok := ring.Lead(all)
		if !ok {
			b.due.Store(false)
			return
		}
		if !n.caughtUp(ctx, d.Company(c), to) {
			return
		}
		if err := n.heap.Lead(ctx, c, to); err != nil && n.ctx.Err() == nil {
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
func (n *Node) transferLeadership(r *owner.Replica, to message.Owner) {
	n.spawn(func() {
		ctx, cancel := context.WithTimeout(n.ctx, transferTimeout)
		defer cancel()
		_ = r.HandOver(ctx, to, n.documents.Hold)
	})
}

// leadership says who leads which company of the heap, and who may; false where one has no leader. The companies of a master are
// left to it.
func (n *Node) leadership(ctx context.Context, d *message.Directory) (all []ring.Led, ok bool) {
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
		led := ring.Led{Company: x.ID, Leader: *x.Leader}
		for _, o := range d.Company(x.ID).Owners {
			node := d.Node(o.Node)
			if !o.Joining && !o.Leaving && node != nil && !node.Leaving && !n.notAlive(o.Node) {
				led.May = append(led.May, o.Node)
			}
		}
		all = append(all, led)
	}
	return all, true
}

// caughtUp says whether a node's replica of a company has applied what the others have: a hand-over to one that lags
// would leave the company without a leader for as long.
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

// canTransferTo says whether the next leader has applied what the present one has, and the change of members that gave it its vote. A
// replica that does not know of its vote ignores the hand-over, and the company takes no requests until the leader gives up
// waiting.
func (n *Node) canTransferTo(ctx context.Context, company message.CompanyID, s ring.Step, applied, configChangeID uint64) bool {
	return readyToLead(n.heap.Replica(ctx, s.Node, company, s.Replica), applied, configChangeID)
}

func readyToLead(target message.ReplicaStatus, applied, configChangeID uint64) bool {
	return target.Replica != 0 && target.Applied+maxLag >= applied && (target.Members >= configChangeID || target.Members == 0) // 0: a version that does not say
}

// maxLag is how many entries a replica may be behind others that were asked at another moment, under load.
const maxLag = 1000
