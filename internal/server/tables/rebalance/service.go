package rebalance

import (
	"errors"
	"time"
	"weak"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/tables/balance"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file decides when a company is reviewed; review.go has the review itself. Each tick of the node wakes the goroutine run,
// and so does a change that must wait for space. run calls visit for each company that this node leads. visit starts a review if
// changes are waiting, or if the company's schedule says that one is due.

const (
	// settleTime is the wait after a change that others may follow: nodes are often added in groups, and a move that somebody
	// else has begun usually ends without help.
	settleTime = time.Second
	// fullInterval is how often a full company that gets requests looks for space that others have freed.
	fullInterval = 10 * time.Second
	stuckAfter   = time.Minute // how long a move may make the others wait (REBALANCE2)
	// While changes wait for space, reviews follow each other after blockedInterval. If they fail for blockedPatience, the
	// changes are refused.
	blockedInterval = 20 * time.Millisecond
	blockedPatience = 3 * time.Second
	usageSteps      = 32 // a change in usage of more than 1/usageSteps of the capacity causes a review
)

// reviewBackoff separates the reviews that fail or leave work.
var reviewBackoff = backoff.Exponential{First: settleTime / 2, Max: time.Minute}

// Service runs the moves out of the companies that this node leads.
type Service struct {
	host   service.Host
	stalls *stall.Watch                  // tells whether the process was paused while a change waited
	wake   chan struct{}                 // wakes run
	led    schedules                     // of the companies that this node leads; used only by run
	queues [message.MaxCompany + 1]queue // by company, the changes that wait for space
}

// schedules has the schedule of each replica, which is what its leader remembers between reviews. The keys are weak, so that the
// state of a deleted replica is freed even if no review follows.
type schedules map[weak.Pointer[owner.Replica]]*schedule

// New returns the rebalancing service of a node.
func New(host service.Host, stalls *stall.Watch) *Service {
	s := &Service{host: host, stalls: stalls, wake: make(chan struct{}, 1)}
	for i := range s.queues {
		q := &s.queues[i]
		// release always removes the expired waiters. The predicate selects no others.
		q.expire = func() { s.release(q, func(*waiter) bool { return false }, nil) }
	}
	return s
}

// Service returns the callbacks that the node must call.
func (s *Service) Service() service.Service {
	return service.Service{Name: "rebalance", Run: s.run, Tick: s.tick}
}

// tick wakes run, if there are slots that can move.
func (s *Service) tick() {
	if len(s.host.Directory().Tables) > 0 {
		wait.Signal(s.wake)
	}
}

// run visits the companies that this node leads whenever it is woken.
func (s *Service) run() {
	soon := false // a company needs another visit before the next tick
	for {
		if soon && wait.Sleep(s.host.Context(), blockedInterval) { // after a short pause, run wakes itself
			wait.Signal(s.wake)
		}
		select {
		case <-s.host.Context().Done():
			return
		case <-s.wake:
		}

		// Rebuild the map, so that a company that this node no longer leads loses its schedule.
		before := s.led
		soon = false
		s.led = make(schedules, len(before))
		for _, r := range s.host.Replicas() {
			if r.ID == 0 || !r.Leads() {
				continue
			}
			x := before[weak.Make(r)]
			if x == nil {
				x = &schedule{refused: refusals{}}
			}
			s.led[weak.Make(r)] = x
			if s.visit(r, x) {
				soon = true
			}
		}
	}
}

// visit reviews a company if that is due, or if changes wait for space. It reports whether to visit again without waiting
// for a tick: changes may still be waiting, or a growing table may need its next move.
func (s *Service) visit(r *owner.Replica, x *schedule) (soon bool) {
	d := s.host.Directory()
	q := &s.queues[r.ID]
	began := time.Now()
	waiters := q.current() // the changes that wait for space, or nil
	load, index, err := usage(d, r)
	if err != nil { // the replica is withdrawn, and so is about to lose its leadership and its waiters
		return false
	}
	// due also updates the schedule, so it is called even if there are waiters.
	if !x.due(began, layoutOf(d), load, index) && waiters == nil {
		return time.Since(x.moved) < settleTime // a table that has just moved may still be growing
	}

	again, err := s.review(r, x, waiters)
	if waiters != nil && x.exhausted(time.Now(), again, err) {
		s.giveUp(q, waiters, began) // no move will help, so they get their final answer
		waiters = nil
	}

	// Schedule the next review. errIncomplete only means that it must be repeated, and Stale that another move was first.
	if errors.Is(err, errIncomplete) {
		again, err = true, nil
	}
	if err != nil && s.host.Context().Err() == nil && message.CodeOf(err) != message.Stale {
		s.host.Log().Warn("failed to move keys", "company", r.ID, "error", err)
	}
	x.done(time.Now(), again || err != nil)
	return waiters != nil || time.Since(x.moved) < settleTime
}

// usage returns how full a local replica is, and the index of its last entry.
func usage(d *message.Directory, r *owner.Replica) (l balance.Load, index uint64, err error) {
	l.Company = r.ID
	if c := d.Company(r.ID); c != nil {
		l.Capacity = c.Capacity
	}
	err = service.View(r, func(c *company.Company) {
		status := c.Status()
		l.Stored = c.Stored()
		l.LargestFree = status.LargestFree
		index = status.Index
	})
	return l, index, err
}

// layout summarizes the parts of the directory that decide about moves. It serves mainly to notice that they have changed.
type layout struct {
	// companies is the number of companies, and moving that of the moves in progress. widened is Directory.Widened, which grows
	// when a packed cluster puts another company into use because a leader is overloaded.
	companies, moving, widened int
	// capacity and generations are sums over all companies. moves is the number of moves that have ever begun.
	capacity, generations, moves uint64
}

func layoutOf(d *message.Directory) layout {
	l := layout{companies: len(d.Companies), widened: d.Widened, moves: d.MovesBegun()}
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

// schedule is what the leader of a company remembers between reviews. Above all, it decides when the next one is due
// (REBALANCE1). Only the goroutine run uses it.
type schedule struct {
	// When to review. due and done write these.
	layout        layout        // as due last saw it
	changed       time.Time     // when the layout last changed; a move counts as stuck if that is stuckAfter ago
	stored, index uint64        // the company's stored bytes and last log index, when a review was last due
	reviewed      time.Time     // when the last review ended
	next          time.Time     // of the next review; zero if none is needed
	backoff       time.Duration // the last pause between reviews that have left work

	// What earlier reviews have found (review.go).
	repaired bool         // Service.repair has succeeded in this leadership
	refused  refusals     // the targets that have refused a move from this company (REBALANCE4)
	target   balance.Load // the target of the last move that this leader planned, with its load at that time
	moved    time.Time    // when this leader last finished a move in a packed cluster
	measured measurement  // the cached sizes of the slots

	// For exhausted: the times of the first and the last in a series of failed reviews for waiting changes.
	failingSince, failed time.Time
}

// exhausted records the result of a review for waiting changes, and reports whether they must be refused (REBALANCE6). again and
// err are the results of Service.review.
func (x *schedule) exhausted(now time.Time, again bool, err error) bool {
	// The review has an answer. Refuse the changes if there is nothing left to move.
	if err == nil {
		x.failed = time.Time{}
		return !again
	}

	// The review has failed. Refuse them once the failures have lasted for blockedPatience. A long gap starts a new series.
	if now.Sub(x.failed) > fullInterval {
		x.failingSince = now
	}
	x.failed = now
	return now.Sub(x.failingSince) >= blockedPatience
}

// due records the current state, and reports whether a review must start now.
func (x *schedule) due(now time.Time, l layout, load balance.Load, index uint64) bool {
	grown := max(load.Stored, x.stored)-min(load.Stored, x.stored) > load.Capacity/usageSteps // or shrunk

	// Set x.next if something calls for a review. A new layout replaces a review that is already scheduled; nothing else does.
	switch {
	case l != x.layout:
		x.next = now
		if l.companies != x.layout.companies || l.moving > 0 { // more changes may follow: see settleTime
			x.next = now.Add(settleTime)
		}
		x.layout = l
		x.changed = now
		x.backoff = 0
	case !x.next.IsZero(): // a review is already scheduled
	case grown:
		x.next = now
	case load.Full() && index != x.index && now.Sub(x.reviewed) >= fullInterval: // full, and still getting requests
		x.next = now
	}

	if x.next.IsZero() || now.Before(x.next) {
		return false
	}
	x.stored = load.Stored
	x.index = index
	return true
}

// done ends a review. again means that it has left work.
func (x *schedule) done(now time.Time, again bool) {
	x.reviewed = now
	if !again {
		x.next = time.Time{}
		x.backoff = 0
		return
	}
	x.backoff = reviewBackoff.Next(x.backoff)
	x.next = now.Add(x.backoff)
}
