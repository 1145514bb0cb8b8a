package lessor

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/leases"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/stall"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A request that a lease blocks takes this path:
//
//  1. Do submits it, and the replica refuses it with the status Leased and a list of the leases in the way.
//  2. waitForLeases makes it a waiter, and sends REVOKE to the holders of those leases.
//  3. Each lease ends: its holder releases it, or step proposes EXPIRE after the holder has consented or the time has run out.
//     applied sees that log entry, and wakes the loop.
//  4. step finds that the waiter may proceed, and retryAfterLeases submits it again. Another Leased leads back to step 2.
//
// A waiter is recorded in two places. companyLeases.waiting has it while it sleeps. companyLeases.queue has its ticket, which is
// its place in line, and keeps that during a retry too, so that no later request for the same pages can overtake it. Every path
// on which a request stops waiting must therefore return the ticket with queue.Leave.

// Lessor enforces leases for the companies that this node leads. It times them, revokes those that block a request, and
// expires those that have run out. It is safe for concurrent use.
type Lessor struct {
	host     service.Host
	cfg      Config
	mappings *mappingManager
	wake     chan struct{} // capacity 1

	granted, revoked, expired atomic.Uint64 // metrics

	mu          sync.Mutex // guards companies and revocations
	companies   map[message.CompanyID]*companyLeases
	revocations []revocation // in order of deadline
}

// companyLeases is the lessor's state for one company.
type companyLeases struct {
	timers  *leases.Timers // times each lease, and decides when to revoke or expire it
	term    uint64         // the term in which this node leads, as the log has recorded it; 0 on a follower
	queue   leases.Queue   // the tickets of the waiting requests in order of arrival, each with the pages that it needs
	waiting []*waiter      // requests that wait for leases to end, or for their turn in queue

	// freeze.go maintains these.
	frozen    bool          // a snapshot or restore has frozen the company, so nothing may change
	restore   restoreFreeze // zero unless this node, as the leader, has seen a restore freeze the company
	blocked   []*waiter     // requests that wait for the freeze to end
	lastProbe time.Duration // when a blocked request was last retried to see whether the freeze has ended
}

// waiter is a request that a lease, a mapping or a freeze has blocked.
type waiter struct {
	replica  *owner.Replica
	request  *message.Message
	reply    func(*message.Message)
	refusal  *message.Message // the latest refusal
	leases   []message.Lease  // the leases that the refusal names
	deadline time.Duration    // when the client gets the refusal, on the clock of Lessor.now
	ticket   uint64           // identifies its place in companyLeases.queue; 0 if it has none
	arrived  stall.Moment     // to reject it if the process stalls while it waits
}

// revocation is a REVOKE in flight.
type revocation struct {
	cancel   func()
	deadline time.Duration
}

const (
	leaseWaitTimeout = 200 * time.Millisecond // how long a request waits for leases; then its client retries
	revokeTimeout    = 2 * time.Second        // how long to wait for the response to a REVOKE
	idleInterval     = time.Minute            // the longest sleep of the background loop
)

// Config holds what a Lessor needs from its node besides service.Host.
type Config struct {
	Started time.Time    // when the node started
	Stall   *stall.Watch // detects that the process was paused

	// Send sends a request to a node, which may be this one, and calls done with the reply. cancel stops waiting for it.
	Send func(to message.NodeID, m *message.Message, done func(*message.Message, error)) (cancel func())
}

// New returns the Lessor of a node. Its background work starts when the node runs its services.
func New(host service.Host, cfg Config) *Lessor {
	s := &Lessor{host: host, cfg: cfg, wake: make(chan struct{}, 1), companies: map[message.CompanyID]*companyLeases{}}
	s.mappings = newMappingManager(s)
	return s
}

// Service returns the service for leases: the LEASES handler, the hooks that follow the log, and the expiry loop.
func (s *Lessor) Service() service.Service {
	return service.Service{
		Name:     "lessor",
		Run:      s.run,
		Applied:  s.applied,
		Restored: s.restored,
		Counters: s.counters,
		Handlers: map[message.Op]service.Handler{message.LEASES: s.handleLeases},
	}
}

// MappingService returns the service for mapped allocations: the RENEW handler, and the loop that expires members and
// publishes recalls.
func (s *Lessor) MappingService() service.Service {
	return service.Service{
		Name:     "mappings",
		Run:      s.mappings.run,
		Applied:  s.mappings.applied,
		Handlers: map[message.Op]service.Handler{message.RENEW: s.mappings.handleRenew},
	}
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

// now returns the monotonic time for leases. It stops while the machine is suspended, which is safe: the leader only waits
// longer.
func (s *Lessor) now() time.Duration { return time.Since(s.cfg.Started) }

func (s *Lessor) wakeUp() {
	wait.Signal(s.wake)
}

// stateOf returns the state of a company, and creates it if necessary. The caller holds s.mu.
func (s *Lessor) stateOf(id message.CompanyID) *companyLeases {
	t := s.companies[id]
	if t == nil {
		t = &companyLeases{timers: leases.NewTimers()}
		s.companies[id] = t
	}
	return t
}

// applied follows grants, releases, freezes and changes of leader. It runs on the company's apply goroutine.
func (s *Lessor) applied(id message.CompanyID, a *company.Applied) {
	if id != 0 && a.FreezeChanged { // company 0, the directory, has neither freezes nor leases
		s.refreshFreeze(id)
	}
	newTerm := a.Term != 0 // the entry records a new leader
	changesLeases := len(a.Leases) > 0 || newTerm
	if id == 0 || !changesLeases {
		return
	}

	var all []leases.Lease
	if newTerm {
		all = s.currentLeases(id) // consistent with a, because the next entry is applied after this call
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.stateOf(id)
	now := s.now()
	for _, e := range a.Leases {
		if e.Ended {
			t.timers.Ended(e.Lease.Token)
			continue
		}
		t.timers.Granted(e.Lease, now)
		if t.term != 0 { // only the leader counts grants
			s.granted.Add(1)
		}
	}

	// End any leadership of this node, and begin a new one if the entry names this node.
	if newTerm {
		t.term = 0
		t.timers.SteppedDown()
		if a.Leader == s.host.ID() {
			t.term = a.Term
			t.timers.BecameLeader(all, now)
		}
	}
	s.wakeUp()
}

// restored reloads a company's leases and freeze after a snapshot has replaced its state.
func (s *Lessor) restored(id message.CompanyID) {
	if id == 0 {
		return
	}
	all := s.currentLeases(id)
	s.mu.Lock()
	s.stateOf(id).timers.Restored(all, s.now())
	s.mu.Unlock()
	s.refreshFreeze(id)
}

// currentLeases returns the leases in the local replica of a company.
func (s *Lessor) currentLeases(id message.CompanyID) (all []leases.Lease) {
	if r := s.host.Replica(id); r != nil {
		_ = service.View(r, func(c *company.Company) { all = c.AllLeases() }) // a withdrawn replica is as good as none
	}
	return all
}

// Do proposes m to r, or reads from r, and calls reply with the result. If a lease, a mapping or a freeze blocks m, Do
// retries it when the obstacle is gone, and replies with the refusal if that takes too long. Do does not block.
func (s *Lessor) Do(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	since := s.cfg.Stall.Now()
	if m.Op == message.LEASE && r.Leads() && s.queueBehindWaiters(r, m, reply) {
		return
	}
	s.submit(r, m, func(a *message.Message) { s.handleResponse(r, m, since, a, reply) })
}

// handleResponse passes the replica's response a on, or makes the request m wait for what blocks it. since is when m arrived. The
// status Leased means that a lease or a mapping is in the way.
//
// A request with a token comes from a lease holder. It waits for a mapping, but if another lease blocks it, it gets the refusal
// at once. MAP is an exception, because its token names a mapping and not a lease.
func (s *Lessor) handleResponse(
	r *owner.Replica,
	m *message.Message,
	since stall.Moment,
	a *message.Message,
	reply func(*message.Message),
) {
	switch {
	case a.Status == message.Leased && (m.Token == 0 || m.Op == message.MAP || isMapping(decodeLeases(a))):
		s.waitForLeases(&waiter{replica: r, request: m, reply: reply, arrived: since}, a)
	case blockedByFreeze(m, a):
		s.waitForFreeze(&waiter{replica: r, request: m, reply: reply, arrived: since}, a)
	default:
		reply(a)
	}
}

// submit sends m to the replica once, as a read or as a proposal.
func (s *Lessor) submit(r *owner.Replica, m *message.Message, reply func(*message.Message)) {
	if !m.Op.Logged() {
		r.Read(m, reply)
		return
	}
	r.Do(m, reply)
}

// queueBehindWaiters queues a LEASE that would overtake requests waiting for its pages, and reports whether it did.
func (s *Lessor) queueBehindWaiters(r *owner.Replica, m *message.Message, reply func(*message.Message)) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.companies[r.ID]
	if t == nil || t.queue.Len() == 0 {
		return false
	}
	first, pages, exclusive := requestedPages(m, m.Address, max(m.Size, 1))
	if t.queue.Free(first, pages, exclusive) { // no waiting request conflicts with it
		return false
	}

	w := &waiter{
		replica:  r,
		request:  m,
		reply:    reply,
		deadline: s.now() + leaseWaitTimeout,
		arrived:  s.cfg.Stall.Now(),
	}
	w.refusal = m.Answer(message.Leased, "other requests are waiting for the page at "+m.Address.String()+"; nothing was changed; try again")
	ticket, _, ok := t.queue.Enter(first, pages, exclusive) // ok is false if the queue is full; the LEASE then does not wait
	w.ticket = ticket
	if ok {
		t.waiting = append(t.waiting, w)
		s.wakeUp()
	}
	return ok
}

// requestedPages returns the pages that request m touches with size bytes at address a, and whether it needs exclusive access.
// Pages are numbered from the start of the company's address range.
func requestedPages(m *message.Message, a message.Addr, size uint64) (first, pages uint64, exclusive bool) {
	id, ok := a.Company()
	if !ok {
		return 0, 1, true // not a heap address; the replica will reject the request
	}

	off := uint64(a - id.Base())
	first = off / message.PageSize
	pages = (off+size-1)/message.PageSize + 1 - first
	sharedLease := m.Op == message.LEASE && m.Flags&message.Exclusive == 0
	exclusive = m.Op != message.READ && !sharedLease
	return first, pages, exclusive
}

// waitForLeases makes a request wait for the leases that the refusal a names, and revokes them.
func (s *Lessor) waitForLeases(w *waiter, a *message.Message) {
	w.refusal = a
	w.leases = decodeLeases(a)
	if isMapping(w.leases) { // the mapping manager has its own waiting list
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
	t := s.stateOf(w.replica.ID)
	now := s.now()
	ok := t.timers.Leads()   // the request may wait only on the leader
	if ok && w.ticket == 0 { // this is the request's first refusal, so it is not in the queue yet
		// The refusal has the range that the request needs.
		first, pages, exclusive := requestedPages(w.request, a.Address, max(a.Size, 1))
		w.ticket, _, ok = t.queue.Enter(first, pages, exclusive)
		w.deadline = now + leaseWaitTimeout
	}
	if !ok { // this node is not the leader, or the queue is full
		t.queue.Leave(w.ticket)
		s.mu.Unlock()
		s.refuse(w)
		return
	}
	t.waiting = append(t.waiting, w)
	send := t.timers.ToRevoke(tokens, now) // omits the leases for which a REVOKE was sent recently
	s.mu.Unlock()

	for _, l := range send {
		s.revoke(w.replica.ID, l)
	}
	s.wakeUp()
}

// refuse sends a waiter its refusal, with the time that each blocking lease has left.
func (s *Lessor) refuse(w *waiter) {
	s.setTimeLeft(w.refusal, w.leases)
	w.reply(w.refusal)
}

// setTimeLeft stores the leases in a.Data, each with the time that it has left.
func (s *Lessor) setTimeLeft(a *message.Message, all []message.Lease) {
	if len(all) == 0 {
		return
	}
	s.mu.Lock()
	now := s.now()
	for i := range all {
		if t := s.companies[all[i].Company]; t != nil {
			all[i].LeftMS = t.timers.Left(all[i].Token, now)
		}
		if all[i].Mapped {
			all[i].LeftMS = all[i].LengthMS // its members renew it continuously
		}
	}
	s.mu.Unlock()
	a.Data = message.JSON(all)
}

// decodeLeases returns the leases in the data of a response, or nil if it has none.
func decodeLeases(a *message.Message) (all []message.Lease) {
	if len(a.Data) == 0 || json.Unmarshal(a.Data, &all) != nil {
		return nil
	}
	return all
}

// revoke asks a holder to release a lease. Its consent lets the lease expire early (LEASE14).
func (s *Lessor) revoke(id message.CompanyID, l leases.Lease) {
	s.revoked.Add(1)
	m := message.New(message.REVOKE)
	shown := l.Message(id, id.Base()) // converts the lease's pages to an address and a size
	m.Company = id
	m.Final = l.Node // the holder
	m.Token = l.Token
	m.Value = l.Session // the holder's session
	m.Address = shown.Address
	m.Size = shown.Size

	cancel := s.cfg.Send(l.Node, m, func(a *message.Message, err error) {
		if err != nil || a.Status != message.Done {
			return // a later request revokes it again, or it times out
		}
		s.mu.Lock()
		s.stateOf(id).timers.Released(l.Token)
		s.mu.Unlock()
		s.wakeUp()
	})

	// step cancels the wait for the reply after revokeTimeout.
	s.mu.Lock()
	s.revocations = append(s.revocations, revocation{cancel, s.now() + revokeTimeout})
	s.mu.Unlock()
}

// run expires leases and resumes waiting requests until the node stops.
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

// shutdown refuses all waiting requests and cancels the revocations in flight.
func (s *Lessor) shutdown() {
	s.mu.Lock()
	var left []*waiter
	for _, t := range s.companies {
		left = append(left, t.waiting...)
		left = append(left, t.blocked...)
		t.waiting, t.blocked = nil, nil
	}
	inFlight := s.revocations
	s.revocations = nil
	s.mu.Unlock()

	for _, w := range left {
		w.reply(w.refusal)
	}
	for _, x := range inFlight {
		x.cancel()
	}
}

// step does the work that is due, and returns the time until the next step.
func (s *Lessor) step() time.Duration {
	var afterLeases, afterFreeze, refused []*waiter // the requests to retry, and those to refuse
	type expiry struct {
		r           *owner.Replica
		term, token uint64
	}
	var expiries []expiry
	wait := idleInterval

	// Decide under the lock what is due, and act on it after releasing the lock.
	s.mu.Lock()
	now := s.now()
	for id, t := range s.companies {
		r := s.host.Replica(id)
		leads := r != nil && r.Leads()
		if leads && t.term != 0 { // t.term is set once this node has applied the entry that records its term
			for _, token := range t.timers.ToExpire(now) {
				expiries = append(expiries, expiry{r, t.term, token})
			}
			if next, ok := t.timers.Next(now); ok {
				wait = min(wait, next)
			}
		}

		unblocked, givenUp, nextCheck := t.takeUnblocked(now, leads) // the requests that wait for a freeze
		wait = min(wait, nextCheck)
		afterFreeze = append(afterFreeze, unblocked...)
		refused = append(refused, givenUp...)

		// Remove the requests that are done waiting for leases, to be refused or retried.
		t.waiting = slices.DeleteFunc(t.waiting, func(w *waiter) bool {
			switch {
			case !leads || now >= w.deadline:
				t.queue.Leave(w.ticket)
				refused = append(refused, w)
			case t.mayProceed(w):
				afterLeases = append(afterLeases, w)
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
	for _, x := range expiries {
		s.expire(x.r, x.term, x.token)
	}
	for _, w := range afterLeases {
		s.retryAfterLeases(w)
	}
	for _, w := range afterFreeze {
		s.retryAfterFreeze(w)
	}
	for _, w := range refused {
		s.refuse(w)
	}

	if len(refused) > 0 {
		return 0 // the requests queued after them may be able to run now
	}
	return max(wait, time.Millisecond)
}

// mayProceed reports whether the leases that blocked w have ended, and no earlier request conflicts with it. The caller holds
// Lessor.mu.
func (t *companyLeases) mayProceed(w *waiter) bool {
	exists := func(l message.Lease) bool { return t.timers.Knows(l.Token) }
	return !slices.ContainsFunc(w.leases, exists) && t.queue.Turn(w.ticket)
}

// takeTimedOutRevocations removes the revocations past their deadline and returns their cancel functions. The caller holds
// s.mu.
func (s *Lessor) takeTimedOutRevocations(now time.Duration) (cancel []func()) {
	i := 0
	for i < len(s.revocations) && s.revocations[i].deadline <= now {
		cancel = append(cancel, s.revocations[i].cancel)
		i++
	}
	s.revocations = slices.Delete(s.revocations, 0, i)
	return cancel
}

// retryAfterLeases submits a request again after the leases that blocked it have ended.
func (s *Lessor) retryAfterLeases(w *waiter) {
	propose := s.submit
	if late := s.host.RejectLate(w.request, w.arrived); late != nil {
		// The process stalled while the request waited, so it must not be submitted. Pass the rejection to the function below as if
		// the replica had sent it, so that the ticket is returned.
		propose = func(_ *owner.Replica, _ *message.Message, reply func(*message.Message)) { reply(late) }
	}
	propose(w.replica, w.request, func(a *message.Message) {
		if a.Status == message.Leased {
			s.waitForLeases(w, a) // another lease was granted first; the request keeps its ticket
			return
		}

		s.mu.Lock()
		s.stateOf(w.replica.ID).queue.Leave(w.ticket)
		s.mu.Unlock()
		s.wakeUp()
		if blockedByFreeze(w.request, a) {
			s.waitForFreeze(&waiter{replica: w.replica, request: w.request, reply: w.reply, arrived: w.arrived}, a)
			return
		}
		w.reply(a)
	})
}

// expire proposes the end of a lease. The term fences the proposal if this node has been deposed (LEASE4).
func (s *Lessor) expire(r *owner.Replica, term, token uint64) {
	m := message.New(message.EXPIRE)
	m.Company = r.ID
	m.Term = term
	m.Token = token
	m.Source = s.host.ID()
	r.Do(m, func(a *message.Message) {
		if a.Status == message.Done && a.Value == 1 { // Value is 0 if the lease had already ended
			s.expired.Add(1)
		}
	})
}
