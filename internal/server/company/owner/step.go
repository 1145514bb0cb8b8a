package owner

import (
	"cmp"
	"context"
	"slices"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/core/stepping"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file executes the steps with which a user drives a replica under the fault `raft hold`. A held replica gets no ticks, and
// its outgoing messages wait in a queue (hold.go). The client turns each action of the user into STEP requests:
//
//	deliver a message     Expect to its receiver, Send to its sender, and Await to its receiver
//	drop a message        Drop to its sender
//	let a timer expire    Age to all replicas, if an election will follow, and then Timeout to one
//
// Each request performs its action, waits until Raft has finished reacting (settle), and reports the new state (report).
//
// Heartbeats and their replies are dropped during a hold, unless a step is about them. allowBeats lets them through from
// Timeout's ticks to the end of that request, and from the Expect of a heartbeat to the end of its Await.

const (
	stepWait    = 4 * time.Second // for a message to arrive, or for a replica to finish its work
	stepPoll    = time.Millisecond
	redialPause = 50 * time.Millisecond  // between attempts to transmit a message
	wakePause   = 200 * time.Millisecond // between the messages with which settle wakes a replica
	steppedTail = 32                     // the entries whose terms a step reports
)

// Step executes a request of package stepping, and returns the replica's state once it has no work left (STEPPING2). If the replica
// then leads a company whose owners are changing, Step first calls lead, which proposes the next membership change.
func (r *Replica) Step(
	ctx context.Context,
	q stepping.Request,
	lead func(context.Context),
) (_ stepping.Replica, err error) {
	if !r.Held() {
		return stepping.Replica{}, message.Errorf(message.InvalidArgument, "company %s is not held; run `raft hold %[1]s` first", r.ID)
	}

	var (
		lost  string        // after Send: why the message cannot arrive
		found raftlog.Entry // after Find
	)
	switch q.Do {
	case stepping.Look: // only report the state
	case stepping.Age: // act as if an election timeout had passed, so that Raft answers vote requests
		r.expect(ctx, trace.Vote) // waits until the replica may vote
		r.aged.Store(true)
	case stepping.Timeout: // let the replica's timer expire
		defer r.allowBeats(false) // endTimer allows them
		r.endTimer(ctx)
	case stepping.Expect: // prepare to receive the message q.About
		r.expect(ctx, trace.Kind(q.About.Kind))
	case stepping.Send, stepping.Drop: // deliver or drop that message
		lost, err = r.dispose(ctx, q)
	case stepping.Await: // wait for a further message from the sender of q.About
		defer r.allowBeats(false) // the preceding Expect may have allowed them
		pollStep(ctx, func() (arrived bool) {
			arrivedBefore := q.Count
			r.withHold(func(x *hold) { arrived = x.arrived[q.About.From] > arrivedBefore })
			return arrived
		})
	case stepping.Find: // wait until the log has a certain request
		pollStep(ctx, func() bool {
			requestID := uint32(q.Count)
			found = r.find(requestID)
			return found.Index != 0
		})
	default:
		err = message.Errorf(message.InvalidArgument, "unknown step %s", message.Quote(q.Do))
	}
	if err != nil {
		return stepping.Replica{}, err
	}

	s := r.settle(ctx)
	if ownersChanging := q.Epoch != 0; s.Role == raftlog.Leader && ownersChanging { // the client sets Epoch only during a change
		lead(ctx)
		s = r.settle(ctx)
	}
	x := r.report(s, q)
	x.Lost = lost
	x.Found = found
	return x, nil
}

// pollStep reports whether the condition became true within stepWait.
func pollStep(ctx context.Context, condition func() bool) bool {
	ctx, cancel := wait.Within(ctx, stepWait)
	defer cancel()
	for !condition() {
		if !wait.Sleep(ctx, stepPoll) {
			return false
		}
	}
	return true
}

// allowBeats sets whether heartbeats and their replies enter the queue of the hold. Otherwise they are dropped.
func (r *Replica) allowBeats(on bool) {
	r.withHold(func(x *hold) { x.beats = on })
}

// endTimer gives Raft the ticks that make its election or heartbeat timer expire.
func (r *Replica) endTimer(ctx context.Context) {
	s := r.settle(ctx)
	r.allowBeats(true)
	r.giveTicks(s.Ticks) // as many as are left until the timer expires
}

// giveTicks gives Raft n extra ticks. Dragonboat times requests out by the number that a tick carries, so all of these ticks carry
// the same number, and no request times out.
func (r *Replica) giveTicks(n uint64) {
	r.host.scheduler.update(func(time.Duration) []pb.Message {
		tick := r.tickMessage(r.ticking.Ticks()) // the number of the last tick
		return slices.Repeat([]pb.Message{tick}, int(n))
	})
}

// expect prepares the replica to receive a message of the given kind. If the replica may vote in response, even for itself,
// expect waits until its promise to the last leader has expired (OWNER11). The lease guard would withhold the vote otherwise.
func (r *Replica) expect(ctx context.Context, kind trace.Kind) {
	r.allowBeats(kind == trace.Heartbeat)
	mayVote := kind == trace.Vote || kind == trace.PreVoteReply // with enough pre-votes, a candidate votes for itself
	if !mayVote {
		return
	}

	for {
		left := r.host.guard.remaining(r.shard())
		if left == 0 || !wait.Sleep(ctx, left) {
			return
		}
	}
}

// dispose sends or drops a queued message. If it was to be sent but cannot arrive, lost says why.
func (r *Replica) dispose(ctx context.Context, q stepping.Request) (lost string, err error) {
	var p *heldMessage
	if x := r.hold.Load(); x != nil {
		p = x.take(q.About.ID)
	}
	switch {
	case p == nil:
		return "", message.Errorf(message.Missing, "message %d is no longer pending; run `raft` to list the messages", q.About.ID)
	case q.Do == stepping.Drop:
		r.discard(p)
		return "", nil
	}

	// Send the message. x.cut counts the messages that injected network faults have dropped, so it shows whether this one was.
	var cutBefore uint64
	r.withHold(func(x *hold) { cutBefore = x.cut })
	sent := pollStep(ctx, func() bool { // the link to a node that has just restarted may still be down
		// After a failure, pause and try again. Stop if ctx has ended.
		return r.transmit(p) == nil || !wait.Sleep(ctx, redialPause)
	})

	r.withHold(func(x *hold) {
		if x.cut > cutBefore {
			lost = "an injected network fault has dropped the message"
		} else if !sent {
			lost = "the sender has no connection to it"
		}
	})
	return lost, nil
}

// settle waits until the replica has no work left, and returns Raft's state. After stepWait it returns the state in any case.
//
// No work is left when Raft is not busy, and r.lead, this package's record of the leader, agrees with Raft's role. A leader must
// also have passed to Raft all that it will propose by itself: the TERM entry that begins its term, and the queued writes.
func (r *Replica) settle(ctx context.Context) (s raftpeek.State) {
	var woken time.Time
	pollStep(ctx, func() (running bool) {
		if time.Since(woken) > wakePause { // without ticks, a replica needs some message after its start to make its first update
			r.host.scheduler.deliverLocal([]pb.Message{{Type: pb.NoOP, ShardID: r.shard(), From: r.Replica, To: r.Replica}})
			woken = time.Now()
		}

		l := r.lead.Load()
		proposed := r.hasProposedAll()
		s, running = raftpeek.Read(r.host.nh, r.shard())
		leads := s.Role == raftlog.Leader
		if !running || s.Busy || l.mine != leads {
			return false
		}
		if !leads {
			return true
		}
		// hasProposedAll is checked both before and after Raft's state was read, so that no proposal falls in between.
		return raftTerm(l.term) == s.Term && r.hasTermEntry(l) && proposed && r.hasProposedAll()
	})
	return s
}

// hasProposedAll reports whether every write that can be proposed has been passed to Raft, and awaits its outcome.
func (r *Replica) hasProposedAll() bool {
	// A proposal worker with an entry first registers in machine.waiting, and counts itself in r.proposed once Raft has the
	// entry. So the two counts are equal if no worker is between those steps. isSettledWith checks that the queue has handed out
	// just as many batches, and that no worker is about to take another.
	r.machine.waitMu.Lock()
	waiting := len(r.machine.waiting)
	r.machine.waitMu.Unlock()
	return r.writes.isSettledWith(waiting) && int(r.proposed.Load()) == waiting
}

// hasTermEntry reports whether a leader has appended its TERM entry. That is the second entry of its term, after Raft's no-op,
// so it exists if the last entry but one is from this term.
func (r *Replica) hasTermEntry(l *leadership) (has bool) {
	r.readLog(func(log logReader) {
		_, last := log.GetRange()
		term, _ := log.Term(last - 1)
		has = term == raftTerm(l.term)
	})
	return has || l.begun.Load() // begun: it has already applied the first entry of its term
}

// find returns the last entry in the log's tail that has the request with the given trace.RequestID, or the zero Entry.
func (r *Replica) find(request uint32) (found raftlog.Entry) {
	isWanted := func(m *message.Message) bool { return trace.RequestID(m) == request }
	r.readLog(func(log logReader) {
		first, last := log.GetRange()
		oldest := max(first, tailStart(last))
		for i := last; i >= oldest && found.Index == 0; i-- {
			entries, _ := log.Entries(i, i+1, 1) // just entry i; none if it has been compacted meanwhile
			for _, e := range entries {
				b, err := message.DecodeBatch(command(e))
				if err == nil && slices.ContainsFunc(b.Messages, isWanted) {
					found = r.globalEntry(i, e.Term)
				}
			}
		}
	})
	return found
}

// tailStart returns the index of the first of the steppedTail entries that end at last. It is at least 1.
func tailStart(last uint64) uint64 { return last - min(last, steppedTail) + 1 }

// globalEntry identifies an entry by its global index and term.
func (r *Replica) globalEntry(index, term uint64) raftlog.Entry {
	return raftlog.Entry{Index: globalIndex(r.Generation, index), Term: globalTerm(r.Generation, term)}
}

// report returns the reply to a request: Raft's state s, the end of the log, and the queued messages. It also numbers those
// messages if the request asks for that.
func (r *Replica) report(s raftpeek.State, q stepping.Request) stepping.Replica {
	x := stepping.Replica{Replica: r.describeState(s), Grants: s.Grants}
	x.Commit = globalIndex(r.Generation, s.Commit)
	for _, p := range s.Members {
		if p.Votes {
			x.Voters++
		}
	}

	r.readLog(func(log logReader) {
		_, last := log.GetRange()
		x.Last = globalIndex(r.Generation, last)
		if q.Do == stepping.Look {
			return
		}
		for i := tailStart(last); i <= last; i++ {
			if term, err := log.Term(i); err == nil {
				x.Entries = append(x.Entries, r.globalEntry(i, term))
			}
		}
	})

	// Users refer to messages by numbers, which must be unique in the company. The client coordinates that: q.Next is the lowest
	// number that no replica has used, and q.Again lists those that two replicas have used, which must be replaced. A message
	// whose ID is 0 has no number yet.
	r.withHold(func(h *hold) {
		h.nextID = max(h.nextID, q.Next, 1)
		for _, p := range h.pending {
			if q.Number && (p.ID == 0 || slices.Contains(q.Again, p.ID)) {
				p.ID = h.nextID
				h.nextID++
			}
			x.Pending = append(x.Pending, p.Message)
		}
		x.NextID = h.nextID
		x.Arrived = h.arrived[q.About.From]
		x.Overflow = h.overflow
		x.Withheld = h.withheld
	})
	return x
}

// SavedTerm returns the last Raft term that the replica has passed to its log. It has sent no vote in a later one.
func (r *Replica) SavedTerm() uint64 {
	saved, _, _ := r.observed.Get()
	return globalTerm(r.Generation, saved.Term)
}

// confirmHeld replaces ReadIndex during a hold, in which heartbeats would disturb the steps. It gives the same proof: after the
// call has begun, a majority reports that it has not gone beyond this leader's term. It grants no lease.
func (r *Replica) confirmHeld(ctx context.Context, l *leadership) bool {
	s, running := raftpeek.Read(r.host.nh, r.shard())
	begun := l.mine && l.begun.Load()
	raftAgrees := running && s.Role == raftlog.Leader && s.Term == raftTerm(l.term)
	if !begun || !raftAgrees {
		return false
	}

	ctx, cancel := wait.Within(ctx, membershipTimeout)
	defer cancel()
	// Ask each voter for the last term that it has saved.
	answers := make(chan bool, len(s.Members))
	voters := 0
	for replica, p := range s.Members {
		if !p.Votes {
			continue
		}
		voters++
		node, known := r.host.nodeOf(r.ID, replica)
		if replica == r.Replica || !known { // no query: this replica, whose node is always known, is a yes; an unknown node is a no
			answers <- known
			continue
		}
		query := stepping.Request{Do: stepping.Term, Count: replica}.Message(r.ID) // for Term, Count names the replica
		forget := r.host.cfg.Ask(node, query, func(a *message.Message, err error) {
			answered := err == nil && a.Status == message.Done
			// a.Term is the last term that the voter has saved. It must be of this generation, and not newer than the leader's.
			answers <- answered && a.Term >= globalTerm(r.Generation, 1) && a.Term <= l.term
		})
		defer forget()
	}

	// Wait for a majority. left is the number of answers that are still to come.
	for yes, left := 0, voters; 2*yes <= voters; left-- {
		if left == 0 {
			return false
		}
		select {
		case ok := <-answers:
			if ok {
				yes++
			}
		case <-ctx.Done():
			return false
		}
	}

	// As in a ReadIndex, wait until the entries that were committed at the start have been applied.
	return pollStep(ctx, func() bool {
		now, _ := raftpeek.Read(r.host.nh, r.shard())
		return now.Applied >= s.Commit
	})
}

// describeState converts Raft's state in memory.
func (r *Replica) describeState(s raftpeek.State) raftlog.Replica {
	node := func(replica uint64) *message.NodeID {
		if n, ok := r.host.nodeOf(r.ID, replica); ok {
			return &n
		}
		return nil
	}

	x := raftlog.Replica{
		Node:   r.host.cfg.Node,
		Role:   cmp.Or(s.Role, raftlog.Unknown),
		Term:   globalTerm(r.Generation, s.Term),
		Vote:   node(s.Vote),
		Leader: node(s.Leader),
		Held:   r.Held(),
	}

	for replica, p := range s.Members {
		n := node(replica)
		isFollower := s.Role == raftlog.Leader && replica != r.Replica
		if isFollower && n != nil {
			x.Followers = append(x.Followers, raftlog.Progress{
				Node:    *n,
				Next:    globalIndex(r.Generation, p.Next),
				Match:   globalIndex(r.Generation, p.Match),
				Learner: !p.Votes,
			})
		}
	}
	slices.SortFunc(x.Followers, func(a, b raftlog.Progress) int { return cmp.Compare(a.Node, b.Node) })
	return x
}
