package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/server/owner"
	"dmalloc/message"
)

const (
	takeoverTimeout        = 5 * time.Second // for one company
	minTakeoverBackoff     = time.Second     // after a leadership that was lost at once; twice as long each further time
	maxTakeoverBackoff     = 30 * time.Second
	maxConcurrentTakeovers = 4
)

// master is what a node does that a user has chosen to lead all companies that it owns. It asks for them itself: nobody else
// knows as soon that it is back and has caught up.
type master struct {
	running  atomic.Bool
	backoffs map[message.CompanyID]takeoverBackoff // only watch uses it

	mu      sync.Mutex
	yielded map[message.CompanyID]uint64 // companies that a user has had this node give away, and the term in which it led them
	// asking cancels the latest request for each company. A request repeats until it sees this node lead, so it could undo a gift.
	requests map[message.CompanyID]context.CancelFunc
}

// takeoverBackoff is when this node last asked for a company, and how long it waits before it does so again.
type takeoverBackoff struct {
	at   time.Time
	wait time.Duration
}

// next says whether it is time to ask for a company, and notes that. Who cannot keep a leadership for long, because its links
// are bad, must not take it from others each second.
func (t takeoverBackoff) next(now time.Time) (takeoverBackoff, bool) {
	since := now.Sub(t.at)
	switch {
	case t.at.IsZero() || since >= maxTakeoverBackoff:
		return takeoverBackoff{now, minTakeoverBackoff}, true
	case since < t.wait:
		return t, false
	}
	return takeoverBackoff{now, min(2*t.wait, maxTakeoverBackoff)}, true
}

// yield notes that a user wants another node to lead a company that this one leads: that holds until this node starts again.
func (m *master) yield(company message.CompanyID, term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.yielded == nil {
		m.yielded = map[message.CompanyID]uint64{}
	}
	m.yielded[company] = term
	if cancel := m.requests[company]; cancel != nil {
		cancel()
	}
}

// beginRequest registers a request for a company. It returns false if a user has given the company away.
func (m *master) beginRequest(company message.CompanyID, cancel context.CancelFunc) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.requests == nil {
		m.requests = map[message.CompanyID]context.CancelFunc{}
	}
	m.requests[company] = cancel
	_, yielded := m.yielded[company]
	return !yielded
}

// hasYielded says whether a user has given a company to others. Who leads it in a later term has got it back.
func (m *master) hasYielded(company message.CompanyID, leads bool, term uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	yieldedIn, yielded := m.yielded[company]
	if yielded && leads && term > yieldedIn {
		delete(m.yielded, company)
		yielded = false
	}
	return yielded
}

// claimLeadership asks for the companies that this node is to lead, if it is the master, and others lead.
func (n *Node) claimLeadership() {
	d := n.directory.Load()
	if !n.isMaster(d) || !n.startRecorded() || n.stopping.Load() {
		clear(n.master.backoffs)
		return
	}
	now := time.Now()
	var due []*owner.Replica
	for _, r := range n.owners.Replicas() {
		leader, term, known := r.Leader()
		mine := known && leader == n.cfg.ID
		if n.master.hasYielded(r.ID, mine, term) || mine || !known || !isStableVoter(d.Company(r.ID), n.cfg.ID, r.Replica) {
			continue
		}
		if t, yes := n.master.backoffs[r.ID].next(now); yes && !n.master.running.Load() {
			if n.master.backoffs == nil {
				n.master.backoffs = map[message.CompanyID]takeoverBackoff{}
			}
			n.master.backoffs[r.ID] = t
			due = append(due, r)
		}
	}
	if len(due) == 0 || !n.master.running.CompareAndSwap(false, true) {
		return
	}
	if !n.spawn(func() { // ends with the last company, each of which has takeTime
		defer n.master.running.Store(false)
		n.takeOverAll(d, due)
	}) {
		n.master.running.Store(false)
	}
}

func (n *Node) takeOverAll(d *message.Directory, due []*owner.Replica) {
	slots := make(chan struct{}, maxConcurrentTakeovers)
	var all sync.WaitGroup
	for _, r := range due {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(n.ctx, takeoverTimeout)
			defer cancel()
			if leader, _, known := r.Leader(); !known || !n.master.beginRequest(r.ID, cancel) || !n.readyToTakeOver(ctx, d.Company(r.ID), leader) {
				return // at one of the next ticks
			}
			if err := n.heap.Lead(ctx, r.ID, n.cfg.ID); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				n.cfg.Log.Warn("failed to take over leadership as the master", "company", r.ID, "error", err)
			}
		})
	}
	all.Wait()
}

// readyToTakeOver reports whether this node has caught up and gets replies from the company's leader. During a one-way cut
// the leader would receive the request for a transfer, and then accept no writes until the transfer timed out.
func (n *Node) readyToTakeOver(ctx context.Context, c *message.Company, leader message.NodeID) bool {
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == leader })
	return at >= 0 && n.caughtUp(ctx, c, n.cfg.ID) && n.heap.Applied(ctx, leader, c.ID, c.Owners[at].Replica) > 0
}

// isMaster says whether this node is the master.
func (n *Node) isMaster(d *message.Directory) bool {
	id, ok := d.MasterNow()
	return ok && id == n.cfg.ID
}

// isStableVoter says whether a replica of a node votes in a company whose owners do not change.
func isStableVoter(c *message.Company, node message.NodeID, replica uint64) bool {
	return c != nil && !c.Changing() && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == node && o.Replica == replica })
}

// ownedByMaster says whether a company is one that the master leads whenever it is there.
func ownedByMaster(d *message.Directory, c *message.Company) bool {
	id, ok := d.MasterNow()
	return ok && slices.Contains(c.OwnerNodes(), id)
}
