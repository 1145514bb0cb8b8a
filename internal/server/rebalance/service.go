package rebalance

import (
	"sync/atomic"
	"time"

	"dmalloc/internal/core/balance"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/directory"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	// settleTime is the wait after a change that others may follow: nodes are often added in groups, and a move that somebody
	// else has begun usually ends without help.
	settleTime = time.Second
	// fullInterval is how often a full company that gets requests looks for space that others have freed.
	fullInterval = 10 * time.Second
	maxBackoff   = time.Minute // between reviews that fail
	stuckAfter   = time.Minute // see REBALANCE2
	usageSteps   = 32          // a change of this fraction of the capacity causes a review
)

// Service runs the moves out of the companies that this node leads.
type Service struct {
	host   service.Host
	wake   chan struct{}
	led    map[*owner.Replica]*schedule // used only by run
	paused atomic.Uint64                // moves that were not begun because of an old client
}

// New returns the rebalancing service of a node.
func New(host service.Host) *Service {
	return &Service{host: host, wake: make(chan struct{}, 1), led: map[*owner.Replica]*schedule{}}
}

// Service returns the callbacks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{Name: "rebalance", Run: s.run, Counters: s.counters, Tick: func() {
		if d := s.host.Directory(); len(d.Tables) > 0 && directory.CanMoveSlots(d) == nil { // REBALANCE3
			wait.Signal(s.wake)
		}
	}}
}

func (s *Service) counters() []message.Counter {
	return []message.Counter{{Name: "slot_moves_paused", Value: s.paused.Load()}}
}

func (s *Service) run() {
	for {
		select {
		case <-s.host.Context().Done():
			return
		case <-s.wake:
		}
		before := s.led
		s.led = make(map[*owner.Replica]*schedule, len(before))
		for _, r := range s.host.Replicas() {
			if r.ID == 0 || !r.Leads() {
				continue
			}
			x := before[r]
			if x == nil {
				x = &schedule{refused: refusals{}}
			}
			s.led[r] = x
			s.visit(r, x)
		}
	}
}

// visit reviews a company if that is due.
func (s *Service) visit(r *owner.Replica, x *schedule) {
	d := s.host.Directory()
	load, index := usage(d, r)
	if !x.due(time.Now(), layoutOf(d), load, index) {
		return
	}
	again, err := s.review(r, x)
	if err != nil && s.host.Context().Err() == nil && message.CodeOf(err) != message.Stale {
		s.host.Log().Warn("failed to move keys", "company", r.ID, "error", err)
	}
	x.done(time.Now(), again || err != nil)
}

// usage returns how full a local replica is, and the index of its last entry.
func usage(d *message.Directory, r *owner.Replica) (l balance.Load, index uint64) {
	l.Company = r.ID
	if c := d.Company(r.ID); c != nil {
		l.Capacity = c.Capacity
	}
	service.View(r, func(c *company.Company) { l.Stored, index = c.Stored(), c.Status().Index })
	return l, index
}

// layout summarizes the parts of the directory that decide about moves.
type layout struct {
	companies, moving            int
	capacity, generations, moves uint64
}

func layoutOf(d *message.Directory) layout {
	l := layout{companies: len(d.Companies), moves: d.MovesBegun()}
	for i := range d.Companies {
		l.capacity += d.Companies[i].Capacity
		l.generations += d.Companies[i].Generation
	}
	for i := range d.Tables {
		if d.Tables[i].Move != nil {
			l.moving++
		}
	}
	return l
}

// schedule decides when a company is reviewed (REBALANCE1).
type schedule struct {
	layout        layout
	changed       time.Time // when the layout last changed
	stored, index uint64    // at the last review
	reviewed      time.Time
	next          time.Time // of the next review; zero if none is needed
	backoff       time.Duration
	repaired      bool
	refused       refusals
	target        balance.Load // of the last move that this leader planned
}

// due records the current state, and reports whether a review must start now.
func (x *schedule) due(now time.Time, l layout, load balance.Load, index uint64) bool {
	grown := max(load.Stored, x.stored)-min(load.Stored, x.stored) > load.Capacity/usageSteps
	switch {
	case l != x.layout:
		if x.next = now; l.companies != x.layout.companies || l.moving > 0 {
			x.next = now.Add(settleTime)
		}
		x.layout, x.changed, x.backoff = l, now, 0
	case !x.next.IsZero():
	case grown, load.Full() && index != x.index && now.Sub(x.reviewed) >= fullInterval:
		x.next = now
	}
	if x.next.IsZero() || now.Before(x.next) {
		return false
	}
	x.stored, x.index = load.Stored, index
	return true
}

// done ends a review. again means that it has left work.
func (x *schedule) done(now time.Time, again bool) {
	if x.reviewed = now; !again {
		x.next, x.backoff = time.Time{}, 0
		return
	}
	x.backoff = min(max(2*x.backoff, settleTime/2), maxBackoff)
	x.next = now.Add(x.backoff)
}
