package owner

import (
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/quiesce"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Raft measures time in ticks, and a group that gets ticks keeps sending heartbeats. So that a group without work costs almost
// nothing, its replicas become idle (quiescent) and get no ticks. Package quiesce decides when, for each replica (r.ticking). This
// file connects that package to Dragonboat:
//
//	step                              on a timer, asks which ticks and idle heartbeats are due, and delivers them
//	beginRequest, endRequest          keep a replica active while a request to Dragonboat is in progress
//	observeOutgoing, filterIncoming   report Raft's messages, some of which wake a replica
//	connectionLost                    reports that a peer may have died
//
// An event can make ticks due at once, because a replica that wakes gets those that it has missed. Ticks are collected under p.mu,
// and delivered after it is released (see update).
//
// The leader of an idle group sends idle heartbeats. They are messages of type Quiesce, and never reach Dragonboat:
//
//	leader to follower  Term and Commit are set; Hint 1 requests a reply
//	follower to leader  Term is 0; Reject is set if the follower refuses to become idle

// tickScheduler drives Raft's logical clock on this node, with one timer for all replicas. Dragonboat's own ticker cannot be
// paused, so it is set to fire once a day (ticks.go), and the tick scheduler injects its ticks through the transport.
type tickScheduler struct {
	h         *Host
	times     quiesce.Times
	ownTick   time.Duration // the period of Dragonboat's own ticker: dragonboatTick, except in tests
	transport atomic.Pointer[raftTransport]
	wake      chan struct{} // capacity 1; signals that a replica became active while allIdle was set

	electing bool         // a replica had no leader at the last step; used only by step
	distance atomic.Int64 // the round trip to a majority, as a time.Duration

	mu       sync.Mutex       // guards the fields below, and Replica.ticking of every replica
	clock    time.Duration    // the time at the last step, by the clock that package quiesce sees
	lastStep time.Duration    // the time of the last step, by coalesce.Now
	allIdle  bool             // all replicas are idle, so the timer fires less often
	statuses []snapshotStatus // results of sent snapshots that Raft has yet to receive
}

// tickState is the tick scheduler's state for one replica.
type tickState struct {
	*quiesce.Replica                     // the replica's schedule: it is told of events, and returns the ticks that are due
	followers        map[uint64]nodeAddr // by replica ID
	snapshotFailures map[uint64]int      // consecutive failures to send a snapshot, by follower
}

// nodeAddr identifies one incarnation of a node.
type nodeAddr struct {
	node        message.NodeID
	incarnation uint64
}

func newTickScheduler(h *Host) *tickScheduler {
	s := h.cfg.Settings
	tick := time.Duration(s.Tick) * time.Millisecond
	configuredOwnTick := time.Duration(s.Thresholds.DragonboatTickMS) * time.Millisecond
	return &tickScheduler{
		h:        h,
		wake:     make(chan struct{}, 1),
		lastStep: coalesce.Now(),
		ownTick:  cmp.Or(configuredOwnTick, dragonboatTick),
		times: quiesce.Times{
			Tick:      tick,
			Election:  s.Election,
			Heartbeat: s.Heartbeat,
			Phase:     rand.N(tick),
			Textbook:  s.Learn,
		},
	}
}

// now converts a time from coalesce.Now, the process's monotonic clock, to the clock of package quiesce. Between two steps, that
// clock advances by at most one idle step and one tick. A longer gap means that the process has stalled. The rest of the gap is
// not counted, because a stalled process cannot tell whether its peers were silent. p.mu is held.
func (p *tickScheduler) now(at time.Duration) time.Duration {
	return p.clock + min(at-p.lastStep, p.times.IdleStep()+p.times.Tick)
}

// tickLoop calls step until the Host is closed.
func (p *tickScheduler) tickLoop() {
	timer := time.NewTimer(p.untilTick())
	defer timer.Stop()
	for {
		select {
		case <-p.h.ctx.Done():
			return
		case <-p.wake:
			timer.Reset(p.untilTick())
		case <-timer.C:
			timer.Reset(p.step())
		}
	}
}

// untilTick returns the time until the next tick. The random Phase keeps nodes from ticking at the same instants.
func (p *tickScheduler) untilTick() time.Duration {
	return coalesce.Next(coalesce.Now()+p.times.Phase, p.times.Tick)
}

// step delivers the ticks and sends the idle heartbeats that are due. It returns the time until the next step.
func (p *tickScheduler) step() time.Duration {
	var ticks []pb.Message
	idleBeats := map[nodeAddr][]pb.Message{}
	// Latency.Step returns the round trip to a majority. It also updates the timeouts that are used below.
	p.distance.Store(int64(p.h.cfg.Latency.Step(p.electing)))
	p.electing = false

	// Advance the clock, and collect what is due for each replica. The messages are sent after p.mu is released.
	at := coalesce.Now()
	p.mu.Lock()
	now := p.now(at)
	passed := p.times.Between(p.lastStep, at) // whether a tick and an interval of idle heartbeats have ended
	p.clock = now
	p.lastStep = at
	p.allIdle = true
	for id := range p.h.replicas {
		r := p.h.replicas[id].Load()
		if r == nil || r.Held() { // `raft hold` stops the replica's timers
			continue
		}

		r.watchApplying(now)
		l := r.lead.Load()
		r.ticking.SetTimeout(p.electionTimeout(l, now))
		p.electing = p.electing || !l.known

		due := r.ticking.Step(now, passed, l.mine)
		ticks = r.appendTicks(ticks, due.Ticks)
		for _, f := range due.IdleHeartbeats {
			m := pb.Message{
				Type:    pb.Quiesce,
				ShardID: r.shard(),
				From:    r.Replica,
				To:      f.Replica,
				Term:    f.Beat.Term,
				Commit:  f.Beat.Commit,
			}
			if due.Ask {
				m.Hint = 1 // requests a reply
			}
			to := r.ticking.followers[f.Replica]
			idleBeats[to] = append(idleBeats[to], m)
		}
		p.allIdle = p.allIdle && r.ticking.Idle()
	}
	ticks = p.appendStatuses(ticks, now)
	allIdle := p.allIdle
	p.mu.Unlock()

	p.dropDelayedStatuses(ticks)
	p.deliverLocal(ticks)
	for to, all := range idleBeats {
		p.send(to, all)
	}
	if allIdle {
		return coalesce.Until(p.times.IdleStep())
	}
	return p.untilTick()
}

// electionTimeout returns the election timeout of a replica whose leader is l. A follower's is longer during Config.StartupGrace.
func (p *tickScheduler) electionTimeout(l *leadership, now time.Duration) time.Duration {
	timeout := p.h.cfg.Latency.Timeouts(l.node).Current // adapted to the latency of the network and the disks
	follows := l.known && !l.mine
	if follows && now < p.h.cfg.StartupGrace {
		return max(timeout, 4*p.h.cfg.Settings.ElectionTimeout())
	}
	return timeout
}

// appendTicks appends messages for the last n ticks that package quiesce has granted the replica, oldest first. Ticks are
// numbered consecutively, and r.ticking.Ticks returns the number of the newest. The tick scheduler's mu is held.
func (r *Replica) appendTicks(to []pb.Message, n int) []pb.Message {
	for i := n - 1; i >= 0 && !r.Held(); i-- {
		to = append(to, r.tickMessage(r.ticking.Ticks()-uint64(i)))
	}
	return to
}

// tickMessage returns a tick for the replica. Dragonboat measures timeouts by the tick's number.
func (r *Replica) tickMessage(number uint64) pb.Message {
	return pb.Message{Type: pb.LocalTick, ShardID: r.shard(), From: r.Replica, To: r.Replica, Hint: number}
}

// deliverLocal passes messages that originate on this node to Dragonboat.
func (p *tickScheduler) deliverLocal(msgs []pb.Message) {
	t := p.transport.Load()
	if len(msgs) == 0 || t == nil {
		return
	}
	// enter fails once the transport is closing. If it succeeds, it has read-locked t.gate.
	if !t.enter() {
		return
	}
	defer t.gate.RUnlock()
	t.messages(t.newBatch(msgs))
}

// send sends messages directly to another node, bypassing Dragonboat. It omits those of a company that is under `raft hold`, and
// sends nothing once this node's disk has failed.
func (p *tickScheduler) send(to nodeAddr, msgs []pb.Message) {
	t := p.transport.Load()
	msgs = p.h.withoutHeld(msgs)
	if len(msgs) == 0 || t == nil || p.h.disk.failure() != nil {
		return
	}

	b := t.newBatch(msgs)
	b.SourceAddress = t.cfg.RaftAddress
	if payload, err := b.Marshal(); err == nil {
		p.h.traffic.other.Add(uint64(len(payload)))
		p.h.tracer.Messages(trace.Sent, to.node, msgs)
		_ = p.h.sendBatch(to, payload) // like any Raft message, it may be lost
	}
}

// update calls f with p.mu held, and then delivers the ticks that f returns. f reports events to package quiesce.
func (p *tickScheduler) update(f func(now time.Duration) []pb.Message) {
	p.mu.Lock()
	ticks := f(p.now(coalesce.Now()))
	p.mu.Unlock()
	p.deliverLocal(ticks)
}

// wakeIfActive makes tickLoop run at every tick again, if all replicas were idle and r no longer is. p.mu is held.
func (p *tickScheduler) wakeIfActive(r *Replica) {
	if p.allIdle && !r.ticking.Idle() {
		p.allIdle = false
		wait.Signal(p.wake)
	}
}

// activate marks a replica as active, and appends the ticks that it has missed. p.mu is held.
func (p *tickScheduler) activate(r *Replica, now time.Duration, ticks []pb.Message) []pb.Message {
	ticks = r.appendTicks(ticks, r.ticking.Work(now)) // Work wakes the replica, and returns the missed ticks
	p.wakeIfActive(r)
	return ticks
}

// beginRequest keeps the replica active for a request to Dragonboat, until endRequest.
func (r *Replica) beginRequest() {
	p := r.host.scheduler
	p.update(func(now time.Duration) []pb.Message {
		defer p.wakeIfActive(r)
		return r.appendTicks(nil, r.ticking.Begin(now))
	})
}

// endRequest ends what beginRequest began. heavy means that the request may have made Raft limit the rate of proposals. The
// replica then stays active for longer, because Raft needs ticks to lift that limit.
func (r *Replica) endRequest(heavy bool) {
	p := r.host.scheduler
	p.mu.Lock()
	defer p.mu.Unlock()
	r.ticking.End(heavy)
}

// keepActive keeps the replica active for a while, as a finished request does that was not heavy.
func (r *Replica) keepActive() {
	r.beginRequest()
	r.endRequest(false)
}

// replicaOfShard returns this node's replica of a shard, or nil if there is none.
func (h *Host) replicaOfShard(shard uint64) *Replica {
	id, _ := splitShard(shard)
	if r := h.Replica(id); r != nil && r.shard() == shard {
		return r
	}
	return nil
}

// findReplica returns the replica with the given shard and replica ID, or nil if it does not run on this node.
func (h *Host) findReplica(shard, replica uint64) *Replica {
	if r := h.replicaOfShard(shard); r != nil && r.Replica == replica {
		return r
	}
	return nil
}

// isRoutine reports whether Raft sends such a message even when the group has no work.
func isRoutine(m *pb.Message) bool {
	switch m.Type {
	case pb.RateLimit:
		return true
	case pb.Heartbeat, pb.HeartbeatResp:
		return m.Hint == 0 // otherwise it confirms a read
	}
	return false
}

// beatOf returns what package quiesce needs to know of a heartbeat.
func beatOf(m *pb.Message) quiesce.Beat {
	return quiesce.Beat{Leader: m.From, Term: m.Term, Commit: m.Commit}
}

// observeOutgoing tells package quiesce about the messages that Dragonboat sends.
func (p *tickScheduler) observeOutgoing(to nodeAddr, batch []pb.Message) {
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for i := range batch {
			m := &batch[i]
			r := p.h.findReplica(m.ShardID, m.From)
			if r == nil {
				continue
			}
			if m.Type == pb.Heartbeat { // idle heartbeats will go to the same followers, with the same content
				r.ticking.followers[m.To] = to
				r.ticking.Sent(m.To, beatOf(m))
			}
			if m.Type == pb.RequestVote { // the ticks slow down while elections fail
				r.ticking.Election(m.Term)
			}
			if !isRoutine(m) {
				ticks = p.activate(r, now, ticks)
			}
		}
		return ticks
	})
}

// filterIncoming reports another node's messages to package quiesce and handles the idle heartbeats among them. It returns the
// messages for Dragonboat.
func (p *tickScheduler) filterIncoming(from nodeAddr, batch []pb.Message) []pb.Message {
	var answers []pb.Message
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for i := range batch {
			m := &batch[i]
			r := p.h.findReplica(m.ShardID, m.To)
			if r == nil {
				continue
			}

			// The first matching case applies. The last one takes all other messages that show that the group has work.
			switch {
			case m.Type == pb.Quiesce && m.Term != 0: // an idle heartbeat from the leader
				answers = r.handleIdleHeartbeat(now, m, answers)
			case m.Type == pb.Quiesce && !m.Reject: // a follower's reply; a refusal reaches the last case, and wakes the leader
				r.ticking.Answered(m.From)
			case m.Type == pb.Heartbeat:
				r.ticking.Heartbeat(beatOf(m))
			case m.Type == pb.Replicate || m.Type == pb.InstallSnapshot:
				r.ticking.Heard() // from the leader
			case m.Type == pb.RequestVote:
				r.ticking.Election(m.Term)
				ticks = p.activate(r, now, ticks)
			case !isRoutine(m):
				ticks = p.activate(r, now, ticks)
			}
			p.wakeIfActive(r)
		}
		return ticks
	})

	p.send(from, answers)
	return withoutIdleHeartbeats(batch)
}

// withoutIdleHeartbeats removes the idle heartbeats and their replies from a batch, in place.
func withoutIdleHeartbeats(batch []pb.Message) []pb.Message {
	return slices.DeleteFunc(batch, func(m pb.Message) bool { return m.Type == pb.Quiesce })
}

// handleIdleHeartbeat processes an idle heartbeat, and appends the reply if one is due. If Raft needs to hear from the leader, it
// turns m into a regular heartbeat. That heartbeat has no commit index, because only the leader's Raft knows how much of this
// follower's log matches its own. The tick scheduler's mu is held.
func (r *Replica) handleIdleHeartbeat(now time.Duration, m *pb.Message, answers []pb.Message) []pb.Message {
	l := r.lead.Load()
	fromOwnLeader := l.known && !l.mine && raftTerm(l.term) == m.Term
	passToRaft, reject := r.ticking.IdleHeartbeat(now, beatOf(m), fromOwnLeader)

	replyRequested := m.Hint != 0
	if reject || replyRequested {
		answer := pb.Message{Type: pb.Quiesce, ShardID: m.ShardID, From: m.To, To: m.From, Reject: reject}
		answers = append(answers, answer)
	}
	if passToRaft {
		*m = pb.Message{Type: pb.Heartbeat, ShardID: m.ShardID, From: m.From, To: m.To, Term: m.Term}
	}
	return answers
}

// connectionLost handles the loss of a Raft connection to a node. When a node's process dies, its connections close at once.
func (p *tickScheduler) connectionLost(node message.NodeID) {
	p.h.cfg.Latency.Disconnected(node)
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for _, r := range p.h.Replicas() {
			l := r.lead.Load()
			switch {
			case l.mine:
				ticks = p.activate(r, now, ticks) // it may have lost its majority
			case l.known && l.node == node:
				promiseLeft := p.h.guard.remaining(r.shard()) // the replica may not vote before this has passed (OWNER11)
				ticks = r.appendTicks(ticks, r.ticking.LeaderDisconnected(now, promiseLeft))
				p.wakeIfActive(r)
			}
		}
		return ticks
	})
}

// ElectionTimeout returns the shortest election timeout of this node's replicas, as adapted to the usual latencies.
func (h *Host) ElectionTimeout() time.Duration {
	return max(h.cfg.Settings.ElectionTimeout(), h.cfg.Latency.Timeouts(message.NoNode).Usual)
}

// roundTrip returns the time in which the network carries an entry to a majority and back.
func (p *tickScheduler) roundTrip() time.Duration { return time.Duration(p.distance.Load()) }

// majorityIsFar reports whether a round trip is so slow that a leader should keep its lease between reads.
func (p *tickScheduler) majorityIsFar() bool { return p.roundTrip() >= minDistance }

// IdleReplicas returns the number of idle (quiescent) replicas.
func (h *Host) IdleReplicas() (n int) {
	h.scheduler.mu.Lock()
	defer h.scheduler.mu.Unlock()
	for _, r := range h.Replicas() {
		if r.ticking.Idle() {
			n++
		}
	}
	return n
}

// syncRequest runs a blocking Dragonboat request that takes its timeout from a context.
func (r *Replica) syncRequest(ctx context.Context, request func(context.Context) error) error {
	r.beginRequest()
	defer r.endRequest(false)
	return request(r.host.scheduler.scaleDeadline(ctx))
}
