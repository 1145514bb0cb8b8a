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

// With `--acks all`, the leader commits and applies a change as usual, but delays the reply until the other owners have applied
// it too. It keeps at most one APPLIED query pending with each of them, which means "reply when you have applied entry N". The
// reply carries the owner's applied index, and so covers every pending change up to that index.
//
//	replyToBatch ─▶ add ─▶ send ──APPLIED──▶ owner: applyWaiters ─▶ handleReply ─▶ acknowledge ─▶ the client
//	                 └─ after ackWaitTimeout ─▶ Retry, naming the lagging nodes; the retried request resumes waiting
//
// A client does not wait without news. After ackWaitTimeout it gets Retry, and sends the same request again. So a change that is
// in ackTracker.waiting is in one of three states:
//
//	state       has callers   in retryable   at its deadline
//	new         yes           no             the callers get Retry, and it becomes timed out (takeOverdue)
//	timed out   no            yes            it is dropped, unless the client's retry has rejoined it (rejoin)
//	rejoined    yes           yes            the callers get Retry, and it is timed out again
//
// In any state, it is acknowledged and removed as soon as all owners have applied it (takeReplicated).
//
//	ACKS1  A change that is reported as successful has been applied by every voting owner that this leader knows of.
//	ACKS2  The leader does not wait for an owner that has left, or for one that does not vote yet.
//	ACKS3  A client whose wait times out learns that the change is committed and which nodes lack it, and may keep waiting.

const (
	ackWaitTimeout      = 400 * time.Millisecond // how long a request waits before its client is told which nodes lag
	ackCheckInterval    = 50 * time.Millisecond  // how often ackTracker.check runs while changes are pending
	queryResendInterval = time.Second            // after this, an unanswered query is sent again
	queryRetryDelay     = 200 * time.Millisecond // pause after a query that failed or showed no progress
	ackRetention        = 10 * time.Second       // how long a timed-out change is kept for its client's retry
	maxPendingAcks      = 1 << 14                // per company
)

// pendingAck is a change that the leader has applied but not yet acknowledged.
type pendingAck struct {
	index    uint64                   // the global index of its entry
	answer   *message.Message         // the successful reply that is being delayed
	replies  []func(*message.Message) // its callers: the reply functions of the request and its duplicates
	deadline time.Time                // when the callers get Retry or, if there are none, when the change is dropped
}

func (ack *pendingAck) id() requestID { return requestID{ack.answer.Client, ack.answer.Seq} }

// peer is another voting owner.
type peer struct {
	replica   uint64
	node      message.NodeID
	applied   uint64    // the highest applied index that it has reported
	queryID   uint64    // of the pending query; 0 if there is none
	nextQuery time.Time // the earliest time for the next query
	cancel    func()    // cancels the pending query; may be nil
}

// clearQuery forgets the pending query, and allows another from the given time on.
func (p *peer) clearQuery(next time.Time) {
	p.queryID = 0
	p.cancel = nil
	p.nextQuery = next
}

// ackTracker delays a leader's replies until every voting owner has applied the changes.
type ackTracker struct {
	r            *Replica
	numRetryable atomic.Int64 // len(retryable), so that most requests can skip the lock

	mu             sync.Mutex                // guards the fields below
	waiting        []*pendingAck             // sorted by index
	retryable      map[requestID]*pendingAck // the changes in waiting that have timed out, and that a retry may rejoin
	peers          []*peer                   // nil until the membership is known
	configVersion  uint64                    // machine.configVersion when peers was last refreshed
	lastQueryID    uint64                    // IDs start at 1
	checkScheduled bool                      // a timer will call check
	closed         bool
}

// needsAllAcks reports whether every owner must apply the request m before its result x is acknowledged. That requires two
// things:
//   - `--acks all` applies. x.Acks is the setting of the data that was changed, and may defer to the cluster's setting. A WRITE
//     or an OUTCOME (the decision of a transaction) can opt out with AcksMajority.
//   - The request has changed a company other than the directory. The switch lists the operations that do.
func (r *Replica) needsAllAcks(m *message.Message, x *company.Result) bool {
	isDirectory := r.ID == 0
	if x.Code != message.Done || isDirectory || !x.Acks.All(r.host.cfg.Settings.Acks) {
		return false
	}

	switch m.Op {
	case message.MALLOC, message.FREE, message.RESERVE, message.COMMIT,
		message.ADD, message.CHANGE, message.COMMITPREPARED:
		return true
	case message.WRITE:
		return m.Acks() != message.AcksMajority
	case message.BATCH:
		return len(x.Blocks) > 0 // Blocks lists the elements that were applied
	case message.CAS:
		return x.View().WordReply().Changed
	case message.OUTCOME:
		return x.View().OutcomeReply().Committed && m.Acks() != message.AcksMajority
	}
	return false
}

// add delays replies until every owner has applied their changes. The requests come from one entry, but their indexes can
// differ: a retried request has the index of the entry that first executed it.
func (a *ackTracker) add(all []*pendingAck) {
	if len(all) == 0 {
		return
	}

	now := time.Now()
	a.mu.Lock()
	a.refreshPeers(false) // only if the membership is known to have changed
	applied := a.minApplied()
	var done []*pendingAck
	var full []overdueAck // changes that cannot wait, and get Retry at once
	for _, ack := range all {
		switch {
		case ack.index <= applied:
			done = append(done, ack)
		case a.closed || len(a.waiting) >= maxPendingAcks:
			full = append(full, overdueAck{ack, a.laggingNodes(ack)})
		default:
			ack.deadline = now.Add(ackWaitTimeout)
			a.waiting = slices.Insert(a.waiting, a.firstAfter(ack.index), ack)
		}
	}

	queries := a.dueQueries(now)
	a.scheduleCheck()
	a.mu.Unlock()

	a.send(queries)
	a.acknowledge(done)
	a.replyOverdue(full)
}

// firstAfter returns the position in a.waiting of the first change with a higher index than the given one. a.mu is held.
func (a *ackTracker) firstAfter(index uint64) int {
	at, _ := slices.BinarySearchFunc(a.waiting, index, func(ack *pendingAck, index uint64) int {
		if ack.index <= index {
			return -1
		}
		return 1
	})
	return at
}

// rejoin attaches a retried request to its pending change, and reports whether it did. Replica.Do calls it for every request. It
// finds only the changes that have timed out before, which takeOverdue has put into a.retryable.
func (a *ackTracker) rejoin(m *message.Message, reply func(*message.Message)) bool {
	if a.numRetryable.Load() == 0 {
		return false
	}

	a.mu.Lock()
	defer a.mu.Unlock()
	ack := a.retryable[requestID{m.Client, m.Seq}]
	if ack == nil || len(ack.replies) >= maxDuplicates {
		return false
	}
	if len(ack.replies) == 0 { // nobody was waiting, so the deadline was that for dropping the change
		ack.deadline = time.Now().Add(ackWaitTimeout)
	}
	ack.replies = append(ack.replies, reply)
	return true
}

// refreshPeers reloads the voting members if they may have changed, or if force is set. The machine notices a membership change
// only when it applies the next regular entry, so until then only a forced refresh sees it. a.mu is held.
func (a *ackTracker) refreshPeers(force bool) {
	version := a.r.machine.configVersion.Load()
	if a.peers != nil && version == a.configVersion && !force {
		return
	}
	voters := a.r.host.voters(a.r.shard())
	if voters == nil { // unknown for now; a later call tries again
		return
	}

	// Keep the peers that are already known, with their progress, and add the new ones.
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
	a.peers = next
	a.configVersion = version
}

// voters returns the addresses of a shard's voting replicas, according to the log that this node has applied. It returns nil if
// they are unknown.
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

// minApplied returns the highest index that all peers have applied. a.mu is held.
func (a *ackTracker) minApplied() uint64 {
	if a.peers == nil { // the membership is unknown, so nothing may be acknowledged
		return 0
	}
	applied := uint64(math.MaxUint64)
	for _, p := range a.peers {
		skippedByPlantedBug := plantedHasty && p == a.peers[len(a.peers)-1] // always false in a normal build
		if !skippedByPlantedBug {
			applied = min(applied, p.applied)
		}
	}
	return applied
}

// laggingNodes returns the nodes whose owners have not reported applying a change. a.mu is held.
func (a *ackTracker) laggingNodes(ack *pendingAck) (all []message.NodeID) {
	for _, p := range a.peers {
		if p.applied < ack.index {
			all = append(all, p.node)
		}
	}
	return all
}

// appliedQuery is an APPLIED request to a peer.
type appliedQuery struct {
	to *peer
	id uint64
	m  *message.Message
}

// dueQueries creates a query for each lagging peer whose nextQuery time has come. A query names the first change that the peer
// lacks, so that the peer replies as soon as any change can be acknowledged. a.mu is held.
func (a *ackTracker) dueQueries(now time.Time) (all []appliedQuery) {
	if a.closed {
		return nil
	}

	for _, p := range a.peers {
		if now.Before(p.nextQuery) {
			continue
		}
		at := a.firstAfter(p.applied)
		if at == len(a.waiting) { // the peer has every pending change
			continue
		}

		if p.cancel != nil { // the previous query has had no reply for queryResendInterval
			p.cancel()
		}
		a.lastQueryID++
		p.queryID = a.lastQueryID
		p.nextQuery = now.Add(queryResendInterval)
		p.cancel = nil

		m := message.New(message.APPLIED)
		m.Company = a.r.ID
		m.Value = p.replica           // the replica that must reply
		m.Index = a.waiting[at].index // the entry that it must apply first
		all = append(all, appliedQuery{p, p.queryID, m})
	}
	return all
}

// send sends queries. a.mu must not be held, because a reply may arrive before send returns.
func (a *ackTracker) send(all []appliedQuery) {
	for _, q := range all {
		cancel := a.r.host.cfg.Ask(q.to.node, q.m, func(m *message.Message, err error) { a.handleReply(q, m, err) })

		// The query may have been answered or replaced while the lock was not held.
		a.mu.Lock()
		pending := q.to.queryID == q.id && !a.closed
		if pending {
			q.to.cancel = cancel
		}
		a.mu.Unlock()
		if !pending {
			cancel()
		}
	}
}

// handleReply processes the reply to a query. After a failure or a reply without progress, a later check repeats the query.
func (a *ackTracker) handleReply(q appliedQuery, m *message.Message, err error) {
	now := time.Now()
	p := q.to

	a.mu.Lock()
	progress := err == nil && m.Status == message.Done && m.Index > p.applied
	if p.queryID == q.id { // otherwise a newer query has replaced q, and stays pending
		p.clearQuery(now)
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

// takeReplicated removes and returns the changes that every owner has applied. a.mu is held.
func (a *ackTracker) takeReplicated() (done []*pendingAck) {
	applied := a.minApplied()
	n := 0
	for n < len(a.waiting) && a.waiting[n].index <= applied {
		a.unmarkRetryable(a.waiting[n])
		n++
	}
	done = slices.Clone(a.waiting[:n])
	a.waiting = slices.Delete(a.waiting, 0, n)
	return done
}

// scheduleCheck makes sure that check will run, if any change is pending. a.mu is held.
func (a *ackTracker) scheduleCheck() {
	if !a.checkScheduled && len(a.waiting) > 0 && !a.closed {
		a.checkScheduled = true
		time.AfterFunc(ackCheckInterval, a.check)
	}
}

// check does the work that no reply triggers. It notices owners that have left, repeats queries, and times out requests.
func (a *ackTracker) check() {
	if !a.r.Leads() {
		a.abortAll() // nothing is pending afterward, so the rest schedules no further check
	}

	now := time.Now()
	a.mu.Lock()
	a.checkScheduled = false
	if a.closed {
		a.mu.Unlock()
		return
	}

	a.refreshPeers(true) // in any case, to notice an owner that has just left
	done := a.takeReplicated()
	overdue := a.takeOverdue(now)
	queries := a.dueQueries(now)
	a.scheduleCheck()
	a.mu.Unlock()

	a.send(queries)
	a.acknowledge(done)
	a.replyOverdue(overdue)
}

// takeOverdue returns the changes whose callers have waited until their deadline. It keeps each for its client's retry if it can,
// and drops the changes whose clients have not retried in time. a.mu is held.
func (a *ackTracker) takeOverdue(now time.Time) (overdue []overdueAck) {
	// The callback returns true to remove a change. Past its deadline, a change stays only if it has callers and can be marked
	// for their retry.
	a.waiting = slices.DeleteFunc(a.waiting, func(ack *pendingAck) bool {
		if now.Before(ack.deadline) {
			return false
		}

		if len(ack.replies) > 0 {
			timedOut := *ack // a copy, because it is used without the lock
			overdue = append(overdue, overdueAck{&timedOut, a.laggingNodes(ack)})
			if a.markRetryable(ack) {
				ack.replies = nil
				ack.deadline = now.Add(ackRetention)
				return false
			}
		}
		a.unmarkRetryable(ack)
		return true
	})
	return overdue
}

// markRetryable registers a change so that the client's retry can find it, and reports whether it is registered. It fails in two
// cases. A request without a client ID cannot be recognized, so its retry is executed again. And if two copies of one request
// both went through the log, each is a pendingAck, of which only the first is registered. a.mu is held.
func (a *ackTracker) markRetryable(ack *pendingAck) bool {
	id := ack.id()
	if id.client == (message.ClientID{}) {
		return false
	}
	if registered := a.retryable[id]; registered != nil {
		return registered == ack
	}

	if a.retryable == nil {
		a.retryable = map[requestID]*pendingAck{}
	}
	a.retryable[id] = ack
	a.numRetryable.Add(1)
	return true
}

// unmarkRetryable undoes markRetryable. A later retry goes through the log, and gets the reply that the company has stored. a.mu
// is held.
func (a *ackTracker) unmarkRetryable(ack *pendingAck) {
	if id := ack.id(); a.retryable[id] == ack {
		delete(a.retryable, id)
		a.numRetryable.Add(-1)
	}
}

// abortAll replies Retry to all pending requests, so that their clients turn to the next leader.
func (a *ackTracker) abortAll() {
	a.mu.Lock()
	left := a.waiting
	a.waiting = nil
	a.retryable = nil
	a.numRetryable.Store(0)
	for _, p := range a.peers {
		if p.cancel != nil {
			p.cancel()
		}
		p.clearQuery(time.Time{})
	}
	a.mu.Unlock()

	for _, ack := range left {
		for _, reply := range ack.replies {
			reply(ack.retryReply(fmt.Sprintf("company %s lost its leader while the request was in progress", a.r.ID)))
		}
	}
}

func (a *ackTracker) close() {
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.abortAll()
}

// retryReply returns a copy of the delayed reply, without its results, that tells the client to send the request again.
func (ack *pendingAck) retryReply(text string) *message.Message {
	m := *ack.answer
	m.Status = message.Retry
	m.Text = text
	m.Data = nil
	m.Blocks = nil
	m.Index = 0
	return &m
}

// acknowledge sends the delayed replies.
func (a *ackTracker) acknowledge(all []*pendingAck) {
	if len(all) == 0 {
		return
	}
	a.r.host.cfg.BatchReplies(func() {
		for _, ack := range all {
			for i, reply := range ack.replies {
				m := ack.answer
				if i < len(ack.replies)-1 { // a caller modifies its reply, so only the last one may have the original
					m = new(message.Message)
					*m = *ack.answer
				}
				reply(m)
			}
		}
	})
}

// overdueAck is a change whose wait has timed out, with the nodes whose owners lack it.
type overdueAck struct {
	*pendingAck
	lagging []message.NodeID
}

// replyOverdue replies Retry, and tells the clients which nodes lag.
func (a *ackTracker) replyOverdue(all []overdueAck) {
	for _, ack := range all {
		for _, reply := range ack.replies {
			text := fmt.Sprintf("company %s has committed the change, but the owners on nodes %v have not applied it yet; "+
				"send the request again to wait for them", a.r.ID, ack.lagging)
			m := ack.retryReply(text)
			m.Index = ack.index // unlike the Retry of abortAll, this one says that the change is committed (ACKS3)
			m.Data = message.JSON(ack.lagging)
			reply(m)
		}
	}
}
