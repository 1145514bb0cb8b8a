package lessor

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/lease"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Lessor is the leaders' side of leases: for each company with an owner here it keeps the watch over their time,
// has holders give back what others ask for, and expires what is over. What meets a lease waits here for a moment,
// first come first served, and is then proposed again.
//
//	Do ──Leased──▶ park ──REVOKE──▶ holder ──its answer──▶ EXPIRE ──applied──▶ Do again
//	                 └──patience over──▶ Leased, with who holds it and for how long
type Lessor struct {
	host     service.Host
	cfg      Config
	mappings *mappingManager
	wake     chan struct{} // has room for one

	granted, revoked, expired atomic.Uint64

	mu          sync.Mutex // guards what follows
	companies   map[message.CompanyID]*companyLeases
	revocations []revocation

	holds map[message.CompanyID]restoreHold // of companies that are led here. Only EndAbandonedHold uses it
}

// companyLeases is what a lessor knows of one company.
type companyLeases struct {
	watch     *lease.Watch
	term      uint64 // in which this node came to lead, 0 while another does
	queue     lease.Queue
	waiting   []*waiter
	held      bool          // for a snapshot: nothing may change
	blocked   []*waiter     // what waits for the end of that
	lastProbe time.Duration // when one of them was sent on last, to see whether it has ended
}

// waiter is a request that meets leases.
type waiter struct {
	replica  *owner.Replica
	request  *message.Message
	reply    func(*message.Message)
	refusal  *message.Message // the last one, that it is leased
	leases   []message.Lease  // that it waits for: those of the answer
	deadline time.Duration    // then it is answered that
	ticket   uint64           // in the queue
	arrived  stall.Moment     // when it came
}

// revocation is a REVOKE under way.
type revocation struct {
	cancel   func()
	deadline time.Duration
}

const (
	leaseWaitTimeout = 200 * time.Millisecond // for which a request waits here; its client asks again
	revokeTimeout    = 2 * time.Second        // for which the answer to a REVOKE is listened for
	idleInterval     = time.Minute
)

// Config is what a Lessor needs from its node besides service.Host.
type Config struct {
	Started time.Time    // when the node started
	Stall   *stall.Watch // detects that the process was paused

	// Send sends a request to a node, which may be this one, and calls done with the reply. cancel stops waiting for it.
	Send func(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
}

// New returns the Lessor of a node. Its background work starts when the node runs its services.
func New(host service.Host, cfg Config) *Lessor {
	s := &Lessor{host: host, cfg: cfg, wake: make(chan struct{}, 1), companies: map[message.CompanyID]*companyLeases{}, holds: map[message.CompanyID]restoreHold{}}
	s.mappings = newMappingManager(s)
	return s
}

// Service returns the hooks for leases.
func (s *Lessor) Service() service.Service {
	return service.Service{Name: "lessor", Run: s.run, Applied: s.applied, Restored: s.restored, Counters: s.counters,
		Handlers: map[message.Op]service.Handler{message.LEASES: s.handleLeases}}
}

// MappingService returns the hooks for mapped allocations.
func (s *Lessor) MappingService() service.Service {
	return service.Service{Name: "mappings", Run: s.mappings.run, Applied: s.mappings.applied,
		Handlers: map[message.Op]service.Handler{message.RENEW: s.mappings.handleRenew}}
}

// counters returns how many leases this node has granted, revoked and expired as a leader.
func (s *Lessor) counters() []message.Counter {
	return []message.Counter{
		{Name: "leases_granted", Value: s.granted.Load()},
		{Name: "leases_revoked", Value: s.revoked.Load()},
		{Name: "leases_expired", Value: s.expired.Load()},
	}
}

// handleLeases handles LEASES. The replica knows the leases, and the leader adds how long each has left.
func (s *Lessor) handleLeases(m *message.Message, reply func(*message.Message)) {
	if r := s.host.Route(m, reply); r != nil {
		r.Read(m, func(a *message.Message) {
			s.setTimeLeft(a, decodeLeases(a))
			reply(a)
		})
	}
}

// now is this node's time for leases: it never goes back. That it stands still while the machine is suspended only
// makes the leader more patient.
func (s *Lessor) now() time.Duration { return time.Since(s.cfg.Started) }

func (s *Lessor) wakeUp() {
	wait.Signal(s.wake)
}

// stateOf is the company's, made where there is none. s.mu is held.
func (s *Lessor) stateOf(id message.CompanyID) *companyLeases {
	t := s.companies[id]
	if t == nil {
		t = &companyLeases{watch: lease.NewWatch()}
		s.companies[id] = t
	}
	return t
}

// applied hears of an entry, from the goroutine that applies the company's.
func (s *Lessor) applied(id message.CompanyID, a *company.Applied) {
	if id != 0 && a.Held {
		s.refreshHold(id)
	}
	if id == 0 || len(a.Leases) == 0 && a.Term == 0 {
		return
	}
	var all []lease.Lease
	if a.Term != 0 {
		all = s.currentLeases(id) // of this moment: the next entry is applied after this call
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t, now := s.stateOf(id), s.now()
	for _, e := range a.Leases {
		if e.Ended {
			t.watch.Ended(e.Lease.Token)
			continue
		}
		t.watch.Seen(e.Lease, now)
		if t.term != 0 {
			s.granted.Add(1)
		}
	}
	if a.Term != 0 {
		t.term = 0
		t.watch.Lost()
		if a.Leader == s.host.ID() {
			t.term = a.Term
			t.watch.Led(all, now)
		}
	}
	s.wakeUp()
}

// restored hears that the whole state was replaced.
func (s *Lessor) restored(id message.CompanyID) {
	if id == 0 {
		return
	}
	all := s.currentLeases(id)
	s.mu.Lock()
	s.stateOf(id).watch.Found(all, s.now())
	s.mu.Unlock()
	s.refreshHold(id)
}

// currentLeases lists a company's leases.
func (s *Lessor) currentLeases(id message.CompanyID) (all []lease.Lease) {
	if r := s.host.Replica(id); r != nil {
		service.View(r, func(c *company.Company) { all = c.AllLeases() })
	}
	return all
}

// Do has a request done that leases may forbid.
func (s *Lessor) Do(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	since := s.cfg.Stall.Now()
	if m.Op == message.LEASE && r.Leads() && s.queueBehindWaiters(r, m, reply) {
		return
	}
	s.submit(r, m, func(a *message.Message) { s.handleResponse(r, m, since, a, reply) })
}

// handleResponse passes an answer on, or lets the request wait for what stands in its way.
func (s *Lessor) handleResponse(r *owner.Replica, m *message.Message, since stall.Moment, a *message.Message, reply func(*message.Message)) {
	switch {
	case a.Status == message.Leased && (m.Token == 0 || m.Op == message.MAP || isMapping(decodeLeases(a))):
		s.waitForLeases(&waiter{replica: r, request: m, reply: reply, arrived: since}, a)
	case blockedByHold(m, a):
		s.waitForHold(&waiter{replica: r, request: m, reply: reply, arrived: since}, a)
	default:
		reply(a)
	}
}

func (s *Lessor) submit(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	if m.Op.Logged() {
		r.Do(m, reply)
	} else {
		r.Read(m, reply)
	}
}

// queueBehindWaiters lines up a LEASE that would overtake who waits for its page.
func (s *Lessor) queueBehindWaiters(r *owner.Replica, m *message.Message, reply func(*message.Message)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.companies[r.ID]
	if t == nil || t.queue.Len() == 0 {
		return false
	}
	first, pages, exclusive := requestedPages(m, m.Address, max(m.Size, 1))
	if t.queue.Free(first, pages, exclusive) {
		return false
	}
	w := &waiter{replica: r, request: m, reply: reply, deadline: s.now() + leaseWaitTimeout, arrived: s.cfg.Stall.Now()}
	w.refusal = m.Answer(message.Leased, "other requests are waiting for the page at "+m.Address.String()+"; nothing was done, try again")
	var ok bool
	if w.ticket, _, ok = t.queue.Enter(first, pages, exclusive); ok {
		t.waiting = append(t.waiting, w)
		s.wakeUp()
	}
	return ok
}

// requestedPages is which pages a request is about, and whether it wants them for itself.
func requestedPages(m *message.Message, a message.Addr, size uint64) (first, pages uint64, exclusive bool) {
	id, ok := a.Company()
	if !ok {
		return 0, 1, true
	}
	off := uint64(a - id.Base())
	first = off / message.PageSize
	pages = (off+size-1)/message.PageSize + 1 - first
	return first, pages, m.Op != message.READ && (m.Op != message.LEASE || m.Flags&message.Exclusive != 0)
}

// waitForLeases lets a request wait for the leases that its answer names, and asks their holders to give them back.
func (s *Lessor) waitForLeases(w *waiter, a *message.Message) {
	w.refusal, w.leases = a, decodeLeases(a)
	if isMapping(w.leases) {
		s.mu.Lock()
		s.stateOf(w.replica.ID).queue.Leave(w.ticket)
		s.mu.Unlock()
		s.wakeUp()
		s.mappings.waitForRecall(w)
		return
	}
	tokens := make([]uint64, len(w.leases))
	for i := range w.leases {
		tokens[i] = w.leases[i].Token
	}
	s.mu.Lock()
	t, now := s.stateOf(w.replica.ID), s.now()
	ok := t.watch.Leads()
	if ok && w.ticket == 0 {
		first, pages, exclusive := requestedPages(w.request, a.Address, max(a.Size, 1))
		w.ticket, _, ok = t.queue.Enter(first, pages, exclusive)
		w.deadline = now + leaseWaitTimeout
	}
	if !ok {
		t.queue.Leave(w.ticket)
		s.mu.Unlock()
		s.refuse(w)
		return
	}
	t.waiting = append(t.waiting, w)
	send := t.watch.Ask(tokens, now)
	s.mu.Unlock()
	for _, l := range send {
		s.revoke(w.replica.ID, l)
	}
	s.wakeUp()
}

// refuse answers that a request is leased, and for how long at most.
func (s *Lessor) refuse(w *waiter) {
	s.setTimeLeft(w.refusal, w.leases)
	w.reply(w.refusal)
}

// setTimeLeft fills in how long the leases last that an answer lists.
func (s *Lessor) setTimeLeft(a *message.Message, all []message.Lease) {
	if len(all) == 0 {
		return
	}
	s.mu.Lock()
	now := s.now()
	for i := range all {
		if t := s.companies[all[i].Company]; t != nil {
			all[i].LeftMS = t.watch.Left(all[i].Token, now)
		}
		if all[i].Mapped {
			all[i].LeftMS = all[i].LengthMS // its members renew it all the time
		}
	}
	s.mu.Unlock()
	a.Data = message.JSON(all)
}

func decodeLeases(a *message.Message) (all []message.Lease) {
	if len(a.Data) == 0 || json.Unmarshal(a.Data, &all) != nil {
		return nil
	}
	return all
}

// revoke asks a holder to give a lease back.
func (s *Lessor) revoke(id message.CompanyID, l lease.Lease) {
	s.revoked.Add(1)
	m := message.New(message.REVOKE)
	shown := l.Message(id, id.Base())
	m.Company, m.Final, m.Token, m.Value, m.Address, m.Size = id, l.Node, l.Token, l.Session, shown.Address, shown.Size
	cancel := s.cfg.Send(l.Node, m, func(a *message.Message, err error) {
		if err != nil || a.Status != message.Done {
			return // it is asked again, or waited for
		}
		s.mu.Lock()
		s.stateOf(id).watch.Consent(l.Token)
		s.mu.Unlock()
		s.wakeUp()
	})
	s.mu.Lock()
	s.revocations = append(s.revocations, revocation{cancel, s.now() + revokeTimeout})
	s.mu.Unlock()
}

// run expires leases and lets waiting requests go on, until the node ends.
func (s *Lessor) run() {
	timer := time.NewTimer(idleInterval)
	defer timer.Stop()
	for {
		timer.Reset(s.step())
		select {
		case <-s.host.Context().Done():
			s.shutdown()
			return
		case <-s.wake:
		case <-timer.C:
		}
	}
}

// shutdown answers all that wait.
func (s *Lessor) shutdown() {
	s.mu.Lock()
	var left []*waiter
	for _, t := range s.companies {
		left = append(append(left, t.waiting...), t.blocked...)
		t.waiting, t.blocked = nil, nil
	}
	asked := s.revocations
	s.revocations = nil
	s.mu.Unlock()
	for _, w := range left {
		w.reply(w.refusal)
	}
	for _, x := range asked {
		x.cancel()
	}
}

// step does what is due and says when to look again.
func (s *Lessor) step() time.Duration {
	var again, free, refused []*waiter
	type expiry struct {
		r           *owner.Replica
		term, token uint64
	}
	var over []expiry
	wait := idleInterval
	s.mu.Lock()
	now := s.now()
	for id, t := range s.companies {
		r := s.host.Replica(id)
		leads := r != nil && r.Leads()
		if leads && t.term != 0 {
			for _, token := range t.watch.Ripe(now) {
				over = append(over, expiry{r, t.term, token})
			}
			if next, ok := t.watch.Next(now); ok {
				wait = min(wait, next)
			}
		}
		thawed, cold, look := t.takeUnblocked(now, leads)
		wait = min(wait, look)
		free, refused = append(free, thawed...), append(refused, cold...)
		t.waiting = slices.DeleteFunc(t.waiting, func(w *waiter) bool {
			switch {
			case !leads || now >= w.deadline:
				t.queue.Leave(w.ticket)
				refused = append(refused, w)
			case !slices.ContainsFunc(w.leases, func(l message.Lease) bool { return t.watch.Knows(l.Token) }) && t.queue.Turn(w.ticket):
				again = append(again, w)
			default:
				wait = min(wait, w.deadline-now)
				return false
			}
			return true
		})
	}
	late := s.takeTimedOutRevocations(now)
	s.mu.Unlock()
	for _, cancel := range late {
		cancel()
	}
	for _, x := range over {
		s.expire(x.r, x.term, x.token)
	}
	for _, w := range again {
		s.retryAfterLeases(w)
	}
	for _, w := range free {
		s.retryAfterHold(w)
	}
	for _, w := range refused {
		s.refuse(w)
	}
	if len(refused) > 0 {
		return 0 // it may be the turn of those behind them
	}
	return max(wait, time.Millisecond)
}

// takeTimedOutRevocations takes out the revocations that nobody answers. s.mu is held.
func (s *Lessor) takeTimedOutRevocations(now time.Duration) (cancel []func()) {
	i := 0
	for i < len(s.revocations) && s.revocations[i].deadline <= now {
		cancel = append(cancel, s.revocations[i].cancel)
		i++
	}
	s.revocations = slices.Delete(s.revocations, 0, i)
	return cancel
}

// retryAfterLeases proposes once more what has waited.
func (s *Lessor) retryAfterLeases(w *waiter) {
	propose := s.submit
	if late := s.host.RejectLate(w.request, w.arrived); late != nil {
		propose = func(_ *owner.Replica, _ *message.Message, reply func(*message.Message)) { reply(late) }
	}
	propose(w.replica, w.request, func(a *message.Message) {
		if a.Status == message.Leased {
			s.waitForLeases(w, a) // somebody was faster; it keeps its place
			return
		}
		s.mu.Lock()
		s.stateOf(w.replica.ID).queue.Leave(w.ticket)
		s.mu.Unlock()
		s.wakeUp()
		if blockedByHold(w.request, a) {
			s.waitForHold(&waiter{replica: w.replica, request: w.request, reply: w.reply, arrived: w.arrived}, a)
			return
		}
		w.reply(a)
	})
}

// expire ends a lease by the log, as the leader of a term.
func (s *Lessor) expire(r *owner.Replica, term, token uint64) {
	m := message.New(message.EXPIRE)
	m.Company, m.Term, m.Token, m.Source = r.ID, term, token, s.host.ID()
	r.Do(m, func(a *message.Message) {
		if a.Status == message.Done && a.Value == 1 {
			s.expired.Add(1)
		}
	})
}
