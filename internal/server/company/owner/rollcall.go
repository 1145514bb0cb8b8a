package owner

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/cluster/rollback"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/sys/coalesce"
	"dmalloc/message"
)

// Raft lets any majority elect a leader, which is safe only if no owner has forgotten entries. An owner can forget them only while
// its node is down. So each replica that has restarted holds a roll call until it has caught up with a leader: it asks the
// other voters where their logs end. Package rollback has the rules, and greeting.go carries the questions and answers.
//
//	OWNER27  A restarted replica neither sends nor receives a request for votes that its roll call does not support.
//
// Under the fault `raft hold`, the user decides the elections, and the roll call has no effect.

const (
	stepInterval     = 20 * time.Millisecond  // between the steps of a roll call, at first
	callInterval     = 100 * time.Millisecond // between its questions while a voter is missing
	slowCallInterval = 500 * time.Millisecond // otherwise, because a company may lack its majority for a long time
)

// replicaAnswer is one replica's answer in a greeting.
type replicaAnswer struct {
	Shard   uint64 `json:"shard"`
	Replica uint64 `json:"replica"`
	rollback.Answer
}

// rollCalls has the roll calls of a Host's replicas.
type rollCalls struct {
	started chan struct{}          // capacity 1; tells callLoop that a replica has started
	report  atomic.Pointer[string] // what they are waiting for, or nil

	mu   sync.Mutex // guards the fields below, and the values of open
	open map[replicaKey]*rollCall
	led  map[replicaKey]bool // the replicas that have known a leader in this process
}

// rollCall is the roll call of one replica.
type rollCall struct {
	*rollback.RollCall
	calledAt    time.Duration // when it last asked the voters, by coalesce.Now
	campaigning bool          // an election has begun, so the replica need not start one early
}

func newRollCalls() *rollCalls {
	return &rollCalls{
		started: make(chan struct{}, 1),
		open:    map[replicaKey]*rollCall{},
		led:     map[replicaKey]bool{},
	}
}

// begin opens the roll call of a replica that has a log from an earlier process.
func (c *rollCalls) begin(key replicaKey, electionTimeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open[key] = &rollCall{RollCall: rollback.NewRollCall(key.replica, electionTimeout)}
}

// noteLeader records whether a replica knows a leader in the given term.
func (c *rollCalls) noteLeader(key replicaKey, term uint64, known bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.open[key]; call != nil {
		call.LeaderChanged(term, known)
	}
	if known {
		c.led[key] = true
	}
}

func (c *rollCalls) hasKnownLeader(key replicaKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.led[key]
}

// forget discards the state of a replica that is being deleted.
func (c *rollCalls) forget(key replicaKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.open, key)
	delete(c.led, key)
}

// with calls f with a replica's roll call, if it has one.
func (c *rollCalls) with(key replicaKey, f func(*rollCall)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if call := c.open[key]; call != nil {
		f(call)
	}
}

func (c *rollCalls) keys() []replicaKey {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.open))
}

// record passes answers to the roll calls of their companies, and closes those that are over.
func (c *rollCalls) record(answers []replicaAnswer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := coalesce.Now()
	for key, call := range c.open {
		for _, a := range answers {
			if a.Shard == key.shard {
				call.Answered(now, a.Replica, a.Answer)
			}
		}
		if call.IsOver() {
			delete(c.open, key)
		}
	}
}

// maySend and mayReceive report whether the roll call of the local replica lets a message pass (OWNER27).
func (h *Host) maySend(m *pb.Message) bool    { return !requestsVote(m) || h.supports(m.From, m) }
func (h *Host) mayReceive(m *pb.Message) bool { return !requestsVote(m) || h.supports(m.To, m) }

func requestsVote(m *pb.Message) bool { return m.Type == pb.RequestPreVote || m.Type == pb.RequestVote }

// supports reports whether a local replica may take part in the campaign to which a request for votes belongs.
func (h *Host) supports(local uint64, m *pb.Message) bool {
	if h.holds(m.ShardID) || isFromTransferTarget(m) { // a transfer comes from a leader, which has all committed entries
		return true
	}

	supported := true
	h.rollCalls.with(replicaKey{m.ShardID, local}, func(call *rollCall) {
		now := coalesce.Now()
		log := rollback.Position{Term: m.LogTerm, Index: m.LogIndex}
		if m.From != local {
			call.Campaigned(now, m.From, log)
		}
		supported = call.Supports(now, log)
		call.campaigning = call.campaigning || supported
		if supported && m.Type == pb.RequestVote {
			h.cfg.Starts.NoteVote()
		}
	})
	return supported
}

// memberships returns the voters of each replica that has loaded its membership. Unlike raftpeek, it does not wait for a replica
// that is loading a snapshot.
func (h *Host) memberships() map[replicaKey]map[uint64]nodeAddr {
	all := map[replicaKey]map[uint64]nodeAddr{}
	info := h.info(dragonboat.NodeHostInfoOption{SkipLogInfo: true})
	if info == nil {
		return all
	}
	for _, s := range info.ShardInfoList {
		if s.Pending {
			continue
		}
		voters := map[uint64]nodeAddr{}
		for replica, address := range s.Replicas {
			if node, incarnation, ok := parseTarget(h.cfg.Settings.Cluster, address); ok {
				voters[replica] = nodeAddr{node, incarnation}
			}
		}
		all[replicaKey{s.ShardID, s.ReplicaID}] = voters
	}
	return all
}

// ownAnswers returns the answers of this node's replicas.
func (h *Host) ownAnswers(memberships map[replicaKey]map[uint64]nodeAddr) (answers []replicaAnswer) {
	_, loading := h.meter.State()
	for _, r := range h.Replicas() {
		log, ok := r.logEnd()
		if !ok {
			continue
		}
		key := replicaKey{r.shard(), r.Replica}
		_, votes := memberships[key][r.Replica]
		running := h.rollCalls.hasKnownLeader(key)
		answers = append(answers, replicaAnswer{
			Shard:   key.shard,
			Replica: key.replica,
			Log:     log,
			Learner: memberships[key] != nil && !votes && !loading, // the replay of its log may yet reach its promotion
			Running: running,
			Loading: loading && !running,
			Promise: h.guard.remaining(key.shard),
		})
	}
	return answers
}

// logEnd returns the position of the last saved entry. It may wait for the disk.
func (r *Replica) logEnd() (end rollback.Position, ok bool) {
	r.readLog(func(log logReader) {
		_, last := log.GetRange()
		term, err := log.Term(last)
		end, ok = rollback.Position{Term: term, Index: last}, err == nil
	})
	return end, ok
}

// callLoop advances the roll calls until none is open. Most end within a second of the replica's start, so the steps get rarer
// as time passes.
func (h *Host) callLoop() {
	reporter := waitReporter{h: h}
	defer reporter.close()
	lastStart := coalesce.Now()
	for len(h.rollCalls.keys()) > 0 {
		reporter.update(h.callRound())
		pause := max(stepInterval, (coalesce.Now()-lastStart)/50)
		select {
		case <-time.After(min(pause, slowCallInterval)):
		case <-h.rollCalls.started:
			lastStart = coalesce.Now()
		case <-h.ctx.Done():
			return
		}
	}
}

// roundResult is the result of one step of all roll calls.
type roundResult struct {
	called  map[nodeAddr]bool // the nodes to ask for their answers
	missing []missingVoter
	awaited []message.NodeID // the nodes that delay an election for which there is a majority
}

// missingVoter is a voter that has not answered the roll call of a local replica.
type missingVoter struct {
	caller  replicaKey
	replica uint64
	node    message.NodeID
}

// callRound advances each roll call by one step.
func (h *Host) callRound() roundResult {
	memberships := h.memberships()
	answers := h.ownAnswers(memberships)
	h.rollCalls.record(answers)

	round := roundResult{called: map[nodeAddr]bool{}}
	for _, key := range h.rollCalls.keys() {
		r := h.findReplica(key.shard, key.replica)
		voters := memberships[key]
		if r == nil || voters == nil { // it is about to start, or is loading its snapshot
			continue
		}

		campaign := false
		h.rollCalls.with(key, func(call *rollCall) {
			now := coalesce.Now()
			call.step(now, key, voters, &round)
			campaign = !call.campaigning && call.ShouldCampaign(now, int(r.ID))
		})
		if campaign && !r.Held() && !h.cfg.Settings.Learn { // in a lesson, Raft behaves as its paper describes
			r.campaign()
		}
	}

	for to := range round.called {
		if to.node != h.cfg.Node {
			h.greet(to, greeting{Call: true, Answers: answers})
		}
	}
	return round
}

// step advances the roll call, and adds what it needs to round.
func (c *rollCall) step(now time.Duration, key replicaKey, voters map[uint64]nodeAddr, round *roundResult) {
	c.Step(now, slices.Collect(maps.Keys(voters)))
	missing := c.Missing(now)
	for _, replica := range missing {
		round.missing = append(round.missing, missingVoter{key, replica, voters[replica].node})
	}

	interval := slowCallInterval
	if len(missing) > 0 {
		interval = callInterval
	}
	if c.calledAt == 0 || now >= c.calledAt+interval {
		c.calledAt = now
		for _, to := range voters {
			round.called[to] = true
		}
	}

	for _, replica := range c.Awaited(now) {
		if voter, known := voters[replica]; known {
			round.awaited = append(round.awaited, voter.node)
		}
	}
}

// campaign makes the replica's election timer expire, unless Raft would ignore that because it has entries left to apply.
func (r *Replica) campaign() {
	r.readLog(func(logReader) { // keeps Dragonboat open
		s, running := raftpeek.Read(r.host.nh, r.shard())
		if running && s.Leader == 0 && s.Applied >= s.Commit {
			r.host.rollCalls.with(replicaKey{r.shard(), r.Replica}, func(call *rollCall) { call.campaigning = true })
			r.giveTicks(s.Ticks)
		}
	})
}
