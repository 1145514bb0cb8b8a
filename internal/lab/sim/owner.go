package sim

import (
	"bytes"
	"cmp"
	"io"
	"slices"

	"dmalloc/internal/core/cluster/directory"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

const entryTimeout = 90 // after this, an owner reports a proposal's outcome as unknown

// owner is a company's replica on a node. It models what package owner does around company.Apply.
//
//	handle ─▶ queue ─▶ batch ─▶ group ─▶ apply ─▶ reply   (OWNER1: only after it was applied here)
//	   └────▶ ReadIndex: get the commit index ─▶ wait until applied ─▶ read ─▶ reply
type owner struct {
	g       *group
	n       *node
	replica uint64 // its ID in the Raft group
	voting  bool   // it is a voter, not a learner
	lost    bool   // its data is gone permanently
	removed bool   // removed from its company, which it may not know

	// On disk.
	snapshot      io.WriterTo // nil before the first
	snapshotIndex uint64
	compactedTo   uint64 // its log starts after this entry; a follower that needs earlier ones gets a snapshot

	// In memory: the state machine, and what the owner knows of Raft.
	boot    int              // incremented whenever its memory is discarded, which cancels its timers
	heap    *company.Company // nil while the node is down, and in the directory's group
	dir     *directory.State // takes the place of heap in the directory's group
	applied uint64           // the last entry that it has applied; catchUp raises it to known
	known   uint64           // the commit index, as far as this owner knows
	term    uint64           // the latest term that it knows of
	leader  *owner           // the leader of that term
	leading bool             // it believes that it is the leader

	// In memory: requests. A change passes from queue to inFlight, and apply answers it.
	queue    []request     // requests for the next batch
	inFlight []*proposal   // proposed batches that it has not applied yet
	busy     bool          // propose has scheduled the next batch
	origin   uint64        // unique for each start; with number, it lets the owner recognize its own batches in the log
	number   uint64        // the number of its last batch
	last     int64         // when it made its last batch, or became the leader; the next batch records the time since
	readers  []pendingRead // reads that wait for applied to reach their index

	// In memory: the state of features that other files model.
	pendingTxns map[company.PendingKey]*pendingTxn // the unfinished transactions that it has seen as the leader
	watch       *leases.Timers                     // tracks when the company's leases end
	alarmAt     int64                              // when the lease timer fires next
	treeCache   company.ChunkCache                 // for snapshots of the heap, which are unrelated to the Raft snapshot above
	feed        []message.FeedRow                  // the shared document's change feed
	feedStart   uint64                             // the feed is complete after this entry
}

// request is a message and the function that sends its reply.
type request struct {
	m     *message.Message
	reply func(*message.Message)
}

// proposal is a proposed batch and the requests that await its results.
type proposal struct {
	batch   *message.Batch
	waiting []request
}

// pendingRead is a read that waits until the owner has applied index.
type pendingRead struct {
	index uint64
	request
}

func newOwner(g *group, n *node, replica uint64) *owner {
	o := &owner{g: g, n: n, replica: replica}
	n.owners = append(n.owners, o)
	return o
}

// up reports whether the owner is running.
func (o *owner) up() bool { return o.n.up && !o.lost }

// start starts the owner from its disk.
func (o *owner) start() {
	o.stop() // clears the memory, and increments boot
	o.applied = o.snapshotIndex
	o.known = 0
	o.term = 0

	o.g.w.lastOrigin++
	o.origin = o.g.w.lastOrigin
	if o.boot > 2 { // boot is 1 after the first start, and at least 3 after a stop and another start
		o.g.w.count(statOwnerRestarted)
	}
	o.watch = leases.NewTimers()
	o.alarmAt = 0
	o.treeCache = company.ChunkCache{}
	o.load()
}

// stop discards the owner's memory.
func (o *owner) stop() {
	o.boot++
	o.heap = nil
	o.dir = nil
	o.leader = nil
	o.leading = false
	o.busy = false
	o.queue = nil
	o.inFlight = nil
	o.readers = nil
	o.pendingTxns = nil
}

// state returns a snapshot of the owner's state machine.
func (o *owner) state() io.WriterTo {
	if o.g.id == 0 {
		return o.dir.Snapshot()
	}
	return o.heap.Snapshot()
}

// load restores the state from the snapshot, or creates the initial state if there is none.
func (o *owner) load() {
	var err error
	o.feed = nil
	o.feedStart = o.applied
	b := &o.g.w.buffer
	b.Reset()
	if o.snapshot != nil {
		_, _ = o.snapshot.WriteTo(b) // a bytes.Buffer does not fail
	}

	switch {
	case o.g.id == 0 && o.snapshot == nil:
		o.dir = directory.New(o.g.w.plan)
	case o.g.id == 0:
		o.dir, err = directory.Load(bytes.NewReader(b.Bytes()))
	case o.snapshot == nil:
		o.heap = company.New(o.g.cfg)
	default:
		o.heap, err = company.Load(bytes.NewReader(b.Bytes()), o.g.cfg)
	}

	if o.heap != nil {
		o.watch.Restored(o.heap.AllLeases(), o.n.clock())
	}
	if err != nil {
		o.g.w.fail("SIM4", "", "company %s: node %s cannot load its snapshot: %v", o.g.id, o.n.id, err)
		o.heap = company.New(o.g.cfg) // an empty state lets the current event finish; the history then ends
		o.dir = directory.New(o.g.w.plan)
	}
}

// later runs do after a delay, unless the owner stops first. A frozen owner runs it when it thaws.
func (o *owner) later(delay int64, do func()) {
	boot := o.boot
	o.g.w.after(delay, func() {
		o.n.whenRunning(func() {
			if o.boot == boot && o.up() {
				do()
			}
		})
	})
}

// learnCommit tells the owner, after a delay, that the first length entries are committed.
func (o *owner) learnCommit(length uint64) {
	w := o.g.w
	if o.n.cutOff {
		return
	}
	delay := 1 + w.rng.Int64N(6)
	lagging := (uint64(o.n.id)+uint64(o.g.id)+uint64(w.now)/400)%3 == 0 // a third of the owners; they change every 400 ms
	if w.has(Lag) && lagging {
		delay += w.rng.Int64N(250)
	}
	o.later(delay, func() {
		if !o.n.cutOff {
			o.known = max(o.known, length)
			o.catchUp()
		}
	})
}

// learnLeader tells the owner about a leader and its term after a delay.
func (o *owner) learnLeader(leader *owner, term uint64) {
	if o.n.cutOff {
		return
	}
	o.later(1+o.g.w.rng.Int64N(12), func() {
		if term > o.term && !o.n.cutOff {
			o.setLeader(leader, term)
		}
	})
}

// setLeader handles a change of leader. A new leader starts its term with a TERM entry. A former leader reports its proposals in
// flight as unknown (OWNER3).
func (o *owner) setLeader(leader *owner, term uint64) {
	if o.leading {
		o.proposeStaleExpiries(o.term) // a simulated fault: the deposed leader may still try to expire its leases
	}

	o.term = term
	o.leader = leader
	o.leading = leader == o

	inFlight, queue := o.inFlight, o.queue
	o.inFlight = nil
	o.queue = nil
	for _, f := range inFlight {
		replyUnknown(f.waiting)
	}
	for _, q := range queue {
		q.reply(o.notLeader(q.m))
	}
	if o.leading {
		o.last = o.g.w.now
		o.proposeTerm(term)
	}
}

// proposeTerm proposes the TERM entry, and retries if it is lost, because leases wait for it.
func (o *owner) proposeTerm(term uint64) {
	m := message.New(message.TERM)
	m.Term = term
	m.Final = o.n.id // the leader
	m.Company = o.g.id
	retryIfLost := func(a *message.Message) {
		if a.Status != message.Done && o.g.w.cfg.planted != termOnce {
			o.later(10, func() {
				if o.leading && o.term == term {
					o.proposeTerm(term)
				}
			})
		}
	}
	o.queue = append(o.queue, request{m, retryIfLost})
	o.propose()
}

// replyUnknown tells the senders of requests that the outcome is unknown.
func replyUnknown(waiting []request) {
	for _, q := range waiting {
		q.reply(q.m.Answer(message.Retry, ""))
	}
}

// notLeader returns the refusal that names the leader, if the owner knows it.
func (o *owner) notLeader(m *message.Message) *message.Message {
	a := m.Answer(message.NotLeader, "")
	a.Term = o.term
	if o.leader != nil {
		a.Final = o.leader.n.id // the node to ask instead
	}
	return a
}

// handle serves a request.
func (o *owner) handle(q request) {
	w := o.g.w
	switch {
	case !q.m.Op.Logged():
		o.read(q)
	case !o.leading:
		q.reply(o.notLeader(q.m))
	case w.has(Proposals) && w.oneIn(30):
		q.reply(q.m.Answer(message.Busy, "")) // simulates a full queue: nothing was done
	default:
		// Two planted bugs reply before the log has the request.
		if w.cfg.planted == acknowledgeEarly && q.m.Op == message.WRITE {
			q.reply(writeAnswer(q.m))
			q.reply = func(*message.Message) {}
		}
		if w.cfg.planted == editEarly {
			o.acknowledgeEdit(&q)
		}
		if q.m.Op == message.LEASE { // it carries the leader's term, so that the company refuses it once a newer term has begun
			m := *q.m
			m.Term = o.term
			q.m = &m
		}
		o.queue = append(o.queue, q)
		o.propose()
	}
}

// propose implements group commit: all requests that queue up while the proposal worker is busy form one batch.
func (o *owner) propose() {
	if o.busy {
		return
	}
	o.busy = true
	o.later(1+o.g.w.rng.Int64N(3), func() {
		o.busy = false
		if !o.leading || len(o.queue) == 0 {
			return
		}
		o.number++
		b := &message.Batch{
			Format:   o.format(),
			Origin:   o.origin,
			Number:   o.number,
			Term:     o.term,
			Node:     o.n.id,
			Elapsed:  uint64(o.g.w.now - o.last), // advances the company's replicated clock
			Messages: make([]*message.Message, len(o.queue)),
		}
		for i, q := range o.queue {
			b.Messages[i] = q.m
		}

		// Send the batch to the log. If it is still in flight after entryTimeout, its requests have an unknown outcome.
		o.last = o.g.w.now
		o.inFlight = append(o.inFlight, &proposal{b, o.queue})
		o.queue = nil
		boot := o.boot
		// arrive appends the batch to the log, or drops it. Its last argument counts the waits for a quorum so far.
		o.g.w.after(1+o.g.w.rng.Int64N(4), func() { o.g.arrive(o, boot, b, 0) })
		o.later(entryTimeout, func() { replyUnknown(o.takeProposal(b)) })
	})
}

// takeProposal removes the in-flight proposal of a batch, if there is one, and returns its requests.
func (o *owner) takeProposal(b *message.Batch) []request {
	for i, f := range o.inFlight {
		if f.batch.Number == b.Number && f.batch.Origin == b.Origin {
			o.inFlight = slices.Delete(o.inFlight, i, i+1)
			return f.waiting
		}
	}
	return nil
}

// catchUp applies the entries that the owner knows to be committed.
func (o *owner) catchUp() {
	g := o.g
	leader := g.leader
	// The leader cannot send entries that it has compacted away. An owner that lacks some of them gets a snapshot first.
	needsSnapshot := leader != nil && leader != o && leader.compactedTo > o.applied
	if needsSnapshot && o.applied < o.known {
		if !leader.connected() {
			return // the next heartbeat tries again
		}
		o.installSnapshot(leader)
	}

	for o.applied < o.known && g.w.failure == nil {
		o.apply(o.applied+1, g.entries[o.applied])
	}
	o.serveReads()
	if g.w.has(Snapshots) && o.applied > o.snapshotIndex+minSnapshotInterval && g.w.oneIn(8) {
		o.takeSnapshot()
	}
}

// takeSnapshot takes a Raft snapshot, and sometimes compacts the log.
func (o *owner) takeSnapshot() {
	o.snapshot = o.state()
	o.snapshotIndex = o.applied
	if o.g.w.oneIn(2) {
		o.compactedTo = o.applied
	}
}

// installSnapshot loads a snapshot from the leader, whose log does not reach back far enough.
func (o *owner) installSnapshot(from *owner) {
	o.g.w.count(statSnapshotInstalled)
	o.g.w.say(aboutLeaders, "node %s installs the Raft snapshot from node %s for company %s at entry %d",
		o.n.id, from.n.id, o.g.id, from.applied)
	o.snapshot = from.state()
	o.snapshotIndex = from.applied
	o.applied = from.applied
	o.known = max(o.known, o.applied)
	o.load()
}

// apply applies one entry, checks its results, and replies to its requests if this owner proposed it.
func (o *owner) apply(index uint64, b *message.Batch) {
	var a company.Applied
	if o.dir != nil { // this is a replica of the directory
		a = o.dir.Apply(index, b)
		o.n.learn(o.dir.Current())
	} else {
		b = o.applyPlantedBug(index, b)
		a = o.heap.Apply(index, b)
	}

	o.applied = index
	o.buildTrees(a.Cuts) // if the entry has captured the company for a snapshot of the heap
	o.g.checkSameResults(o, index, b, &a)
	o.recordFeed(&a) // for the devices that watch the shared document
	if o.heap != nil {
		o.updateLeaseWatch(&a) // starts and stops the timers of leases
	}

	// Only the owner that proposed the batch finds it among its proposals.
	for i, q := range o.takeProposal(b) {
		if a.Results[i].Index != index { // the result was stored by an earlier entry
			o.g.w.count(statDeduplicated)
		}
		if a.Results[i].Code == message.Leased { // leases have blocked the request
			var tokens []uint64
			for _, l := range a.Results[i].Leases {
				tokens = append(tokens, l.Token)
			}
			o.revokeBlocking(tokens)
		}
		r := a.Results[i].Answer(q.m)
		r.Term = o.term
		q.reply(r)
	}
}

// applyPlantedBug returns the batch as the planted bug, if any, alters it.
func (o *owner) applyPlantedBug(index uint64, b *message.Batch) *message.Batch {
	planted := o.g.w.cfg.planted
	switch planted {
	case forgetAnswers, forgetChange, applyDeposedTwice, deposedExpires, olderToken, editForgotten: // these alter batches
	default:
		return b
	}

	term, _, _ := o.heap.Leader()
	alias := uint8(index / aliasEvery)                  // becomes part of the client ID, so that the company does not recognize a later retry
	if planted == applyDeposedTwice && b.Term >= term { // this bug affects only the entries of deposed leaders
		return b
	}

	c := *b
	c.Messages = make([]*message.Message, len(b.Messages))
	for i, m := range b.Messages {
		n := *m
		switch {
		case planted == applyDeposedTwice:
			n.Client = message.ClientID{} // a request without a client is not deduplicated
		case planted == forgetAnswers, planted == forgetChange && m.Op == message.CHANGE:
			n.Client[14] = alias
		case planted == editForgotten && m.Op == message.CHANGE:
			n.Client[14] = alias
			n.Data = withUniqueEditID(m.Data, index)
		case planted == deposedExpires && m.Op == message.EXPIRE:
			n.Term = max(m.Term, term)
		case planted == olderToken && m.Token != 0 && m.Op == message.WRITE:
			tokens := o.tokensAt(m, func(l leases.Lease) bool { return l.Exclusive })
			n.Token = cmp.Or(tokens...) // the current token, or 0
		}
		c.Messages[i] = &n
	}
	return &c
}
