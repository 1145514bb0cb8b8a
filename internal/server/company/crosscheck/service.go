package crosscheck

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/company/verdict"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

const (
	// A replica begins a round every minPeriod, unless hashing all replicas of the node would then take more than 1/costShare of
	// one core.
	minPeriod = 30 * time.Second
	costShare = 100

	// A replica in doubt begins one every minRetry, unless hashing it would then take more than 1/retryShare of one core.
	minRetry   = 500 * time.Millisecond
	retryShare = 10
)

// Host is what the service needs of its node.
type Host interface {
	service.Host
	// AskOnce sends a request to a node, which may be this one, and waits for the reply. It never resends.
	AskOnce(ctx context.Context, to message.NodeID, m *message.Message) (*message.Message, error)
}

// Repairs keeps the node's cases of damage.
type Repairs interface {
	Agreed(message.CompanyID)   // the local replica has agreed with a majority
	Disputed(message.CompanyID) // it still differs after a reload, and there is no majority
}

// Config configures a Service.
type Config struct {
	Period  time.Duration // between two rounds of a replica; 0 means a period that depends on their cost
	Repairs Repairs
	DiskLow func() bool // reports that the disk has no space for a longer log
}

// Service compares the replicas of one node with the other owners.
type Service struct {
	host    Host
	cfg     Config
	hashing chan struct{} // capacity 1; full while a fingerprint is being computed (CROSSCHECK5)

	// subjects has no lock, because every request of a client looks at it.
	subjects [message.MaxCompany + 1]atomic.Pointer[subject]

	fingerprints atomic.Uint64 // fingerprints that were computed
	hashed       atomic.Int64  // nanoseconds that this took
	unconfirmed  atomic.Uint64 // Raft snapshots that were given up
}

func New(host Host, cfg Config) *Service {
	return &Service{host: host, cfg: cfg, hashing: make(chan struct{}, 1)}
}

// Service returns the hooks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{
		Name:     "compare",
		Handlers: map[message.Op]service.Handler{message.FINGERPRINT: s.answer},
		Applied:  s.applied,
		Tick:     s.tick,
		Counters: s.counters,
	}
}

func (s *Service) counters() []message.Counter {
	return []message.Counter{
		{Name: "comparisons", Value: s.fingerprints.Load()},
		{Name: "comparison_milliseconds", Value: uint64(time.Duration(s.hashed.Load()).Milliseconds())},
		{Name: "raft_snapshots_unconfirmed", Value: s.unconfirmed.Load()},
	}
}

// subject returns the local replica of a company, and what the service knows of it. It returns nil if there is no such replica,
// or if the cluster does not compare yet.
func (s *Service) subject(id message.CompanyID) (*subject, *owner.Replica) {
	r := s.host.Replica(id)
	if r == nil || s.host.Directory().Format() < message.CompareFormat {
		return nil, nil
	}
	for {
		old := s.subjects[id].Load()
		if old != nil && old.replicaID >= r.Replica { // a company's replica IDs only grow
			if old.replicaID > r.Replica {
				return nil, nil
			}
			return old, r
		}
		s.subjects[id].CompareAndSwap(old, newSubject(s, r))
	}
}

// applied begins a round after each COMPARE. The replica applies no further entry until it returns.
func (s *Service) applied(id message.CompanyID, a *company.Applied) {
	if !a.Compare {
		return
	}
	if c, r := s.subject(id); c != nil {
		c.begin(r, atMarker)
	}
}

// tick begins the rounds that are due.
func (s *Service) tick() {
	replicas := s.host.Replicas()
	period := s.period(replicas)
	for _, r := range replicas {
		if c, r := s.subject(r.ID); c != nil && c.due(r, period) {
			c.arrange(r)
		}
	}
}

// period returns the time between two rounds of a replica.
func (s *Service) period(replicas []*owner.Replica) time.Duration {
	if s.cfg.Period > 0 {
		return s.cfg.Period
	}
	var cost time.Duration
	for _, r := range replicas {
		if c := s.subjects[r.ID].Load(); c != nil {
			cost += c.hashTime()
		}
	}
	return max(minPeriod, costShare*cost)
}

// answer handles FINGERPRINT.
func (s *Service) answer(m *message.Message, reply service.Reply) {
	q := m.FingerprintRequest()
	if int(m.Company) >= len(s.subjects) {
		s.host.Redirect(m, reply)
		return
	}

	// While a replica is being reloaded, the node may have none. Its earlier votes still count.
	c, r := s.subject(m.Company)
	if c == nil {
		c = s.subjects[m.Company].Load()
	}
	switch {
	case c == nil && s.host.Replica(m.Company) != nil: // the node has just started, and does not know the cluster's format yet
		reply(m.Answer(message.Done, ""))
	case c == nil || c.replicaID != q.Replica:
		reply(m.Answer(message.Stale, fmt.Sprintf("node %s is not comparing replica %d of company %s", s.host.ID(), q.Replica, m.Company)))
	case q.Mark:
		c.mark(r, m.Index)
		reply(m.Answer(message.Done, ""))
	default:
		reply(c.vote(r, m))
	}
}

// Refusal returns the reply to a client's request that would use a replica in doubt (CROSSCHECK2), and otherwise nil.
//
// The requests that only nodes send are served, and so is DIRECTORY. Without them, no owner could start or be replaced, and the
// dispute could not end.
func (s *Service) Refusal(m *message.Message) *message.Message {
	id := m.Company
	switch target := m.Op.Spec().Target; {
	case target == message.ToDirectory || m.Op == message.NAMES:
		id = 0
	case target != message.ToCompany && m.Op != message.PIN:
		return nil
	}
	if int(id) >= len(s.subjects) {
		return nil
	}
	c := s.subjects[id].Load()
	if c == nil || !c.inDoubt.Load() || m.Op.Spec().From != message.FromAnyone {
		return nil
	}
	if r := s.host.Replica(id); r == nil || r.Replica != c.replicaID {
		return nil
	}

	if !c.disputed.Load() {
		return m.Answer(message.Unavailable, fmt.Sprintf(
			"node %s is comparing its replica of %s with the other owners, because they have differed; nothing was changed; try again",
			s.host.ID(), id.Name()))
	}
	_, voters := c.peers()
	return m.Answer(message.Unavailable, fmt.Sprintf(
		"%s refuses requests, because its owners have different data and no majority agrees; nothing was changed; %s",
		id.Name(), verdict.Advice(id, voters)))
}

// AwaitsOwner reports whether a company in doubt must keep its members, because one of them has yet to vote. That owner may break
// the tie, whereas a new one would only copy the leader, and could leave the intact owners without a majority. A user ends the wait
// by wiping or removing the owner's node.
func (s *Service) AwaitsOwner(id message.CompanyID) bool {
	c, _ := s.subject(id)
	if c == nil || !c.inDoubt.Load() {
		return false
	}
	d := s.host.Directory()
	stays := func(id message.NodeID) bool {
		n := d.Node(id)
		return n != nil && !n.Leaving && !n.Gone
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	return !c.disputed.Load() || slices.ContainsFunc(c.judged.awaited, stays)
}
