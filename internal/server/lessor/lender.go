package lessor

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/lease"
	"dmalloc/internal/server/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// lender is the leaders' side of mapped allocations. It keeps the time of their members, and tells the homes what waiting requests
// need (recall.go). Members always have a RENEW waiting here, and its answer carries the news.
//
//	LENDER1  A member is renewed only after a read has shown that the log knows no later leader, and never after its expiry was proposed.
//	LENDER2  A member expires no sooner than its lease and 1 % after this leader has last renewed it, or first seen it.
type lender struct {
	host   service.Host
	lessor *Lessor
	wake   chan struct{} // has room for one

	mu   sync.Mutex // guards what follows
	of   map[message.CompanyID]*lending
	turn uint64
}

// lending is what a lender knows of a company.
type lending struct {
	term    uint64 // in which this node leads; 0 while another does
	loans   map[message.Addr]*loan
	polls   []*poll
	waiting []*recaller
}

// loan is what it knows of a mapping.
type loan struct {
	*message.Mapping
	members map[message.NodeID]*mapper // the present ones
	lost    []int                      // units, as the home of this epoch says
	turn    uint64                     // is another one whenever recalls is
	recalls []message.Recall
}

type mapper struct {
	joined   uint64
	heard    time.Time
	expired  time.Time // when that was last proposed
	turn     uint64    // that it knew when it said which programs it has
	programs []string
}

// poll is a RENEW that waits for news.
type poll struct {
	m     *message.Message
	said  message.Renewal
	term  uint64 // of the log's last leader
	until time.Time
	reply func(*message.Message)
}

const (
	pollTime   = 500 * time.Millisecond
	mapperTime = message.MapperLease * time.Millisecond * 101 / 100
	lenderLook = 50 * time.Millisecond
	mostPolls  = 1 << 16 // of a company
)

func newLender(lessor *Lessor) *lender {
	// Turns of two leaders differ, for each counts on from its start.
	return &lender{host: lessor.host, lessor: lessor, wake: make(chan struct{}, 1), of: map[message.CompanyID]*lending{}, turn: uint64(lessor.cfg.Started.UnixNano())}
}

// with changes what is known of a company, and has the lender look at it.
func (s *lender) with(id message.CompanyID, f func(t *lending)) {
	s.mu.Lock()
	if s.of[id] == nil {
		s.of[id] = &lending{}
	}
	f(s.of[id])
	s.mu.Unlock()
	wait.Signal(s.wake)
}

// applied hears of an entry, from the goroutine that applies the company's.
func (s *lender) applied(id message.CompanyID, a *company.Applied) {
	if id == 0 || !a.Mapped && a.Term == 0 {
		return
	}
	s.with(id, func(t *lending) {
		if a.Term == 0 {
			return
		}
		if t.term, t.loans = 0, nil; a.Leader == s.host.ID() {
			t.term = a.Term
		}
	})
}

func (s *lender) renew(m *message.Message, reply func(*message.Message)) {
	p := &poll{m: m, reply: reply}
	if err := json.Unmarshal(m.Data, &p.said); err != nil {
		reply(m.Answer(message.InvalidArgument, "RENEW does not say who renews"))
		return
	}
	r := s.host.Route(m, reply)
	if r == nil {
		return
	}
	q := *m
	q.Op, q.Value, q.Data = message.MAPS, message.MapsTerm, nil
	r.Read(&q, func(a *message.Message) {
		if a.Status != message.Done {
			reply(a)
			return
		}
		full := false
		s.with(r.ID, func(t *lending) {
			if p.term, full = a.Value, len(t.polls) >= mostPolls; !full {
				t.polls = append(t.polls, p)
			}
		})
		if full {
			reply(m.Answer(message.Busy, fmt.Sprintf("%d members wait for news of company %s already; try again", mostPolls, r.ID)))
		}
	})
}

// run does what is due until the node ends. Without mappings it sleeps.
func (s *lender) run() {
	for {
		var again <-chan time.Time
		if s.step() {
			again = time.After(lenderLook)
		}
		select {
		case <-s.host.Context().Done():
			s.step() // answers all that wait
			return
		case <-s.wake:
		case <-again:
		}
	}
}

// later is what is done when no lock is held.
type later []func()

func (l *later) reply(to func(*message.Message), a *message.Message) {
	*l = append(*l, func() { to(a) })
}

func (s *lender) step() (busy bool) {
	s.mu.Lock()
	ids := make([]message.CompanyID, 0, len(s.of))
	for id := range s.of {
		ids = append(ids, id)
	}
	s.mu.Unlock()
	var todo later
	for _, id := range ids {
		busy = s.look(id, &todo) || busy
	}
	for _, f := range todo {
		f()
	}
	return busy
}

// look does what is due in a company, and says whether it has to be looked at again.
func (s *lender) look(id message.CompanyID, todo *later) bool {
	s.mu.Lock()
	t := s.of[id]
	polls, waiting := t.polls, t.waiting // only these are older than the state that is read next
	t.polls, t.waiting = nil, nil
	s.mu.Unlock()
	var all []*message.Mapping
	r := s.host.Replica(id)
	leads := r != nil && r.Leads() && s.host.Context().Err() == nil
	if leads {
		service.View(r, func(c *company.Company) { all = c.Mappings() })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if leads = leads && t.term != 0; leads {
		t.follow(all, now)
		s.expire(r, t, now, todo)
	}
	waiting = slices.DeleteFunc(waiting, func(w *recaller) bool { return s.serve(t, w, leads, now, todo) })
	t.waiting = append(waiting, t.waiting...)
	s.gather(t)
	for _, p := range polls {
		if a := t.answer(p, leads, now); a != nil {
			todo.reply(p.reply, a)
		} else {
			t.polls = append(t.polls, p)
		}
	}
	return len(t.polls)+len(t.waiting) > 0 || slices.ContainsFunc(all, (*message.Mapping).Attended)
}

// follow takes in the mappings as they are now.
func (t *lending) follow(all []*message.Mapping, now time.Time) {
	next := make(map[message.Addr]*loan, len(all))
	for _, m := range all {
		l := t.loans[m.Address]
		if l == nil || l.Token != m.Token {
			l = &loan{}
		}
		if l.Mapping == nil || l.Epoch != m.Epoch {
			before := l.members
			l.members, l.lost = map[message.NodeID]*mapper{}, nil
			for _, x := range m.Members {
				known := before[x.Node]
				if known == nil || known.joined != x.Joined {
					known = &mapper{joined: x.Joined, heard: now}
				}
				if x.Left == 0 {
					l.members[x.Node] = known
				}
			}
		}
		l.Mapping, next[m.Address] = m, l
	}
	t.loans = next
}

// expire proposes the end of members whose time is over: LENDER2.
func (s *lender) expire(r *owner.Replica, t *lending, now time.Time, todo *later) {
	for _, l := range t.loans {
		for node, x := range l.members {
			if now.Sub(x.heard) < mapperTime || now.Sub(x.expired) < lease.Again {
				continue
			}
			x.expired = now
			m := message.New(message.MAP)
			m.Company, m.Address, m.Token, m.Value, m.Term, m.Source = r.ID, l.Address, l.Token, message.MapExpire, t.term, s.host.ID()
			m.Data = message.JSON(message.MapStep{Member: *l.Member(node)})
			*todo = append(*todo, func() { r.Do(m, func(*message.Message) {}) })
		}
	}
}

// answer is that to a RENEW, nil while it waits: LENDER1.
func (t *lending) answer(p *poll, leads bool, now time.Time) *message.Message {
	l, who := t.loans[p.m.Address], p.said.Member
	switch {
	case !leads || p.term != t.term:
		return p.m.Answer(message.NotLeader, fmt.Sprintf("this node does not lead company %s", p.m.Company))
	case l == nil || l.Token != p.m.Token:
		return p.m.Answer(message.Missing, fmt.Sprintf("the mapping at %s has ended", p.m.Address))
	}
	x := l.members[who.Node]
	if x == nil || !x.expired.IsZero() || l.Member(who.Node).Session != who.Session {
		return p.m.Answer(message.Fenced, fmt.Sprintf("the time of node %s in the mapping at %s is over; join again", who.Node, l.Address))
	}
	if p.until.IsZero() {
		p.until, x.heard, x.turn, x.programs = now.Add(pollTime), now, p.said.Turn, p.said.Programs
		if who.Node == l.Home && p.m.Length == l.Epoch {
			l.lost = p.said.Lost
		}
	}
	news := message.Renewed{Turn: l.turn, Recalls: l.recalls}
	if p.m.Length != l.Epoch {
		news.Mapping = l.Mapping
	} else if p.said.Turn == l.turn && now.Before(p.until) {
		return nil
	}
	a := p.m.Answer(message.Done, "")
	a.Data, a.Term = message.JSON(news), t.term
	return a
}
