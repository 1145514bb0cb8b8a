package owner

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/client"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/cluster/quiesce"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/stall"
	"dmalloc/message"
)

// This file has the Replica and the path of a write: Do and enqueue queue a request, propose commits a batch of requests as one
// Raft entry, and replyToBatch answers them. It also tracks who leads (setLeader).
//
// propose has side concerns that other files implement. Commit notices are Raft's messages that only announce a new commit index;
// under load they may wait, because the next entry carries that index too (notices.go). With `--acks all`, replies wait in r.acks
// until every owner has applied the entry (acks.go).

const (
	proposalWorkers = 4 // entries of a company in flight, unless its majority is far away
	readWorkers     = 1 // ReadIndex rounds of a company in flight: a second one halves the batches and gains nothing

	// entryTimeout is how long an entry may be in flight before its requests get Retry. Clients retry much sooner, so this only
	// bounds how long a worker waits.
	entryTimeout = 3 * time.Second
)

// leadership is this node's latest knowledge of a company's leader. When the leader changes, a new value replaces the old one.
type leadership struct {
	node  message.NodeID
	term  uint64        // a global term
	known bool          // there is a leader, and its node is known
	mine  bool          // this replica is the leader
	over  chan struct{} // closed when this value is replaced
	since time.Time     // when this value was created
	begun atomic.Bool   // this replica leads, and has applied the first entry of its term
}

// noLeader returns the leadership of a company that has no known leader in the given term.
func noLeader(term uint64) *leadership {
	return &leadership{node: message.NoNode, term: term, over: make(chan struct{}), since: time.Now()}
}

// Replica is one owner of a company on this node.
type Replica struct {
	ID         message.CompanyID
	Generation uint64 // of the company
	Replica    uint64 // Raft's ID for this replica

	host         *Host
	machine      *machine
	lead         atomic.Pointer[leadership] // never nil
	workers      sync.WaitGroup
	stopped      chan struct{} // closed by stop
	filesDamaged atomic.Bool   // CheckFiles has failed
	stopOnce     sync.Once
	unfit        chan struct{} // capacity 1; wakes resignLoop
	applyWatch   applyWatch    // notices that it is stuck
	fragmented   chan struct{} // capacity 1; wakes compactValuesLoop
	ticking      tickState     // guarded by the tick scheduler's mu

	// Requests:
	session         *client.Session // a no-op session: the company deduplicates requests itself
	writes          *queue
	reads           *queue
	lastBatchNumber atomic.Uint64
	inFlightBytes   atomic.Int64  // bytes of proposed entries that have no outcome yet
	duplicates      duplicates    // large requests in flight, and their retries
	acks            ackTracker    // replies that wait for `--acks all`
	lastNeededAll   atomic.Bool   // the last entry had changes that every owner must apply
	notices         commitNotices // deferred messages that only announce a commit index

	// What the replica knows of Raft's state:
	committed lastCommitted        // for detecting a leader whose log contradicts this one
	observed  observedState        // for status reports and the election history
	copied    atomic.Pointer[Copy] // the last snapshot that another owner has sent, or nil
	// logReader is set by Start, because GetLogReader takes a lock that Raft's workers must not wait for.
	logReader atomic.Pointer[dragonboat.ReadonlyLogReader]

	// Membership:
	lastMembership  atomic.Pointer[dragonboat.Membership] // what Members last read
	reportedMembers atomic.Uint64                         // ReplicaStatus.Members, as last read
	handingOver     atomic.Bool                           // HandOver is running
	sized           atomic.Bool                           // see Sized

	// The fault `raft hold`:
	hold       atomic.Pointer[hold]          // nil unless it is held
	holdBegins atomic.Pointer[chan struct{}] // closed and replaced when a hold begins
	aged       atomic.Bool                   // it acts as if an election timeout had passed: see admitAged
	proposed   atomic.Int32                  // entries that Raft has accepted, and that have no outcome yet

	// The leader lease:
	lease         atomic.Pointer[leaderLease]
	revokedTerm   atomic.Uint64 // no lease is valid in this Raft term or an earlier one
	memberChanges atomic.Uint64 // membership changes that were proposed here (OWNER22)
	offers        leaseOffers   // the leases that followers offer during a ReadIndex
	renewal       chan struct{} // capacity 1; wakes renewLoop

	elapsedMu sync.Mutex // guards lastBatch
	lastBatch time.Time  // when this leader last proposed
}

func newReplica(h *Host, assignment Assignment, m *machine) *Replica {
	r := &Replica{
		ID:         assignment.Company,
		Generation: assignment.Generation,
		Replica:    assignment.Replica,
		host:       h,
		machine:    m,
		writes:     newBatchingQueue(&h.queued),
		reads:      newQueue(&h.queued),
		stopped:    make(chan struct{}),
		renewal:    make(chan struct{}, 1),
		unfit:      make(chan struct{}, 1),
		fragmented: make(chan struct{}, 1),
	}
	m.onWithdrawal = r.onWithdrawal
	m.noteDeadline() // an initial state serves reads before it has applied an entry

	r.reads.confirmTime = h.scheduler.roundTrip
	r.writes.roundTrip = h.scheduler.roundTrip
	r.writes.addWorker = r.startProposer
	r.writes.inFlightBytes = &r.inFlightBytes

	r.holdBegins.Store(new(make(chan struct{})))
	r.acks.r = r
	r.ticking = tickState{
		Replica:          quiesce.New(h.scheduler.times),
		followers:        map[uint64]nodeAddr{},
		snapshotFailures: map[uint64]int{},
	}
	r.lead.Store(noLeader(0))
	return r
}

// shard returns the ID of the replica's Raft group.
func (r *Replica) shard() uint64 { return shardOf(r.ID, r.Generation) }

// start starts the replica's goroutines.
func (r *Replica) start() {
	r.session = r.host.nh.GetNoOPSession(r.shard())
	r.machine.expiry.wake = make(chan struct{}, 1)

	for range proposalWorkers {
		r.startProposer()
	}
	r.workers.Go(r.renewLoop)
	r.workers.Go(r.resignLoop)
	if isDirectory := r.ID == 0; !isDirectory { // the directory has neither keys nor arenas
		r.workers.Go(r.expiryLoop)
		r.workers.Go(r.compactValuesLoop)
	}
	for range readWorkers {
		r.workers.Go(func() { r.runWorker(r.reads, r.readBatch) })
	}
}

func (r *Replica) startProposer() {
	r.workers.Go(func() { r.runWorker(r.writes, r.propose) })
}

// stop replies to all pending requests, and waits for the replica's goroutines to end. It may be called again.
func (r *Replica) stop() { r.stopOnce.Do(r.shutDown) }

func (r *Replica) shutDown() {
	close(r.stopped)
	left := append(r.writes.close(), r.reads.close()...)
	for _, q := range left {
		q.reply(q.m.Answer(message.Retry, "the node is stopping"))
	}

	r.setLeader(message.NoNode, 0, false)
	r.acks.close()
	r.notices.close()
	r.machine.applyWaiters.close()
	r.workers.Wait()
}

// runWorker calls work for one batch of requests after another, until the queue is closed.
func (r *Replica) runWorker(q *queue, work func([]request)) {
	var batch []request
	for {
		batch = q.take(batch)
		if len(batch) == 0 {
			return
		}
		begin := time.Now()
		work(batch)
		q.done(len(batch), time.Since(begin))
		clear(batch)
	}
}

// Do executes a request through the Raft log, and calls reply exactly once. It does not block. doc.go describes the steps.
func (r *Replica) Do(m *message.Message, reply func(*message.Message)) {
	if r.acks.rejoin(m, reply) { // a retry of a change that is committed, and waits for the other owners
		return
	}
	// Keep a retry out of the log while its original is in flight. The company would recognize it anyway, so this is worthwhile
	// only for a large request, or under `raft hold`, where replies are so late that every client retries.
	if len(m.Data) >= minDedupBytes || r.Held() {
		reply = r.duplicates.join(m, reply)
	}
	if reply == nil { // a duplicate, which gets the reply to its original
		return
	}
	r.enqueue(r.writes, m, reply)
}

// Read executes a linearizable read, and calls reply exactly once. It does not block.
func (r *Replica) Read(m *message.Message, reply func(*message.Message)) {
	if a := r.tryInlineRead(m); a != nil {
		reply(a)
		return
	}
	r.enqueue(r.reads, m, reply)
}

// enqueue puts a request in one of the replica's queues, or replies NotLeader (OWNER2) or Busy (OWNER4).
func (r *Replica) enqueue(q *queue, m *message.Message, reply func(*message.Message)) {
	l := r.lead.Load()
	servesAsFollower := plantedStale && q == r.reads // an injected bug; always false in a normal build
	if !l.mine && !servesAsFollower {
		reply(r.notLeader(m, l))
		return
	}

	// A write notes when it arrived, so that propose can refuse it if the process stalls meanwhile (OWNER17).
	var stallMark stall.Moment
	if q == r.writes {
		stallMark = r.host.cfg.Stalls.Now()
	}
	queued := q.put(request{m: m, reply: reply, at: coalesce.Time(), stallMark: stallMark})
	if queued {
		return
	}

	full := fmt.Sprintf("the queue of company %s is full", r.ID)
	if q.nodeBytes.Load()+int64(queuedSize(m)) > maxQueuedAll {
		full = "the queues of all companies on this node are full"
	}
	a := m.Answer(message.Busy, full+"; nothing was changed; try again")
	message.Set(a, message.BusyReply{Overloaded: true})
	reply(a)
}

// NotLeader returns a NotLeader reply to m, which names the leader if it is known.
func (r *Replica) NotLeader(m *message.Message) *message.Message {
	return r.notLeader(m, r.lead.Load())
}

// notLeader is NotLeader for a given leadership.
func (r *Replica) notLeader(m *message.Message, l *leadership) *message.Message {
	a := m.Answer(message.NotLeader, fmt.Sprintf("company %s has no leader", r.ID))
	a.Term = l.term
	if l.known && !l.mine {
		a.Final = l.node // in a NotLeader reply, Final names the leader
		a.Text = fmt.Sprintf("company %s is led by node %s", r.ID, l.node)
	}
	return a
}

// propose commits a batch of requests as one Raft entry, and replies to them (OWNER1, OWNER3). It builds the entry, hands it to
// Dragonboat, and waits for the first of three events:
//
//	done           the machine has applied the entry, and delivers the results
//	state.ResultC  Dragonboat has finished with the proposal: it was applied, or it has failed or timed out
//	l.over         the leadership has ended, so the outcome is unknown
func (r *Replica) propose(batch []request) {
	l := r.lead.Load()
	if !l.mine {
		for _, q := range batch {
			q.reply(r.notLeader(q.m, l))
		}
		return
	}

	// Build the entry. Elapsed advances the company's replicated clock, and Now is the wall clock for the expiry of keys, or 0.
	begin := time.Now()
	b := message.Batch{
		Origin:  r.host.origin,
		Number:  r.lastBatchNumber.Add(1),
		Term:    l.term,
		Node:    r.host.cfg.Node,
		Elapsed: r.elapsed(begin),
		Format:  r.entryFormat(batch),
		Now:     r.stamp(batch),
		Weight:  r.host.cfg.Weight(r.ID),
	}
	entry, err := encodeEntry(&b, batch, r.host.cfg.VersionFloor())
	if err != nil { // cannot happen for messages that were decoded from the network
		replyAll(batch, message.Internal, err.Error())
		return
	}
	if plantedEarly { // an injected bug; always false in a normal build
		acknowledgeEarly(batch)
	}

	r.inFlightBytes.Add(int64(len(entry)))
	defer r.inFlightBytes.Add(-int64(len(entry)))
	done := r.machine.await(b.Number) // before the proposal, so that the results cannot be missed
	defer r.machine.forget(b.Number)
	if r.refuseIfStalled(batch) { // just before the proposal, so that a stall during the steps above counts too
		return
	}

	// Propose it. beginRequest makes sure that the replica gets ticks, without which the proposal could not time out.
	r.setDeferNotices(r.mayDeferNotices(begin, batch))
	r.beginRequest()
	state, err := r.host.nh.Propose(r.session, entry, r.host.scheduler.timeout(entryTimeout))
	// A refused or large proposal may mean that Raft is limiting the rate of proposals. It needs further ticks to lift that limit.
	mayHitRateLimit := err != nil || len(entry) >= largeBatchBytes
	defer r.endRequest(mayHitRateLimit)
	releaseEntryBuffer(entry) // Dragonboat has copied it
	if err != nil {
		text := fmt.Sprintf("company %s cannot accept a proposal right now (%v); nothing was changed", r.ID, err)
		replyAll(batch, message.Busy, text)
		return
	}

	// Wait for the outcome. results stays nil if it is unknown, because the entry timed out or the leadership ended.
	var results []company.Result
	r.proposed.Add(1) // read by the steps of a hold
	select {
	case results = <-done:
		// Dragonboat reports completion right after the results, and only then can state return to its pool. If the leadership
		// ends first, state is left to the garbage collector.
		defer func() {
			select {
			case <-state.ResultC():
				state.Release()
			case <-l.over:
			}
		}()
	case res := <-state.ResultC():
		if res.Completed() { // Update has delivered the results before Dragonboat reports completion
			select {
			case results = <-done:
			case <-l.over:
			}
		}
		defer state.Release()
	case <-l.over:
	}
	r.proposed.Add(-1)
	end := time.Now()

	r.host.cfg.BatchReplies(func() { r.replyToBatch(l, batch, results, begin, end) })
	releaseResults(results)
}

// replyAll gives all requests of a batch the same status and text.
func replyAll(batch []request, status message.Code, text string) {
	for _, q := range batch {
		q.reply(q.m.Answer(status, text))
	}
}

// replyToBatch replies to the requests of an entry that was proposed at begin and had its outcome at end. results has one element
// for each request, or is nil if the outcome is unknown (OWNER3). The replies that must wait for all owners go to r.acks.
func (r *Replica) replyToBatch(l *leadership, batch []request, results []company.Result, begin, end time.Time) {
	var spare []message.Message // replies that are allocated, and not used yet
	var delayed []*pendingAck
	for i, q := range batch {
		r.host.observeStages(q, begin, end)
		if results == nil {
			q.reply(q.m.Answer(message.Retry, fmt.Sprintf("company %s lost its leader while the request was in progress", r.ID)))
			continue
		}

		if len(spare) == 0 {
			spare = make([]message.Message, min(repliesPerAlloc, len(batch)-i))
		}
		a := &spare[0]
		spare = spare[1:]
		results[i].AnswerTo(a, q.m)
		a.Term = l.term
		if results[i].IsOverBudget() {
			message.Set(a, message.BusyReply{Overloaded: true})
		}
		r.host.observeEntry(q.at, begin, end)

		if r.needsAllAcks(q.m, &results[i]) {
			delayed = append(delayed, &pendingAck{
				index:   results[i].Index,
				answer:  a,
				replies: []func(*message.Message){q.reply},
			})
			continue
		}
		q.reply(a)
	}

	needsAll := len(delayed) > 0
	r.lastNeededAll.Store(needsAll) // mayDeferNotices reads it for the next entry
	if needsAll {                   // the followers cannot apply the entry until they learn that it is committed
		r.setDeferNotices(false)
	}
	r.acks.add(delayed)
}

// mayDeferNotices records an entry that is about to be proposed, and reports whether its commit notices may wait for the next
// entry (see commitNotices).
func (r *Replica) mayDeferNotices(now time.Time, batch []request) bool {
	inStreak := r.notices.inStreak(now, batch)
	// A cluster for watching Raft (Settings.Learn) should behave as in the textbook, so a streak alone is not enough there.
	expectMore := (inStreak && !r.host.cfg.Settings.Learn) || r.writes.manyClients()
	isDirectory := r.ID == 0
	return !isDirectory && expectMore && !r.lastNeededAll.Load()
}

// repliesPerAlloc is how many replies share one allocation. A caller that retains one of them retains all, which is 4 KiB.
const repliesPerAlloc = 16

// acknowledgeEarly is an injected bug: it acknowledges writes before they are proposed.
func acknowledgeEarly(batch []request) {
	for i, q := range batch {
		if q.m.Op == message.WRITE {
			a := q.m.Answer(message.Done, "")
			a.Address = q.m.Address
			a.Size = q.m.Size
			q.reply(a)
			batch[i].reply = func(*message.Message) {}
		}
	}
}

// maxElapsedMS limits how far one entry advances the company's clock.
const maxElapsedMS = 60_000

// elapsed returns the milliseconds since this leader's previous entry. The company adds them to its replicated clock, by which
// stored replies expire. now must be a monotonic reading, so that a step of the wall clock cannot make them expire early.
func (r *Replica) elapsed(now time.Time) uint64 {
	r.elapsedMu.Lock()
	defer r.elapsedMu.Unlock()
	var ms uint64
	if !r.lastBatch.IsZero() {
		sinceLast := now.Sub(r.lastBatch).Milliseconds()
		ms = uint64(max(0, min(sinceLast, maxElapsedMS)))
	}
	// lastBatch stays unchanged while ms is 0, so that intervals below a millisecond still add up.
	if ms > 0 || r.lastBatch.IsZero() {
		r.lastBatch = now
	}
	return ms
}

// catchUpTimeouts are the timeouts of CatchUp's ReadIndex calls. Dragonboat silently drops a ReadIndex if there is no leader or
// the leader is gone, and only the timeout reveals that. Later attempts wait longer, because a ReadIndex takes two round trips
// and the owners may be far apart.
var catchUpTimeouts = backoff.Exponential{First: 300 * time.Millisecond, Max: entryTimeout}

// CatchUp waits until this owner has applied every entry that was committed before the call.
func (r *Replica) CatchUp(ctx context.Context) error {
	timeout := catchUpTimeouts.First
	for {
		if r.machine.withdrawn() {
			return r.machine.errWithdrawn()
		}
		if r.lead.Load().known {
			if r.tryReadIndex(ctx, timeout) {
				return nil
			}
			timeout = catchUpTimeouts.Next(timeout)
		}

		select {
		case <-time.After(10 * time.Millisecond):
		case <-r.stopped:
			return message.Errorf(message.Unavailable, "this replica of company %s has stopped", r.ID)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryReadIndex runs one ReadIndex, and reports whether it succeeded.
func (r *Replica) tryReadIndex(ctx context.Context, timeout time.Duration) bool {
	holdBegins := *r.holdBegins.Load()
	if r.Held() {
		return r.confirmHeld(ctx, r.lead.Load())
	}

	r.beginRequest()
	defer r.endRequest(false) // false: a read cannot make Raft limit the rate of proposals
	state, err := r.host.nh.ReadIndex(r.shard(), r.host.scheduler.timeout(timeout))
	if err != nil {
		return false
	}

	select {
	case res := <-state.ResultC():
		state.Release()
		return res.Completed() && !r.machine.withdrawn() // a withdrawn replica only pretends to apply entries
	case <-ctx.Done():
	case <-holdBegins: // the fault `raft hold` has begun; without ticks, the ReadIndex would not time out
	}
	return false
}

// setLeader records a change of leader: node leads in the given global term, and mine says that it is this replica. NoNode with
// term 0 ends any leadership. If this replica is the new leader, it proposes a TERM entry, because Dragonboat does not tell the
// state machine the term of an entry.
func (r *Replica) setLeader(node message.NodeID, term uint64, mine bool) {
	old := r.lead.Load()
	if old.node == node && old.term == term && old.mine == mine {
		return
	}
	if term != 0 && term < old.term { // a stale report, which was delayed until its node was known
		return
	}

	l := &leadership{
		node:  node,
		term:  term,
		known: node != message.NoNode,
		mine:  mine,
		over:  make(chan struct{}),
		since: time.Now(),
	}
	// stepDown may have replaced old meanwhile. Closing only what Swap returns ensures that each channel is closed exactly once.
	replaced := r.lead.Swap(l)
	close(replaced.over)
	if old.mine && !mine {
		r.host.tracer.Local(trace.StepDown, r.ID, old.term, 0, message.NoNode)
		r.acks.abortAll() // the replies that wait for `--acks all` become Retry
	}
	if l.known {
		r.host.tracer.Local(trace.Leader, r.ID, term, 0, node)
	}

	select {
	case <-r.stopped: // a report that raced with stop; Raft gets no more ticks, so a proposal would never time out
		r.setLeader(message.NoNode, 0, false)
		return
	default:
	}
	if mine {
		// The time in which this replica did not lead must not count in its first entry's Elapsed.
		r.elapsedMu.Lock()
		r.lastBatch = time.Now()
		r.elapsedMu.Unlock()
		r.beginTerm(l)
	}
}

// termRetryDelay is how long a leader waits before it proposes a failed TERM entry again.
const termRetryDelay = 50 * time.Millisecond

// beginTerm proposes the TERM entry that records a leader's term in the log. Raft may drop it like any other entry, so beginTerm
// retries. Leases on pages depend on the entry: without it, this leader would never expire one.
func (r *Replica) beginTerm(l *leadership) {
	m := message.New(message.TERM)
	m.Term = l.term
	m.Final = l.node // the new leader
	m.Company = r.ID

	onReply := func(a *message.Message) {
		if a.Status == message.Done {
			l.begun.Store(true)
		} else if r.lead.Load() == l {
			time.AfterFunc(termRetryDelay, func() {
				if r.lead.Load() == l {
					r.beginTerm(l)
				}
			})
		}
	}
	r.writes.putFirst(request{m: m, reply: onReply, at: time.Now(), stallMark: r.host.cfg.Stalls.Now()})
}

// refuseIfStalled refuses a whole batch if this process has stalled since any of its requests arrived, and reports whether it
// did. Newer writes may have been committed elsewhere during the stall (OWNER17).
func (r *Replica) refuseIfStalled(batch []request) bool {
	oldest := batch[0].stallMark
	for _, q := range batch {
		oldest = min(oldest, q.stallMark)
	}

	if !r.host.cfg.Stalls.StalledSince(oldest) {
		return false
	}

	text := fmt.Sprintf("node %s stalled while the request was waiting for company %s; nothing was changed; try again",
		r.host.cfg.Node, r.ID)
	replyAll(batch, message.Unavailable, text)
	return true
}

// Leader returns the company's leader, as far as this node knows.
func (r *Replica) Leader() (node message.NodeID, term uint64, known bool) {
	l := r.lead.Load()
	return l.node, l.term, l.known
}

// Leads reports whether this replica believes that it is the leader.
func (r *Replica) Leads() bool { return r.lead.Load().mine }

// Applying returns the total time that this replica has spent applying entries.
func (r *Replica) Applying() time.Duration { return time.Duration(r.machine.applying.Load()) }

// Status returns this owner's view of its company.
func (r *Replica) Status() message.ReplicaStatus {
	l := r.lead.Load()
	s := message.ReplicaStatus{
		Company: r.ID,
		Replica: r.Replica,
		Term:    l.term,
		Applied: globalIndex(r.Generation, r.machine.applied.Load()),
		SinceMS: time.Since(l.since).Milliseconds(),
		Changes: r.machine.changes.Load(),
		Held:    r.Held(),
	}
	if l.known {
		node := l.node
		s.Leader = &node
	}

	if s.State = r.whyNotServing(); s.State != "" { // a stuck replica may never release its lock
		return s
	}
	err := r.View(func(m Machine) {
		s.Earlier = new(r.machine.progress.earlier(time.Now())) // a replica that has not reached this index is lagging
		if h, ok := m.(*Heap); ok {
			c := h.Company.Status()
			s.Used = c.Used
			s.Capacity = c.Capacity
			s.Room = c.LargestFree
			s.Count = c.Count
			s.Bytes = c.Resident
			s.Stored = h.Company.Stored()
			s.InTables = h.Company.InTables()
		}
	})
	if err != nil {
		s.State = r.whyNotServing()
	}
	return s
}

// whyNotServing returns ReplicaStatus.State.
func (r *Replica) whyNotServing() string {
	switch {
	case r.machine.withdrawn() || r.machine.replaying():
		return "it was found damaged, and is being repaired"
	case r.applyWatch.stuck.Load():
		return "it is stuck, and applies no committed entries"
	}
	return ""
}

// Transfer asks Raft to move the leadership to another replica, and does not wait. Under load, use HandOver. ErrSystemBusy is not
// a failure: it means that an earlier request for a transfer is still pending.
func (r *Replica) Transfer(to uint64) error {
	r.keepActive()
	err := r.host.nh.RequestLeaderTransfer(r.shard(), to)
	if err != nil && err != dragonboat.ErrSystemBusy {
		return message.Errorf(message.Unavailable, "company %s cannot transfer its leadership right now: %v", r.ID, err)
	}
	return nil
}
