package leadership

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/client/membership"
	"dmalloc/internal/core/backoff"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	takeoverTimeout        = 5 * time.Second // for one company
	maxConcurrentTakeovers = 4
)

// retakeBackoff separates the takeover requests for a company whose leadership the master keeps losing.
var retakeBackoff = backoff.Exponential{First: time.Second, Max: 30 * time.Second}

// Master acts if this node is the master: the node that a user has chosen to lead all companies that it owns. The master requests the
// transfers itself, because it is the first to know that it has restarted and caught up.
//
// At each tick, it asks for every company that another node leads. Two things hold it back: a backoff for each company, and a
// user who has moved a company's leadership away from the master on purpose (see yield).
type Master struct {
	host Host

	takeover wait.SingleTask                       // runs takeOverAll
	backoffs map[message.CompanyID]takeoverBackoff // used only by tick

	mu sync.Mutex // guards what follows
	// yielded has the companies that a user has transferred away, each with the term in which this node led it.
	yielded map[message.CompanyID]uint64
	// requests has, for each company, the function that cancels the latest takeover request. yield calls it, because a request is
	// repeated until this node leads, and so could undo the user's transfer.
	requests map[message.CompanyID]context.CancelFunc
}

// NewMaster returns the Master of a node.
func NewMaster(host Host) *Master { return &Master{host: host} }

// Service returns the hook with which the node calls tick periodically.
func (m *Master) Service() service.Service { return service.Service{Name: "master", Tick: m.tick} }

// takeoverBackoff holds the time of the last takeover request for a company, and the delay before the next one.
type takeoverBackoff struct {
	at   time.Time
	wait time.Duration
}

// next reports whether another request is due, and returns the updated backoff. A master that keeps losing the leadership because
// of bad links must not take it from the others every second.
func (t takeoverBackoff) next(now time.Time) (takeoverBackoff, bool) {
	since := now.Sub(t.at)
	switch {
	case t.at.IsZero() || since >= retakeBackoff.Max: // the first request, or the first for a long time
		return takeoverBackoff{at: now, wait: retakeBackoff.First}, true
	case since < t.wait:
		return t, false
	}
	return takeoverBackoff{at: now, wait: retakeBackoff.Next(t.wait)}, true
}

// yield records that a user has transferred a company's leadership away from this node, and cancels any takeover request. The
// master then leaves the company alone until it restarts or leads the company again.
func (m *Master) yield(company message.CompanyID, term uint64) {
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

// beginRequest registers a takeover request for a company. It returns false if a user has transferred the company away.
func (m *Master) beginRequest(company message.CompanyID, cancel context.CancelFunc) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.requests == nil {
		m.requests = map[message.CompanyID]context.CancelFunc{}
	}
	m.requests[company] = cancel
	_, yielded := m.yielded[company]
	return !yielded
}

// HasYielded reports whether a user has transferred a company away. leads says whether this node leads the company now, and
// term is the current term. If it leads again, in a later term than the one that it gave up, HasYielded clears the record.
func (m *Master) HasYielded(company message.CompanyID, leads bool, term uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	yieldedIn, yielded := m.yielded[company]
	// Leading in the same term is not enough, because the user's transfer may still be in progress.
	if yielded && leads && term > yieldedIn {
		delete(m.yielded, company)
		yielded = false
	}
	return yielded
}

// tick runs on the master. It requests the leadership of each company in which this node votes and another node leads.
func (m *Master) tick() {
	d := m.host.Directory()
	// Do nothing unless this node is the master and fit to lead. It cannot serve before the directory has recorded its start.
	if !m.isMaster(d) || !m.host.StartRecorded() || m.host.Stopping() || m.host.SlowDisk(m.host.ID()) {
		clear(m.backoffs)
		return
	}

	now := time.Now()
	var due []*owner.Replica
	for _, r := range m.host.Replicas() {
		leader, term, known := r.Leader()
		mine := known && leader == m.host.ID()
		yielded := m.HasYielded(r.ID, mine, term)
		ledByOther := known && !mine
		if yielded || !ledByOther || !isStableVoter(d.Company(r.ID), m.host.ID(), r.Replica) {
			continue
		}

		updated, elapsed := m.backoffs[r.ID].next(now)
		if !elapsed || m.takeover.Running() { // while earlier requests run, the backoff is left unchanged
			continue
		}
		if m.backoffs == nil {
			m.backoffs = map[message.CompanyID]takeoverBackoff{}
		}
		m.backoffs[r.ID] = updated
		due = append(due, r)
	}

	if len(due) == 0 {
		return
	}
	m.takeover.Start(m.host.Go, func() { // bounded, because each company is limited to takeoverTimeout
		m.takeOverAll(d, due)
	})
}

// takeOverAll requests the leadership of the given companies, a few at a time.
func (m *Master) takeOverAll(d *message.Directory, due []*owner.Replica) {
	slots := make(chan struct{}, maxConcurrentTakeovers)
	var all sync.WaitGroup
	for _, r := range due {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			m.takeOver(d, r)
		})
	}
	all.Wait()
}

// takeOver requests the leadership of one company. If the company is not ready for that, a later tick tries again.
func (m *Master) takeOver(d *message.Directory, r *owner.Replica) {
	ctx, cancel := wait.Within(m.host.Context(), takeoverTimeout)
	defer cancel()
	leader, _, known := r.Leader()
	if !known {
		return
	}
	allowed := m.beginRequest(r.ID, cancel) // lets yield cancel this request
	if !allowed || !m.ReadyToTakeOver(ctx, d.Company(r.ID), leader) {
		return
	}

	err := m.host.Heap().Lead(ctx, r.ID, m.host.ID())
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		m.host.Log().Warn("failed to take over leadership as the master", "company", r.ID, "error", err)
	}
}

// ReadyToTakeOver reports whether this node has caught up and gets replies from the company's leader. During a one-way partition,
// the leader would receive the request for a transfer, and then accept no writes until the transfer timed out.
func (m *Master) ReadyToTakeOver(ctx context.Context, c *message.Company, leader message.NodeID) bool {
	at := slices.IndexFunc(c.Owners, func(o message.Owner) bool { return o.Node == leader })
	if at < 0 || !caughtUp(ctx, m.host.Heap(), c, m.host.ID()) {
		return false
	}
	// Any applied index proves that the leader's replies arrive.
	return membership.Applied(ctx, m.host.Heap().RPC, leader, c.ID, c.Owners[at].Replica) > 0
}

// isMaster reports whether this node is the master.
func (m *Master) isMaster(d *message.Directory) bool {
	id, ok := d.ActiveMaster()
	return ok && id == m.host.ID()
}

// isStableVoter reports whether a node's replica is an owner of c, and no membership change of c is in progress.
func isStableVoter(c *message.Company, node message.NodeID, replica uint64) bool {
	if c == nil || c.Changing() {
		return false
	}
	return slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == node && o.Replica == replica })
}

// ownedByMaster reports whether the master is an owner of c, and therefore leads it whenever it is up.
func ownedByMaster(d *message.Directory, c *message.Company) bool {
	id, ok := d.ActiveMaster()
	return ok && slices.Contains(c.OwnerNodes(), id)
}
