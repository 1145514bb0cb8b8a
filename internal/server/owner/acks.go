package owner

import (
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// A change that every owner must have (`--acks all`) is done here like any other, and then waits until the other owners have
// done it, too. The leader has one question open with each of them: "say when you have applied entry N". The answer covers all
// that waits up to what it says.
//
//	propose ─▶ owe ─▶ ask ──APPLIED──▶ owner: arrivals ─▶ its answer ─▶ settle ─▶ the client
//	                                     patience over ─▶ Retry, which names who lacks it; asked again it waits on
//
//	ACKS1  What is answered with a success is applied by every owner that votes, as this leader knows them.
//	ACKS2  An owner that left is not waited for, nor one that does not vote yet.
//	ACKS3  Who waits in vain is told that the change is made, and by whom it is lacking, and may go on waiting.

const (
	acksPatience = 400 * time.Millisecond // for which a request waits here before its client is told who is missing
	acksTick     = 50 * time.Millisecond
	acksAgain    = time.Second            // after which a question without an answer is asked again
	acksPause    = 200 * time.Millisecond // after one that failed
	acksForget   = 10 * time.Second       // after which a request is forgotten that nobody asked for again
	mostOwed     = 1 << 14                // changes of a company that wait
)

// owed is a change that is made, and not yet acknowledged.
type owed struct {
	index   uint64 // of its entry
	answer  *message.Message
	replies []func(*message.Message) // of the request and its copies; none while its client was told to ask again
	until   time.Time                // they are told who is missing, or the change is forgotten
}

func (o *owed) name() copyOf { return copyOf{o.answer.Client, o.answer.Seq} }

// peer is another owner that votes.
type peer struct {
	replica uint64
	node    message.NodeID
	has     uint64    // the index up to which it has said that it has applied everything
	number  uint64    // of the question that is open; 0: there is none
	again   time.Time // when it is asked anew
	cancel  func()
}

// acks are a leader's changes that other owners must have.
type acks struct {
	r    *Replica
	told atomic.Int64 // how many are in late, so that requests need not look there

	mu      sync.Mutex // guards what follows
	waiting []*owed    // by index
	late    map[copyOf]*owed
	peers   []*peer
	shifts  uint64 // the machine's when peers were taken in
	number  uint64 // of the last question
	ticking bool
	closed  bool
}

// owes says whether a change has to be on every owner before it is acknowledged. Length says of some operations that a majority
// is enough for whoever asks.
func (r *Replica) owes(m *message.Message, x *company.Result) bool {
	if x.Code != message.Done || r.ID == 0 || !x.Acks.All(r.host.cfg.Settings.Acks) {
		return false
	}
	switch m.Op {
	case message.MALLOC, message.FREE, message.RESERVE, message.COMMIT, message.ADD, message.CHANGE, message.FULFIL:
		return true
	case message.WRITE:
		return m.Length != uint64(message.AcksMajority)
	case message.BATCH:
		return len(x.Blocks) > 0
	case message.CAS:
		return x.Size == 1 // it has changed something
	case message.OUTCOME:
		return x.Value == 1 && m.Length != uint64(message.AcksMajority)
	}
	return false
}

// owe has answers wait until every owner has what they tell of. They are of one entry, or were repeated in it.
func (a *acks) owe(all []*owed) {
	if len(all) == 0 {
		return
	}
	now := time.Now()
	a.mu.Lock()
	a.know(false)
	has := a.least()
	var done []*owed
	var full []overdue
	for _, o := range all {
		switch {
		case o.index <= has:
			done = append(done, o)
		case a.closed || len(a.waiting) >= mostOwed:
			full = append(full, overdue{o, a.missing(o)})
		default:
			o.until = now.Add(acksPatience)
			at, _ := slices.BinarySearchFunc(a.waiting, o.index, func(x *owed, index uint64) int {
				if x.index <= index {
					return -1
				}
				return 1
			})
			a.waiting = slices.Insert(a.waiting, at, o)
		}
	}
	ask := a.questions(now)
	a.tick()
	a.mu.Unlock()
	a.send(ask)
	a.acknowledge(done)
	a.putOff(full)
}

// join has a request wait on whose client was told to ask again, and says whether it was one.
func (a *acks) join(m *message.Message, reply func(*message.Message)) bool {
	if a.told.Load() == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.late[copyOf{m.Client, m.Seq}]
	if o == nil || len(o.replies) >= mostCopies {
		return false
	}
	if len(o.replies) == 0 {
		o.until = time.Now().Add(acksPatience)
	}
	o.replies = append(o.replies, reply)
	return true
}

// know takes in who votes, if that may have changed. An entry that changed it without another one behind it is noticed only by
// who looks anyway. a.mu is held.
func (a *acks) know(look bool) {
	shifts := a.r.machine.shifts.Load()
	if a.peers != nil && shifts == a.shifts && !look {
		return
	}
	voters := a.r.host.voters(a.r.shard())
	if voters == nil {
		return
	}
	next := make([]*peer, 0, len(voters))
	for replica, address := range voters {
		if replica == a.r.Replica {
			continue
		}
		if i := slices.IndexFunc(a.peers, func(p *peer) bool { return p.replica == replica }); i >= 0 {
			next = append(next, a.peers[i])
			continue
		}
		node, _, _ := parseTarget(a.r.host.cfg.Settings.Cluster, address)
		next = append(next, &peer{replica: replica, node: node})
	}
	slices.SortFunc(next, func(p, q *peer) int { return int(p.node) - int(q.node) })
	a.peers, a.shifts = next, shifts
}

// voters are the replicas of a group that vote, as far as this node has applied its log; nil if that is not known.
func (h *Host) voters(shard uint64) map[uint64]string {
	if info := h.info(dragonboat.NodeHostInfoOption{SkipLogInfo: true}); info != nil {
		for _, s := range info.ShardInfoList {
			if s.ShardID == shard && !s.Pending {
				return s.Replicas
			}
		}
	}
	return nil
}

// least is the index up to which every owner has applied everything. a.mu is held.
func (a *acks) least() uint64 {
	if a.peers == nil {
		return 0
	}
	has := uint64(math.MaxUint64)
	for _, p := range a.peers {
		if !plantedHasty || p != a.peers[len(a.peers)-1] {
			has = min(has, p.has)
		}
	}
	return has
}

// missing are the nodes whose owners lack a change. a.mu is held.
func (a *acks) missing(o *owed) (all []message.NodeID) {
	for _, p := range a.peers {
		if p.has < o.index {
			all = append(all, p.node)
		}
	}
	return all
}

// question is an APPLIED that is to be sent.
type question struct {
	to     *peer
	number uint64
	m      *message.Message
}

// questions are for the owners that lack something and have no question open, or have had one for too long. Each is about the
// first change that its owner lacks, so that the answer comes as soon as there is one to acknowledge. a.mu is held.
func (a *acks) questions(now time.Time) (all []question) {
	if a.closed {
		return nil
	}
	for _, p := range a.peers {
		if now.Before(p.again) {
			continue
		}
		at, _ := slices.BinarySearchFunc(a.waiting, p.has, func(o *owed, has uint64) int {
			if o.index <= has {
				return -1
			}
			return 1
		})
		if at == len(a.waiting) {
			continue
		}
		if p.cancel != nil {
			p.cancel()
		}
		a.number++
		p.number, p.again, p.cancel = a.number, now.Add(acksAgain), nil
		m := message.New(message.APPLIED)
		m.Company, m.Value, m.Index = a.r.ID, p.replica, a.waiting[at].index
		all = append(all, question{p, p.number, m})
	}
	return all
}

// send asks. An answer may come before it returns.
func (a *acks) send(all []question) {
	for _, q := range all {
		cancel := a.r.host.cfg.Ask(q.to.node, q.m, func(m *message.Message, err error) { a.heard(q, m, err) })
		a.mu.Lock()
		open := q.to.number == q.number && !a.closed
		if open {
			q.to.cancel = cancel
		}
		a.mu.Unlock()
		if !open {
			cancel()
		}
	}
}

// heard takes in an answer. One that says nothing new is asked for again by the next tick.
func (a *acks) heard(q question, m *message.Message, err error) {
	now, p := time.Now(), q.to
	a.mu.Lock()
	news := err == nil && m.Status == message.Done && m.Index > p.has
	if p.number == q.number {
		p.number, p.cancel, p.again = 0, nil, now
		if !news {
			p.again = now.Add(acksPause)
		}
	}
	if !news {
		a.mu.Unlock()
		return
	}
	p.has = m.Index
	done := a.settled()
	ask := a.questions(now)
	a.mu.Unlock()
	a.acknowledge(done)
	a.send(ask)
}

// settled takes out what every owner has. a.mu is held.
func (a *acks) settled() (done []*owed) {
	has, n := a.least(), 0
	for n < len(a.waiting) && a.waiting[n].index <= has {
		a.forget(a.waiting[n])
		n++
	}
	done = slices.Clone(a.waiting[:n])
	a.waiting = slices.Delete(a.waiting, 0, n)
	return done
}

// tick sees to it that look is called while something waits. a.mu is held.
func (a *acks) tick() {
	if !a.ticking && len(a.waiting) > 0 && !a.closed {
		a.ticking = true
		time.AfterFunc(acksTick, a.look)
	}
}

// look does what no answer causes: it notices who has left, asks again, and tells those who have waited for long.
func (a *acks) look() {
	if !a.r.Leads() {
		a.dismiss()
	}
	now := time.Now()
	a.mu.Lock()
	if a.ticking = false; a.closed {
		a.mu.Unlock()
		return
	}
	a.know(true)
	done := a.settled()
	var late []overdue
	a.waiting = slices.DeleteFunc(a.waiting, func(o *owed) bool {
		if now.Before(o.until) {
			return false
		}
		if len(o.replies) > 0 {
			late = append(late, overdue{&owed{o.index, o.answer, o.replies, o.until}, a.missing(o)})
			if a.expect(o) {
				o.replies, o.until = nil, now.Add(acksForget)
				return false
			}
		}
		a.forget(o)
		return true
	})
	ask := a.questions(now)
	a.tick()
	a.mu.Unlock()
	a.send(ask)
	a.acknowledge(done)
	a.putOff(late)
}

// expect notes that a request will come again, and says whether it will find this change here. What has no number is done
// anew, and of two copies that went through the log one is enough. a.mu is held.
func (a *acks) expect(o *owed) bool {
	name := o.name()
	if name.client == (message.ClientID{}) || a.late[name] != nil && a.late[name] != o {
		return false
	}
	if a.late[name] == nil {
		if a.late == nil {
			a.late = map[copyOf]*owed{}
		}
		a.late[name] = o
		a.told.Add(1)
	}
	return true
}

// forget has a request that comes again go through the log, which knows its answer. a.mu is held.
func (a *acks) forget(o *owed) {
	if name := o.name(); a.late[name] == o {
		delete(a.late, name)
		a.told.Add(-1)
	}
}

// dismiss has all that wait ask the next leader.
func (a *acks) dismiss() {
	a.mu.Lock()
	left := a.waiting
	a.waiting, a.late = nil, nil
	a.told.Store(0)
	for _, p := range a.peers {
		if p.cancel != nil {
			p.cancel()
		}
		p.number, p.cancel, p.again = 0, nil, time.Time{}
	}
	a.mu.Unlock()
	for _, o := range left {
		for _, reply := range o.replies {
			reply(o.retry(fmt.Sprintf("company %s lost its leader while the request was in progress", a.r.ID)))
		}
	}
}

func (a *acks) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.dismiss()
}

// retry is the answer that has a client ask again.
func (o *owed) retry(text string) *message.Message {
	m := *o.answer
	m.Status, m.Text, m.Data, m.Blocks, m.Index = message.Retry, text, nil, nil, 0
	return &m
}

// acknowledge answers that changes are done.
func (a *acks) acknowledge(all []*owed) {
	if len(all) == 0 {
		return
	}
	a.r.host.cfg.Together(func() {
		for _, o := range all {
			for i, reply := range o.replies {
				m := o.answer
				if i > 0 { // who gets an answer writes into it where it goes
					m = new(message.Message)
					*m = *o.answer
				}
				reply(m)
			}
		}
	})
}

// overdue is a change for which its clients have waited for long, and the nodes whose owners lack it.
type overdue struct {
	*owed
	missing []message.NodeID
}

// putOff has clients ask again, and tells them for whom they wait.
func (a *acks) putOff(all []overdue) {
	for _, o := range all {
		for _, reply := range o.replies {
			m := o.retry(fmt.Sprintf("company %s has committed the change, but the owners on nodes %v have not applied it yet; send the request again to wait for them", a.r.ID, o.missing))
			m.Index, m.Data = o.index, message.JSON(o.missing)
			reply(m)
		}
	}
}
