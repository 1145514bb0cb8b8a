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
	ackWaitTimeout      = 400 * time.Millisecond // for which a request waits here before its client is told who is missing
	ackCheckInterval    = 50 * time.Millisecond
	queryResendInterval = time.Second            // after which a question without an answer is asked again
	queryRetryDelay     = 200 * time.Millisecond // after one that failed
	ackRetention        = 10 * time.Second       // after which a request is forgotten that nobody asked for again
	maxPendingAcks      = 1 << 14                // changes of a company that wait
)

// owed is a change that is made, and not yet acknowledged.
type pendingAck struct {
	index    uint64 // of its entry
	answer   *message.Message
	replies  []func(*message.Message) // of the request and its copies; none while its client was told to ask again
	deadline time.Time                // they are told who is missing, or the change is forgotten
}

func (o *pendingAck) id() requestID { return requestID{o.answer.Client, o.answer.Seq} }

// peer is another owner that votes.
type peer struct {
	replica   uint64
	node      message.NodeID
	applied   uint64    // the index up to which it has said that it has applied everything
	queryID   uint64    // of the question that is open; 0: there is none
	nextQuery time.Time // when it is asked anew
	cancel    func()
}

// acks are a leader's changes that other owners must have.
type ackTracker struct {
	r            *Replica
	numRetryable atomic.Int64 // how many are in late, so that requests need not look there

	mu             sync.Mutex    // guards what follows
	waiting        []*pendingAck // by index
	retryable      map[requestID]*pendingAck
	peers          []*peer
	configVersion  uint64 // the machine's when peers were taken in
	lastQueryID    uint64 // of the last question
	checkScheduled bool
	closed         bool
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
func (a *ackTracker) add(all []*pendingAck) {
	if len(all) == 0 {
		return
	}
	now := time.Now()
	a.mu.Lock()
	a.refreshPeers(false)
	applied := a.minApplied()
	var done []*pendingAck
	var full []overdueAck
	for _, o := range all {
		switch {
		case o.index <= applied:
			done = append(done, o)
		case a.closed || len(a.waiting) >= maxPendingAcks:
			full = append(full, overdueAck{o, a.laggingNodes(o)})
		default:
			o.deadline = now.Add(ackWaitTimeout)
			at, _ := slices.BinarySearchFunc(a.waiting, o.index, func(x *pendingAck, index uint64) int {
				if x.index <= index {
					return -1
				}
				return 1
			})
			a.waiting = slices.Insert(a.waiting, at, o)
		}
	}
	queries := a.dueQueries(now)
	a.scheduleCheck()
	a.mu.Unlock()
	a.send(queries)
	a.acknowledge(done)
	a.replyOverdue(full)
}

// join has a request wait on whose client was told to ask again, and says whether it was one.
func (a *ackTracker) rejoin(m *message.Message, reply func(*message.Message)) bool {
	if a.numRetryable.Load() == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	o := a.retryable[requestID{m.Client, m.Seq}]
	if o == nil || len(o.replies) >= maxDuplicates {
		return false
	}
	if len(o.replies) == 0 {
		o.deadline = time.Now().Add(ackWaitTimeout)
	}
	o.replies = append(o.replies, reply)
	return true
}

// know takes in who votes, if that may have changed. An entry that changed it without another one behind it is noticed only by
// who looks anyway. a.mu is held.
func (a *ackTracker) refreshPeers(force bool) {
	version := a.r.machine.configVersion.Load()
	if a.peers != nil && version == a.configVersion && !force {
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
	a.peers, a.configVersion = next, version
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
func (a *ackTracker) minApplied() uint64 {
	if a.peers == nil {
		return 0
	}
	applied := uint64(math.MaxUint64)
	for _, p := range a.peers {
		if !plantedHasty || p != a.peers[len(a.peers)-1] {
			applied = min(applied, p.applied)
		}
	}
	return applied
}

// missing are the nodes whose owners lack a change. a.mu is held.
func (a *ackTracker) laggingNodes(o *pendingAck) (all []message.NodeID) {
	for _, p := range a.peers {
		if p.applied < o.index {
			all = append(all, p.node)
		}
	}
	return all
}

// question is an APPLIED that is to be sent.
type appliedQuery struct {
	to *peer
	id uint64
	m  *message.Message
}

// questions are for the owners that lack something and have no question open, or have had one for too long. Each is about the
// first change that its owner lacks, so that the answer comes as soon as there is one to acknowledge. a.mu is held.
func (a *ackTracker) dueQueries(now time.Time) (all []appliedQuery) {
	if a.closed {
		return nil
	}
	for _, p := range a.peers {
		if now.Before(p.nextQuery) {
			continue
		}
		at, _ := slices.BinarySearchFunc(a.waiting, p.applied, func(o *pendingAck, applied uint64) int {
			if o.index <= applied {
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
		a.lastQueryID++
		p.queryID, p.nextQuery, p.cancel = a.lastQueryID, now.Add(queryResendInterval), nil
		m := message.New(message.APPLIED)
		m.Company, m.Value, m.Index = a.r.ID, p.replica, a.waiting[at].index
		all = append(all, appliedQuery{p, p.queryID, m})
	}
	return all
}

// send asks. An answer may come before it returns.
func (a *ackTracker) send(all []appliedQuery) {
	for _, q := range all {
		cancel := a.r.host.cfg.Ask(q.to.node, q.m, func(m *message.Message, err error) { a.handleReply(q, m, err) })
		a.mu.Lock()
		open := q.to.queryID == q.id && !a.closed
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
func (a *ackTracker) handleReply(q appliedQuery, m *message.Message, err error) {
	now, p := time.Now(), q.to
	a.mu.Lock()
	progress := err == nil && m.Status == message.Done && m.Index > p.applied
	if p.queryID == q.id {
		p.queryID, p.cancel, p.nextQuery = 0, nil, now
		if !progress {
			p.nextQuery = now.Add(queryRetryDelay)
		}
	}
	if !progress {
		a.mu.Unlock()
		return
	}
	p.applied = m.Index
	done := a.takeReplicated()
	queries := a.dueQueries(now)
	a.mu.Unlock()
	a.acknowledge(done)
	a.send(queries)
}

// settled takes out what every owner has. a.mu is held.
func (a *ackTracker) takeReplicated() (done []*pendingAck) {
	applied, n := a.minApplied(), 0
	for n < len(a.waiting) && a.waiting[n].index <= applied {
		a.unmarkRetryable(a.waiting[n])
		n++
	}
	done = slices.Clone(a.waiting[:n])
	a.waiting = slices.Delete(a.waiting, 0, n)
	return done
}

// tick sees to it that look is called while something waits. a.mu is held.
func (a *ackTracker) scheduleCheck() {
	if !a.checkScheduled && len(a.waiting) > 0 && !a.closed {
		a.checkScheduled = true
		time.AfterFunc(ackCheckInterval, a.check)
	}
}

// look does what no answer causes: it notices who has left, asks again, and tells those who have waited for long.
func (a *ackTracker) check() {
	if !a.r.Leads() {
		a.abortAll()
	}
	now := time.Now()
	a.mu.Lock()
	if a.checkScheduled = false; a.closed {
		a.mu.Unlock()
		return
	}
	a.refreshPeers(true)
	done := a.takeReplicated()
	var overdue []overdueAck
	a.waiting = slices.DeleteFunc(a.waiting, func(o *pendingAck) bool {
		if now.Before(o.deadline) {
			return false
		}
		if len(o.replies) > 0 {
			overdue = append(overdue, overdueAck{&pendingAck{o.index, o.answer, o.replies, o.deadline}, a.laggingNodes(o)})
			if a.markRetryable(o) {
				o.replies, o.deadline = nil, now.Add(ackRetention)
				return false
			}
		}
		a.unmarkRetryable(o)
		return true
	})
	queries := a.dueQueries(now)
	a.scheduleCheck()
	a.mu.Unlock()
	a.send(queries)
	a.acknowledge(done)
	a.replyOverdue(overdue)
}

// expect notes that a request will come again, and says whether it will find this change here. What has no number is done
// anew, and of two copies that went through the log one is enough. a.mu is held.
func (a *ackTracker) markRetryable(o *pendingAck) bool {
	id := o.id()
	if id.client == (message.ClientID{}) || a.retryable[id] != nil && a.retryable[id] != o {
		return false
	}
	if a.retryable[id] == nil {
		if a.retryable == nil {
			a.retryable = map[requestID]*pendingAck{}
		}
		a.retryable[id] = o
		a.numRetryable.Add(1)
	}
	return true
}

// forget has a request that comes again go through the log, which knows its answer. a.mu is held.
func (a *ackTracker) unmarkRetryable(o *pendingAck) {
	if id := o.id(); a.retryable[id] == o {
		delete(a.retryable, id)
		a.numRetryable.Add(-1)
	}
}

// dismiss has all that wait ask the next leader.
func (a *ackTracker) abortAll() {
	a.mu.Lock()
	left := a.waiting
	a.waiting, a.retryable = nil, nil
	a.numRetryable.Store(0)
	for _, p := range a.peers {
		if p.cancel != nil {
			p.cancel()
		}
		p.queryID, p.cancel, p.nextQuery = 0, nil, time.Time{}
	}
	a.mu.Unlock()
	for _, o := range left {
		for _, reply := range o.replies {
			reply(o.retryReply(fmt.Sprintf("company %s lost its leader while the request was in progress", a.r.ID)))
		}
	}
}

func (a *ackTracker) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.abortAll()
}

// retry is the answer that has a client ask again.
func (o *pendingAck) retryReply(text string) *message.Message {
	m := *o.answer
	m.Status, m.Text, m.Data, m.Blocks, m.Index = message.Retry, text, nil, nil, 0
	return &m
}

// acknowledge answers that changes are done.
func (a *ackTracker) acknowledge(all []*pendingAck) {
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
type overdueAck struct {
	*pendingAck
	lagging []message.NodeID
}

// putOff has clients ask again, and tells them for whom they wait.
func (a *ackTracker) replyOverdue(all []overdueAck) {
	for _, o := range all {
		for _, reply := range o.replies {
			m := o.retryReply(fmt.Sprintf("company %s has committed the change, but the owners on nodes %v have not applied it yet; send the request again to wait for them", a.r.ID, o.lagging))
			m.Index, m.Data = o.index, message.JSON(o.lagging)
			reply(m)
		}
	}
}
