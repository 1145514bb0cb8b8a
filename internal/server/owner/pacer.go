package owner

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/pace"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// pacer is Raft's clock on this node: one timer for all replicas, which ticks for those that package pace wants awake. Dragonboat's
// own clock cannot rest, so it is set to tick once a day (ticks.go), and the pacer's ticks come in by the transport.
//
// A lull is a message of the type Quiesce, which Dragonboat never gets:
//
//	leader to follower  Term and Commit; Hint 1 asks for an answer
//	follower to leader  Term 0; Reject objects
type pacer struct {
	h         *Host
	times     pace.Times
	transport atomic.Pointer[raftTransport]
	wake      chan struct{} // one token: a replica is awake, and the timer is slow

	mu       sync.Mutex    // guards what follows, and paced of each replica
	clock    time.Duration // the clock of package pace, at the last step
	lastStep time.Duration // by the grid
	allIdle  bool          // all replicas rested then
	statuses []snapshotStatus
}

// paced is what the pacer keeps of a replica.
type paceState struct {
	*pace.Replica
	followers        map[uint64]nodeAddr // of its followers
	snapshotFailures map[uint64]int      // snapshots in a row that did not reach a follower
}

// place is where a replica is.
type nodeAddr struct {
	node        message.NodeID
	incarnation uint64
}

func newPacer(h *Host) *pacer {
	s := h.cfg.Settings
	tick := time.Duration(s.Tick) * time.Millisecond
	return &pacer{h: h, wake: make(chan struct{}, 1), lastStep: coalesce.Now(),
		times: pace.Times{Tick: tick, Election: s.Election, Heartbeat: s.Heartbeat, Phase: rand.N(tick)}}
}

// now does not count the time by which the timer is much too late: a process that stood still cannot tell who was silent. p.mu is held.
func (p *pacer) now(at time.Duration) time.Duration {
	return p.clock + min(at-p.lastStep, p.times.Look()+p.times.Tick)
}

// keepTime steps all replicas until the Host is closed.
func (p *pacer) tickLoop() {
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

func (p *pacer) untilTick() time.Duration {
	return coalesce.Next(coalesce.Now()+p.times.Phase, p.times.Tick)
}

// step gives ticks and sends lulls, and says when it wants to go on.
func (p *pacer) step() time.Duration {
	var ticks []pb.Message
	idleBeats := map[nodeAddr][]pb.Message{}
	at := coalesce.Now()
	p.mu.Lock()
	now, passed := p.now(at), p.times.Between(p.lastStep, at)
	p.clock, p.lastStep, p.allIdle = now, at, true
	patient := now < p.h.cfg.Rush && (at+p.times.Phase)/p.times.Tick%4 != 0
	for id := range p.h.replicas {
		r := p.h.replicas[id].Load()
		if r == nil {
			continue
		}
		l := r.lead.Load()
		due := r.paced.Step(now, pace.Passed{Tick: passed.Tick && !(patient && l.known && !l.mine), Lull: passed.Lull}, r.Leads())
		ticks = r.appendTicks(ticks, due.Ticks)
		for _, f := range due.Lull {
			m := pb.Message{Type: pb.Quiesce, ShardID: r.shard(), From: r.Replica, To: f.Replica, Term: f.Beat.Term, Commit: f.Beat.Commit}
			if due.Ask {
				m.Hint = 1
			}
			to := r.paced.followers[f.Replica]
			idleBeats[to] = append(idleBeats[to], m)
		}
		p.allIdle = p.allIdle && r.paced.Resting()
	}
	ticks = p.appendStatuses(ticks, now)
	allIdle := p.allIdle
	p.mu.Unlock()
	p.deliverLocal(ticks)
	for to, all := range idleBeats {
		p.send(to, all)
	}
	if allIdle {
		return coalesce.Until(p.times.Look())
	}
	return p.untilTick()
}

// appendTicks adds the last n ticks that the replica was given. Their numbers are the clock of Dragonboat's timeouts. The pacer's mu is held.
func (r *Replica) appendTicks(to []pb.Message, n int) []pb.Message {
	for i := n - 1; i >= 0; i-- {
		to = append(to, pb.Message{Type: pb.LocalTick, ShardID: r.shard(), From: r.Replica, To: r.Replica, Hint: r.paced.Ticks() - uint64(i)})
	}
	return to
}

// give hands Dragonboat messages that no other node has sent.
func (p *pacer) deliverLocal(msgs []pb.Message) {
	t := p.transport.Load()
	if len(msgs) == 0 || t == nil || !t.enter() {
		return
	}
	defer t.gate.RUnlock()
	t.messages(t.newBatch(msgs))
}

// send sends messages that Dragonboat has not made.
func (p *pacer) send(to nodeAddr, msgs []pb.Message) {
	t := p.transport.Load()
	if len(msgs) == 0 || t == nil || p.h.disk.failure() != nil {
		return
	}
	b := t.newBatch(msgs)
	b.SourceAddress = t.cfg.RaftAddress
	if payload, err := b.Marshal(); err == nil {
		p.h.traffic.other.Add(uint64(len(payload)))
		_ = p.h.cfg.Carrier.SendRaft(to.node, to.incarnation, payload) // as Raft's own, it may be lost
	}
}

// change runs f, which tells the pace of replicas what has happened, and gives the ticks that f returns.
func (p *pacer) update(f func(now time.Duration) []pb.Message) {
	p.mu.Lock()
	ticks := f(p.now(coalesce.Now()))
	p.mu.Unlock()
	p.deliverLocal(ticks)
}

// awake has the timer tick for a replica that does not rest. p.mu is held.
func (p *pacer) wakeIfActive(r *Replica) {
	if p.allIdle && !r.paced.Resting() {
		p.allIdle = false
		wait.Signal(p.wake)
	}
}

// work keeps a replica awake, and adds the ticks that it has missed. p.mu is held.
func (p *pacer) activate(r *Replica, now time.Duration, ticks []pb.Message) []pb.Message {
	ticks = r.appendTicks(ticks, r.paced.Work(now))
	p.wakeIfActive(r)
	return ticks
}

// begin keeps the replica awake for a request to Dragonboat, until end.
func (r *Replica) beginRequest() {
	p := r.host.pacer
	p.update(func(now time.Duration) []pb.Message {
		defer p.wakeIfActive(r)
		return r.appendTicks(nil, r.paced.Begin(now))
	})
}

func (r *Replica) endRequest(heavy bool) {
	p := r.host.pacer
	p.mu.Lock()
	defer p.mu.Unlock()
	r.paced.End(heavy)
}

// stir keeps the replica awake for a while.
func (r *Replica) keepActive() {
	r.beginRequest()
	r.endRequest(false)
}

// of is the replica that a message is from or for; nil if it is not here.
func (h *Host) findReplica(shard, replica uint64) *Replica {
	id, _ := splitShard(shard)
	if r := h.Replica(id); r != nil && r.shard() == shard && r.Replica == replica {
		return r
	}
	return nil
}

// routine says whether Raft sends such a message also when there is nothing to do.
func isRoutine(m *pb.Message) bool {
	return m.Type == pb.RateLimit || (m.Type == pb.Heartbeat || m.Type == pb.HeartbeatResp) && m.Hint == 0
}

// leaving takes in what Dragonboat sends.
func (p *pacer) observeOutgoing(to nodeAddr, batch []pb.Message) {
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for i := range batch {
			m := &batch[i]
			r := p.h.findReplica(m.ShardID, m.From)
			if r == nil {
				continue
			}
			if m.Type == pb.Heartbeat {
				r.paced.followers[m.To] = to
				r.paced.Sent(m.To, pace.Beat{Leader: m.From, Term: m.Term, Commit: m.Commit})
			}
			if !isRoutine(m) {
				ticks = p.activate(r, now, ticks)
			}
		}
		return ticks
	})
}

// arriving takes in what another node has sent, and returns what Dragonboat is to get of it.
func (p *pacer) filterIncoming(from nodeAddr, batch []pb.Message) []pb.Message {
	var answers []pb.Message
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for i := range batch {
			m := &batch[i]
			r := p.h.findReplica(m.ShardID, m.To)
			switch {
			case r == nil:
				continue
			case m.Type == pb.Quiesce && m.Term != 0:
				answers = r.handleIdleHeartbeat(now, m, answers)
			case m.Type == pb.Quiesce && !m.Reject:
				r.paced.Answered(m.From)
			case m.Type == pb.Heartbeat:
				r.paced.Heartbeat(pace.Beat{Leader: m.From, Term: m.Term, Commit: m.Commit})
			case m.Type == pb.Replicate || m.Type == pb.InstallSnapshot:
				r.paced.Heard()
			case !isRoutine(m):
				ticks = p.activate(r, now, ticks)
			}
			p.wakeIfActive(r)
		}
		return ticks
	})
	p.send(from, answers)
	return slices.DeleteFunc(batch, func(m pb.Message) bool { return m.Type == pb.Quiesce })
}

// lulled takes in a lull, and adds the answer if there is one. Where Raft has to hear of it, it makes a heartbeat of it. That commits
// nothing: only the leader's Raft knows how much of the log here is its own. The pacer's mu is held.
func (r *Replica) handleIdleHeartbeat(now time.Duration, m *pb.Message, answers []pb.Message) []pb.Message {
	l := r.lead.Load()
	beat, reject := r.paced.Lulled(now, pace.Beat{Leader: m.From, Term: m.Term, Commit: m.Commit}, l.known && !l.mine && raftTerm(l.term) == m.Term)
	if reject || m.Hint != 0 {
		answers = append(answers, pb.Message{Type: pb.Quiesce, ShardID: m.ShardID, From: m.To, To: m.From, Reject: reject})
	}
	if beat {
		*m = pb.Message{Type: pb.Heartbeat, ShardID: m.ShardID, From: m.From, To: m.To, Term: m.Term}
	}
	return answers
}

// hungUp hears that a connection for Raft with a node has ended, as it does at once when the node's process dies.
func (p *pacer) connectionLost(node message.NodeID) {
	p.update(func(now time.Duration) (ticks []pb.Message) {
		for _, r := range p.h.Replicas() {
			switch l := r.lead.Load(); {
			case l.mine:
				ticks = p.activate(r, now, ticks) // it may have lost its majority
			case l.known && l.node == node:
				ticks = r.appendTicks(ticks, r.paced.Orphaned(now, p.h.guard.remaining(r.shard())))
				p.wakeIfActive(r)
			}
		}
		return ticks
	})
}

// Resting is how many replicas rest.
func (h *Host) Resting() (n int) {
	h.pacer.mu.Lock()
	defer h.pacer.mu.Unlock()
	for _, r := range h.Replicas() {
		if r.paced.Resting() {
			n++
		}
	}
	return n
}

// ask runs a request to Dragonboat that takes its timeout from a context.
func (r *Replica) syncRequest(ctx context.Context, request func(context.Context) error) error {
	r.beginRequest()
	defer r.endRequest(false)
	return request(r.host.pacer.scaleDeadline(ctx))
}
