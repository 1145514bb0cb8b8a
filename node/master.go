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
	takeTime     = 5 * time.Second // for one company
	retakeAfter  = time.Second     // after a leadership that was lost at once; twice as long each further time
	retakeSeldom = 30 * time.Second
	takesAtOnce  = 4
)

// master is what a node does that a user has chosen to lead all companies that it owns. It asks for them itself: nobody else
// knows as soon that it is back and has caught up.
type master struct {
	running atomic.Bool
	takes   map[message.CompanyID]take // only watch uses it

	mu    sync.Mutex
	given map[message.CompanyID]uint64 // companies that a user has had this node give away, and the term in which it led them
	// asking cancels the latest request for each company. A request repeats until it sees this node lead, so it could undo a gift.
	asking map[message.CompanyID]context.CancelFunc
}

// take is when this node last asked for a company, and how long it waits before it does so again.
type take struct {
	at   time.Time
	wait time.Duration
}

// next says whether it is time to ask for a company, and notes that. Who cannot keep a leadership for long, because its links
// are bad, must not take it from others each second.
func (t take) next(now time.Time) (take, bool) {
	since := now.Sub(t.at)
	switch {
	case t.at.IsZero() || since >= retakeSeldom:
		return take{now, retakeAfter}, true
	case since < t.wait:
		return t, false
	}
	return take{now, min(2*t.wait, retakeSeldom)}, true
}

// give notes that a user wants another node to lead a company that this one leads: that holds until this node starts again.
func (m *master) give(company message.CompanyID, term uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.given == nil {
		m.given = map[message.CompanyID]uint64{}
	}
	m.given[company] = term
	if cancel := m.asking[company]; cancel != nil {
		cancel()
	}
}

// ask registers a request for a company. It returns false if a user has given the company away.
func (m *master) ask(company message.CompanyID, cancel context.CancelFunc) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.asking == nil {
		m.asking = map[message.CompanyID]context.CancelFunc{}
	}
	m.asking[company] = cancel
	_, given := m.given[company]
	return !given
}

// gave says whether a user has given a company to others. Who leads it in a later term has got it back.
func (m *master) gave(company message.CompanyID, leads bool, term uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	then, given := m.given[company]
	if given && leads && term > then {
		delete(m.given, company)
		given = false
	}
	return given
}

// takeLead asks for the companies that this node is to lead, if it is the master, and others lead.
func (n *Node) takeLead() {
	d := n.directory.Load()
	if !n.chosen(d) || !n.admitted() || n.stopping.Load() {
		clear(n.master.takes)
		return
	}
	now := time.Now()
	var due []*owner.Replica
	for _, r := range n.host.Replicas() {
		leader, term, known := r.Leader()
		mine := known && leader == n.cfg.ID
		if n.master.gave(r.ID, mine, term) || mine || !known || !votes(d.Company(r.ID), n.cfg.ID, r.Replica) {
			continue
		}
		if t, yes := n.master.takes[r.ID].next(now); yes && !n.master.running.Load() {
			if n.master.takes == nil {
				n.master.takes = map[message.CompanyID]take{}
			}
			n.master.takes[r.ID] = t
			due = append(due, r)
		}
	}
	if len(due) == 0 || !n.master.running.CompareAndSwap(false, true) {
		return
	}
	if !n.spawn(func() { // ends with the last company, each of which has takeTime
		defer n.master.running.Store(false)
		n.takeAll(d, due)
	}) {
		n.master.running.Store(false)
	}
}

func (n *Node) takeAll(d *message.Directory, due []*owner.Replica) {
	slots := make(chan struct{}, takesAtOnce)
	var all sync.WaitGroup
	for _, r := range due {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithTimeout(n.ctx, takeTime)
			defer cancel()
			if leader, _, known := r.Leader(); !known || !n.master.ask(r.ID, cancel) || !n.readyToTake(ctx, d.Company(r.ID), leader) {
				return // at one of the next ticks
			}
			if err := n.heap.Lead(ctx, r.ID, n.cfg.ID); err != nil && !errors.Is(ctx.Err(), context.Canceled) {
				n.cfg.Log.Warn("failed to take over leadership as the master", "company", r.ID, "error", err)
			}
		})
	}
	all.Wait()
}

// readyToTake reports whether this node has caught up and gets replies from the company's leader. During a one-way cut
// the leader would receive the request for a transfer, and then accept no writes until the transfer timed out.
func (n *Node) readyToTake(ctx context.Context, c *message.Company, leader message.NodeID) bool {
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == leader })
	return at >= 0 && n.caughtUp(ctx, c, n.cfg.ID) && n.heap.Applied(ctx, leader, c.ID, c.Owners[at].Replica) > 0
}

// chosen says whether this node is the master.
func (n *Node) chosen(d *message.Directory) bool {
	id, some := d.MasterNow()
	return some && id == n.cfg.ID
}

// votes says whether a replica of a node votes in a company whose owners do not change.
func votes(c *message.Company, node message.NodeID, replica uint64) bool {
	return c != nil && !c.Changing() && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == node && o.Replica == replica })
}

// mastered says whether a company is one that the master leads whenever it is there.
func mastered(d *message.Directory, c *message.Company) bool {
	id, some := d.MasterNow()
	return some && slices.Contains(c.OwnerNodes(), id)
}
