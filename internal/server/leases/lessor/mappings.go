package lessor

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/leases"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// mappingManager is the leader's side of mapped allocations. Each member of a mapping keeps one RENEW pending at the leader, as a
// long poll. That one exchange serves both directions:
//
//	request   renews the member's lease, and lists the programs on its node that use the mapping
//	response  has the mapping if its epoch has changed, and the recalls: the units that waiting requests need (recall.go)
//
// Two numbers tell whether a member is up to date. The epoch is replicated, and covers the members. The version is known only to
// this leader, and covers the recalls. In messages, the version is the field Turn. A poll that names the current value of both
// numbers is held for longPollTimeout.
//
// The handlers only queue their requests and wake the loop. The loop does all the work in stepCompany: it reads the mappings from
// the replica, expires silent members, frees the heaps of ended programs, advances the waiting requests, and answers the polls.
//
//	LENDER1  A member is renewed only after a read has shown that the log knows no later leader, and never after its
//	         expiry was proposed.
//	LENDER2  A member expires no sooner than its lease time plus 1 % after this leader last renewed it or first saw it.
type mappingManager struct {
	host   service.Host
	lessor *Lessor
	wake   chan struct{} // capacity 1

	mu          sync.Mutex // guards the fields below
	companies   map[message.CompanyID]*companyMappings
	lastVersion uint64 // the last value given to any mappingState.version
}

// companyMappings is the manager's state for one company.
type companyMappings struct {
	term     uint64                         // the term in which this node leads; 0 on a follower
	mappings map[message.Addr]*mappingState // rebuilt from the replica by sync
	polls    []*longPoll                    // the pending RENEW requests
	waiting  []*recallWaiter                // the requests that wait for recalls
}

// mappingState is a replicated mapping together with what only its leader knows.
type mappingState struct {
	*message.Mapping
	members map[message.NodeID]*memberState // the timers of those in Mapping.Members that have not left
	lost    []int                           // units with lost pages, as reported by the home of this epoch
	version uint64                          // grows when recalls changes, or new lists of programs are needed; RENEW calls it Turn
	recalls []message.Recall                // what the waiting requests need from the home; set by updateRecalls
	expired time.Time                       // when this leader last saw that a member had expired; for Renewed.Fencing
	used    time.Time                       // when this leader last saw a program use the mapping, or a member expire; for abandonTime

	freeProposed time.Time // when this leader last proposed to free it
}

// memberState is what the leader knows about one member of a mapping.
type memberState struct {
	joined         uint64    // the epoch in which it joined
	renewed        time.Time // when its last RENEW arrived or, before that, when this leader first saw it
	expiryProposed time.Time // when this leader last proposed its expiry; zero if never
	version        uint64    // the mappingState.version that it knew at that time, which shows how recent programs is
	programs       []string  // the programs on its node that use the mapping
}

// longPoll is a RENEW that waits for a change.
type longPoll struct {
	request  *message.Message
	renewal  message.Renewal // the request's data
	term     uint64          // the term of the latest leader in the log, as read after the request arrived (LENDER1)
	deadline time.Time       // when it is answered even without news; zero until renewResponse first sees it
	reply    func(*message.Message)
}

const (
	longPollTimeout      = 500 * time.Millisecond
	memberTimeout        = message.MapperLease * time.Millisecond * 101 / 100 // the lease time plus 1 % (LENDER2)
	abandonTime          = 15 * time.Second                                   // longer than a launcher waits for a rank's host
	mappingCheckInterval = 50 * time.Millisecond
	maxLongPolls         = 1 << 16 // per company
)

func newMappingManager(lessor *Lessor) *mappingManager {
	// Counting from the start time keeps the versions of different leaders distinct.
	return &mappingManager{
		host:        lessor.host,
		lessor:      lessor,
		wake:        make(chan struct{}, 1),
		companies:   map[message.CompanyID]*companyMappings{},
		lastVersion: uint64(lessor.cfg.Started.UnixNano()),
	}
}

// update calls f with a company's state under the lock, and wakes the loop.
func (s *mappingManager) update(id message.CompanyID, f func(t *companyMappings)) {
	s.mu.Lock()
	if s.companies[id] == nil {
		s.companies[id] = &companyMappings{}
	}
	f(s.companies[id])
	s.mu.Unlock()
	wait.Signal(s.wake)
}

// applied follows changes of mappings and of the leader. It runs on the company's apply goroutine.
func (s *mappingManager) applied(id message.CompanyID, a *company.Applied) {
	newTerm := a.Term != 0 // the entry records a new leader
	changesMappings := a.Mapped || newTerm
	if id == 0 || !changesMappings {
		return
	}

	// Unless the leader has changed, update only serves to wake the loop, which then reads the mappings again.
	s.update(id, func(t *companyMappings) {
		if !newTerm {
			return
		}
		t.term = 0
		t.mappings = nil
		if a.Leader == s.host.ID() {
			t.term = a.Term
		}
	})
}

// handleRenew confirms the term with a read (LENDER1), and then queues the RENEW as a long poll.
func (s *mappingManager) handleRenew(m *message.Message, reply func(*message.Message)) {
	p := &longPoll{request: m, reply: reply}
	if err := json.Unmarshal(m.Data, &p.renewal); err != nil {
		reply(m.Answer(message.InvalidArgument, "invalid RENEW request: cannot decode the member"))
		return
	}
	r := s.host.Route(m, reply)
	if r == nil {
		return
	}

	// A MAPS request with MapsTerm returns the term of the latest leader in the log.
	q := *m
	q.Op = message.MAPS
	q.Value = message.MapsTerm
	q.Data = nil
	r.Read(&q, func(a *message.Message) {
		if a.Status != message.Done {
			reply(a)
			return
		}
		full := false
		s.update(r.ID, func(t *companyMappings) {
			p.term = a.Value // the result of MapsTerm
			full = len(t.polls) >= maxLongPolls
			if !full {
				t.polls = append(t.polls, p)
			}
		})
		if full {
			reply(m.Answer(message.Busy, fmt.Sprintf("%d members are already waiting for updates from company %s; try again",
				maxLongPolls, r.ID)))
		}
	})
}

// run does the work that is due until the node stops. It sleeps while there are no mappings.
func (s *mappingManager) run() {
	for {
		var again <-chan time.Time
		if s.step() {
			again = time.After(mappingCheckInterval)
		}
		select {
		case <-s.host.Context().Done():
			s.step() // replies to all pending requests
			return
		case <-s.wake:
		case <-again:
		}
	}
}

// deferred collects calls to make after the lock is released.
type deferred []func()

func (l *deferred) reply(to func(*message.Message), a *message.Message) {
	*l = append(*l, func() { to(a) })
}

// step does the work that is due in all companies, and reports whether it needs another step.
func (s *mappingManager) step() (busy bool) {
	s.mu.Lock()
	ids := slices.Collect(maps.Keys(s.companies))
	s.mu.Unlock()
	var todo deferred
	for _, id := range ids {
		busy = s.stepCompany(id, &todo) || busy
	}
	for _, f := range todo {
		f()
	}
	return busy
}

// stepCompany does the work that is due in one company, and reports whether it needs another step.
func (s *mappingManager) stepCompany(id message.CompanyID, todo *deferred) bool {
	s.mu.Lock()
	t := s.companies[id]
	// Take only the requests that have arrived so far, so that none is answered from a state that was read before it arrived.
	polls, waiting := t.polls, t.waiting
	t.polls, t.waiting = nil, nil
	s.mu.Unlock()

	var all []*message.Mapping
	r := s.host.Replica(id)
	leads := r != nil && r.Leads() && s.host.Context().Err() == nil
	if leads {
		err := service.View(r, func(c *company.Company) { all = c.Mappings() })
		leads = err == nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	leads = leads && t.term != 0 // t.term is set once this node has applied the entry that records its term
	if leads {
		t.sync(all, now)
		s.expireMembers(r, t, now, todo)
		s.freeAbandoned(r, t, now, todo)
	}

	// Retry or refuse the waiting requests, and recall what the remaining ones need. Then answer the polls that have news.
	waiting = slices.DeleteFunc(waiting, func(w *recallWaiter) bool { return s.advance(t, w, leads, now, todo) })
	t.waiting = append(waiting, t.waiting...)
	s.updateRecalls(t)

	for _, p := range polls {
		if a := t.renewResponse(p, leads, now); a != nil {
			todo.reply(p.reply, a)
		} else {
			t.polls = append(t.polls, p)
		}
	}

	// These mappings can change with time alone: a member may expire (Attended means that one is present), or the mapping may
	// have to be freed.
	needsChecks := func(m *message.Mapping) bool { return m.Attended() || awaitsRanks(m) || m.Scratch() }
	return len(t.polls)+len(t.waiting) > 0 || slices.ContainsFunc(all, needsChecks)
}

// sync updates t from the replica's current mappings.
func (t *companyMappings) sync(all []*message.Mapping, now time.Time) {
	next := make(map[message.Addr]*mappingState, len(all))
	for _, m := range all {
		l := t.mappings[m.Address]
		if l == nil || l.Token != m.Token { // a new mapping, possibly at the address of an old one
			l = &mappingState{}
		}
		if l.Mapping == nil || l.Epoch != m.Epoch {
			l.enterEpoch(m, now)
		}
		l.Mapping = m
		next[m.Address] = l
	}
	t.mappings = next
}

// enterEpoch updates the members of l for m, the mapping in a new epoch. l.Mapping is still the previous one, or nil.
func (l *mappingState) enterEpoch(m *message.Mapping, now time.Time) {
	// Awaited lists the members whose lease has expired. An expiry is new to this leader if it has not seen the mapping before,
	// or if the node was still a member or not yet awaited in the previous epoch.
	newlyExpired := func(n message.NodeID) bool {
		return l.Mapping == nil || l.members[n] != nil || !slices.Contains(l.Awaited, n)
	}
	if slices.ContainsFunc(m.Awaited, newlyExpired) {
		l.expired = now
		l.used = now
	}

	// A member keeps its timer unless it has joined again.
	before := l.members
	l.members = map[message.NodeID]*memberState{}
	l.lost = nil
	for _, x := range m.Members {
		known := before[x.Node]
		if known == nil || known.joined != x.Joined {
			known = &memberState{joined: x.Joined, renewed: now}
		}
		if x.Left == 0 { // the member is still present
			l.members[x.Node] = known
		}
	}
}

// expireMembers proposes the expiry of members whose lease has run out (LENDER2).
func (s *mappingManager) expireMembers(r *owner.Replica, t *companyMappings, now time.Time, todo *deferred) {
	for _, l := range t.mappings {
		for node, x := range l.members {
			// Skip a member whose lease still runs, or whose expiry was proposed only a moment ago.
			if now.Sub(x.renewed) < memberTimeout || now.Sub(x.expiryProposed) < leases.RetryInterval {
				continue
			}

			x.expiryProposed = now
			m := message.New(message.MAP)
			m.Company = r.ID
			m.Address = l.Address
			m.Token = l.Token
			m.Value = message.MapExpire
			m.Term = t.term
			m.Source = s.host.ID()
			m.Caller = message.AdminCaller
			m.Data = message.JSON(message.MapStep{Member: *l.Member(node)})
			*todo = append(*todo, func() { r.Do(m, func(*message.Message) {}) }) // if it fails, a later step proposes it again
		}
	}
}

// awaitsRanks reports whether a mapping is the heap of a parallel program that has lost a machine. Such a heap is recognized by
// its field Unlinked. That field says who has unlinked the mapping, and for such a heap it starts with ArenaPrefix. Awaited lists
// the members whose lease has expired.
func awaitsRanks(m *message.Mapping) bool {
	return len(m.Awaited) > 0 && strings.HasPrefix(m.Unlinked, message.ArenaPrefix)
}

// isUnused reports whether every member knows that the mapping is unlinked, and has since reported that no program uses it.
// Members learn of the unlinking from a recall with Close and Free.
func (l *mappingState) isUnused() bool {
	for _, x := range l.members {
		if x.version != l.version || len(x.programs) > 0 {
			return false
		}
	}
	return slices.Contains(l.recalls, message.Recall{Close: true, Free: true})
}

// freeAbandoned frees the heaps of parallel programs that have ended. A program counts as ended in two cases:
//
//   - finished: no member has expired, and all report that no program uses the heap.
//   - abandoned: a member has expired, so it cannot report, and no rank has used the heap for abandonTime.
//
// Other unlinked mappings wait for a lost machine without a limit.
//
// A scratch mapping is simply closed (MapClose). A heap that an older version created is not a scratch mapping. If it has absent
// members, the leader instead accepts the loss of their pages (MapAccept), after which the remaining members leave by themselves.
func (s *mappingManager) freeAbandoned(r *owner.Replica, t *companyMappings, now time.Time, todo *deferred) {
	for _, l := range t.mappings {
		for _, x := range l.members {
			if len(x.programs) > 0 {
				l.used = now
			}
		}

		finished := l.Scratch() && len(l.Awaited) == 0 && l.isUnused()
		abandoned := awaitsRanks(l.Mapping) && now.Sub(l.used) >= abandonTime
		ended := finished || abandoned
		if !ended || now.Sub(l.freeProposed) < leases.RetryInterval {
			continue
		}

		l.freeProposed = now
		m := message.New(message.MAP)
		step := message.MapRequest{Step: message.MapClose, Token: l.Token, Epoch: l.Epoch}
		if len(l.Absent()) > 0 && !l.Scratch() {
			step.Step = message.MapAccept
		}
		m.Company = r.ID
		m.Address = l.Address
		m.Source = s.host.ID()
		m.Data = message.JSON(message.MapStep{Scratch: l.Scratch()})
		m.Caller = message.AdminCaller
		message.Set(m, step)
		*todo = append(*todo, func() { r.Do(m, func(*message.Message) {}) }) // if it fails, a later step proposes it again
	}
}

// renewResponse returns the response to a RENEW, or nil if the poll keeps waiting (LENDER1).
func (t *companyMappings) renewResponse(p *longPoll, leads bool, now time.Time) *message.Message {
	l := t.mappings[p.request.Address]
	member := p.renewal.Member
	switch {
	case !leads || p.term != t.term:
		return p.request.Answer(message.NotLeader, fmt.Sprintf("this node is not the leader of company %s", p.request.Company))
	case l == nil || l.Token != p.request.Token:
		return p.request.Answer(message.Missing, fmt.Sprintf("the mapping at %s no longer exists", p.request.Address))
	}

	x := l.members[member.Node]
	// Refuse a member that has left, is being expired, or has joined again in another session.
	if x == nil || !x.expiryProposed.IsZero() || l.Member(member.Node).Session != member.Session {
		return p.request.Answer(message.Fenced, fmt.Sprintf("the membership of node %s in the mapping at %s has expired; join again",
			member.Node, l.Address))
	}

	if p.deadline.IsZero() { // the poll is seen for the first time, so it renews the member's lease
		p.deadline = now.Add(longPollTimeout)
		x.renewed = now
		x.version = p.renewal.Turn
		x.programs = p.renewal.Programs
		if member.Node == l.Home && p.request.MapRequest().Epoch == l.Epoch { // only the present home knows which pages are lost
			l.lost = p.renewal.Lost
		}
	}

	// Fencing warns that a member has expired so recently that its programs may still hold locks.
	news := message.Renewed{
		Turn:    l.version,
		Recalls: l.recalls,
		Fencing: now.Sub(l.expired) < message.FenceTime*time.Millisecond,
	}
	// Reply at once if the member's epoch or recalls are out of date, and otherwise when the poll times out.
	if p.request.MapRequest().Epoch != l.Epoch {
		news.Mapping = l.Mapping
	} else if p.renewal.Turn == l.version && now.Before(p.deadline) {
		return nil
	}
	a := p.request.Answer(message.Done, "")
	a.Data = message.JSON(news)
	a.Term = t.term
	return a
}
