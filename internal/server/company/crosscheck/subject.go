package crosscheck

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// keptRounds is how many votes a replica keeps for owners that are behind it.
	keptRounds = 16
	// A company that has applied nothing for idleAfter is compared without a log entry.
	idleAfter = 100 * time.Millisecond
)

// subject is what the service knows of one replica. It outlasts a reload, which replaces the owner.Replica but keeps its ID.
type subject struct {
	*Service
	id        message.CompanyID
	replicaID uint64

	inDoubt   atomic.Bool  // it has differed, and no majority has agreed with it since (CROSSCHECK2); written under mu
	disputed  atomic.Bool  // its last verdict was verdict.Disputed; written under mu
	cost      atomic.Int64 // nanoseconds that its last fingerprint took
	capturing wait.SingleTask
	asking    wait.SingleTask // asks the leader for a COMPARE
	marking   atomic.Bool     // a COMPARE of this leader is in flight

	mu        sync.Mutex
	rounds    []*round  // the latest ones, oldest first
	judged    *round    // the newest round that has led to a verdict
	attempted time.Time // when a round was last begun or asked for
	urgent    bool      // the next round is due at once
	missed    bool      // the company moved on during a round without a COMPARE, so the next one needs that entry
	marked    uint64    // the index of the last COMPARE that it has applied

	running  instance   // the owner.Replica that due has last seen
	differed instance   // the one that was withdrawn for the present doubt; any later one has reloaded
	copy     owner.Copy // the last Raft snapshot that it has received
	trusted  owner.Copy // the last one after which a majority has agreed with it

	givenUp int // Raft snapshots in a row that were given up because the other owners were slow
}

// instance identifies an owner.Replica, without keeping its state in memory after it has stopped.
type instance = weak.Pointer[owner.Replica]

func newSubject(s *Service, r *owner.Replica) *subject {
	return &subject{Service: s, id: r.ID, replicaID: r.Replica, attempted: time.Now(), running: weak.Make(r)}
}

func (c *subject) hashTime() time.Duration { return time.Duration(c.cost.Load()) }

// peers returns the other voters of the company, and the number of all voters. That includes this replica unless it is a learner.
func (c *subject) peers() (others []message.Owner, voters int) {
	x := c.host.Directory().Company(c.id)
	if x == nil {
		return nil, 0
	}
	for _, o := range x.Owners {
		if o.Joining {
			continue
		}
		voters++
		if o.Replica != c.replicaID {
			others = append(others, o)
		}
	}
	return others, voters
}

// due reports whether the replica should begin a round. A state that was reloaded or copied is compared at once.
func (c *subject) due(r *owner.Replica, period time.Duration) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if running := weak.Make(r); running != c.running {
		c.running = running
		c.urgent = true
	}
	c.noteCopy(r)

	if c.inDoubt.Load() {
		period = min(period, max(minRetry, retryShare*c.hashTime()))
	}
	if n := len(c.rounds); n > 0 && !c.rounds[n-1].ended {
		return false
	}
	return c.urgent || time.Since(c.attempted) >= period
}

// noteCopy records a Raft snapshot from another node, once the replica has loaded it. c.mu is held.
func (c *subject) noteCopy(r *owner.Replica) {
	if x := r.Copied(); x.Index > c.copy.Index && r.Loaded(x) {
		c.copy = x
		c.urgent = true
	}
}

// arrange starts a round in the background. In a busy company it asks for a COMPARE, whose entry starts the round.
func (c *subject) arrange(r *owner.Replica) {
	index := r.AppliedIndex()
	if r.Held() || !hasState(r) {
		return
	}
	idle := r.IdleFor() >= idleAfter
	if others, _ := c.peers(); len(others) == 0 && !idle { // an only owner can compare itself only with its own last fingerprint
		return
	}
	leader, _, known := r.Leader()

	c.mu.Lock()
	needsMarker := !idle || c.missed
	if needsMarker && !known { // it is replaying its log, or there is an election
		c.missed = false
		c.mu.Unlock()
		return
	}
	c.attempted = time.Now()
	c.urgent = false
	c.missed = false
	c.mu.Unlock()

	switch {
	case !needsMarker:
		c.capturing.Start(c.host.Go, func() { c.begin(r, byItself) })
	case leader == c.host.ID():
		c.mark(r, index)
	default:
		c.asking.Start(c.host.Go, func() { c.askForMarker(leader, index) })
	}
}

// hasState reports whether a replica has a state to compare. Before its first entry, it may not have loaded its files yet.
func hasState(r *owner.Replica) bool {
	return r.AppliedIndex() != 0 && r.Withdrawal() == nil && !r.Replaying()
}

// askForMarker asks the leader for a COMPARE after the given index. If the request is lost, a later one replaces it.
func (c *subject) askForMarker(leader message.NodeID, index uint64) {
	others, _ := c.peers()
	if i := slices.IndexFunc(others, func(o message.Owner) bool { return o.Node == leader }); i >= 0 {
		_, _ = c.ask(c.host.Context(), others[i], index, message.FingerprintRequest{Mark: true})
	}
}

// ask sends a FINGERPRINT to another owner.
func (c *subject) ask(ctx context.Context, to message.Owner, index uint64, q message.FingerprintRequest) (*message.Message, error) {
	ctx, cancel := wait.Within(ctx, askTimeout)
	defer cancel()
	m := message.New(message.FINGERPRINT)
	m.Company = c.id
	m.Index = index
	q.Replica = to.Replica
	message.Set(m, q)
	return c.host.AskOnce(ctx, to.Node, m)
}

// mark makes a leader log a COMPARE, unless one after the given index is in the log or on its way. The owners ask at about the
// same time, for their schedules and for their snapshots, and so share one round. r may be nil.
func (c *subject) mark(r *owner.Replica, after uint64) {
	c.mu.Lock()
	logged := c.marked > after
	c.mu.Unlock()
	if logged || r == nil || r.Held() || !c.marking.CompareAndSwap(false, true) {
		return
	}

	m := message.New(message.COMPARE)
	m.Company = c.id
	r.Do(m, func(*message.Message) { c.marking.Store(false) })
}

// vote returns the reply to a peer that asks for the fingerprint at m.Index. r is nil while the replica is being reloaded.
func (c *subject) vote(r *owner.Replica, m *message.Message) *message.Message {
	a := m.Answer(message.Done, "")
	if r != nil {
		a.Index = r.AppliedIndex() // before the search: the round of a COMPARE begins before the next entry is applied
	}
	canCapture := r != nil && a.Index == m.Index && hasState(r)

	c.mu.Lock()
	defer c.mu.Unlock()
	x := c.latestAt(m.Index)
	switch {
	case canCapture && (x == nil || x.replica != weak.Make(r)): // a vote from before a reload is out of date
		c.capturing.Start(c.host.Go, func() { c.begin(r, forPeer) })
	case x != nil:
		message.Set(a, x.vote)
		if theirs := m.FingerprintRequest().Sum; theirs != 0 && x.ended && theirs != x.vote.Sum && !c.inDoubt.Load() {
			// The peer has reached this index late, or has restarted. It is normally outvoted, but if the third owner is gone, the
			// tie concerns this replica too.
			x.agreed = false
			c.urgent = true
		}
	case a.Index > m.Index:
		return m.Answer(message.Stale, fmt.Sprintf("node %s has passed index %s", c.host.ID(), message.IndexText(m.Index)))
	}
	return a
}

// latestAt returns the newest round at an index, or nil. c.mu is held.
func (c *subject) latestAt(index uint64) *round {
	for _, x := range slices.Backward(c.rounds) {
		if x.index == index {
			return x
		}
	}
	return nil
}
