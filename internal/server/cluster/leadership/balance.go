package leadership

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/client/admin"
	"dmalloc/internal/core/cluster/ring"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	balanceAfterTicks = 6               // quiet ticks before leadership is balanced, so that preferred owners can take over first
	balanceTimeout    = 5 * time.Second // for one leadership transfer by the balancer
	balanceRetryDelay = time.Second     // after a failed transfer
	restartAge        = time.Minute     // how long a restart triggers balancing, even if the directory's leader changes
)

// Balancer runs on the directory's leader, and spreads leadership evenly over the nodes. It rebalances only after
// owners have been added or removed, or after a node without a launcher has restarted. At other times, the results of `lead` and
// of elections are left alone.
//
// Such an event makes a rebalance due. Once the owners have not changed for balanceAfterTicks, the Balancer transfers one
// leadership at a time, until the spread is even.
type Balancer struct {
	host       Host
	noLauncher bool

	// Only tick uses these.
	nodes, companies int                       // their numbers at the previous tick; 0 if this node was not balancing then
	quietTicks       int                       // ticks since the last event or change of owners
	boots            map[message.NodeID]uint64 // for each node, the boot number of the last restart that noteRestarts has seen
	restarted        time.Time                 // when it saw a restart that has not made a rebalance due yet; zero if none

	due      atomic.Bool     // the leadership may be uneven; set by tick, and cleared when no transfer is left
	transfer wait.SingleTask // runs transferNext
}

// NewBalancer returns the Balancer of a node. noLauncher says that the node runs without a launcher.
func NewBalancer(host Host, noLauncher bool) *Balancer {
	return &Balancer{host: host, noLauncher: noLauncher}
}

// Service returns the hook with which the node calls tick periodically.
func (b *Balancer) Service() service.Service { return service.Service{Name: "balancer", Tick: b.tick} }

// tick starts one leadership transfer, chosen by ring.NextTransfer, if this node leads the directory, a rebalance is due, and no
// membership change is in progress. Transfers run one at a time.
func (b *Balancer) tick() {
	r := b.host.Replica(0) // company 0 is the directory
	d := b.host.Directory()
	if r != nil && b.noLauncher { // every owner of the directory takes note, because it may become the leader
		b.noteRestarts(d)
	}
	leadsDirectory := r != nil && r.Leads()
	if !leadsDirectory || b.host.Stopping() || d.Settings.Learn { // a cluster for watching Raft (Learn) is never rebalanced
		b.nodes = 0
		b.companies = 0
		b.due.Store(false)
		return
	}

	// Nodes or companies that come and go, and restarts, make a rebalance due.
	nodes := len(d.Present())
	companies := len(d.Companies)
	resized := b.nodes > 0 && (nodes != b.nodes || companies != b.companies) // a new leader has no earlier numbers to compare
	restarted := time.Since(b.restarted) < restartAge
	b.nodes = nodes
	b.companies = companies
	b.restarted = time.Time{}
	changing := func(c message.Company) bool { return c.Changing() }
	if resized || restarted || slices.ContainsFunc(d.Companies, changing) {
		b.due.Store(true)
		b.quietTicks = 0
	}

	// The rebalance begins once no owners have changed for balanceAfterTicks.
	if b.host.ChangeInProgress() {
		b.quietTicks = 0
	}
	b.quietTicks++
	if b.quietTicks < balanceAfterTicks || !b.due.Load() {
		return
	}

	b.transfer.Start(b.host.Go, func() { b.transferNext(d) })
}

// transferNext makes the next transfer toward an even spread. If none is left, the rebalance is no longer due.
func (b *Balancer) transferNext(d *message.Directory) {
	ctx, cancel := wait.Within(b.host.Context(), balanceTimeout)
	defer cancel()
	all, ok := b.Leaders(ctx, d)
	if !ok {
		return // an election is in progress; retry at a later tick
	}

	c, to, ok := ring.NextTransfer(all)
	if !ok {
		b.due.Store(false)
		return
	}
	if !caughtUp(ctx, b.host.Heap(), d.Company(c), to) { // a later tick tries again
		return
	}

	err := admin.Rebalance(ctx, b.host.Heap().AdminClient, c, to)
	if err != nil && b.host.Context().Err() == nil {
		b.host.Log().Warn("failed to rebalance leadership", "company", c, "to", to, "error", err)
		// The pause keeps this task running, so that ticks start no other meanwhile.
		select {
		case <-time.After(balanceRetryDelay):
		case <-b.host.Context().Done():
		}
	}
}

// noteRestarts notices nodes that have restarted and are alive again. They transferred all their leaderships when they stopped.
func (b *Balancer) noteRestarts(d *message.Directory) {
	if b.boots == nil {
		b.boots = map[message.NodeID]uint64{}
	}
	for _, x := range d.Nodes {
		if x.Boot > max(1, b.boots[x.ID]) && !b.host.NotAlive(x.ID) { // boot 1 is a node's first start, and not a restart
			b.boots[x.ID] = x.Boot
			b.restarted = time.Now()
		}
	}
}

// Leaders returns the current and the eligible leaders of each heap company. It omits the companies that the master owns. ok is
// false if a company has no leader, or if the leaders cannot be determined.
func (b *Balancer) Leaders(ctx context.Context, d *message.Directory) (all []ring.Leadership, ok bool) {
	companies, err := b.host.Heap().Companies(ctx)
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
			if b.mayLead(d, o) {
				led.Eligible = append(led.Eligible, o.Node)
			}
		}
		all = append(all, led)
	}
	return all, true
}

// mayLead reports whether an owner is a voter that is not about to leave, on a node that is alive and has no slow disk.
func (b *Balancer) mayLead(d *message.Directory, o message.Owner) bool {
	node := d.Node(o.Node)
	if o.Joining || o.Leaving || node == nil || node.Leaving {
		return false
	}
	return !b.host.NotAlive(o.Node) && !b.host.SlowDisk(o.Node)
}
