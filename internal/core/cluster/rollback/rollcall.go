package rollback

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Wait is how long a roll call waits for a voter that gives no sign of life. An answer also counts for this long.
	Wait = 3 * time.Second
	// OpeningWait is how long it waits for a voter whose node is running, but is still opening its files.
	OpeningWait = 30 * time.Second
	// patience is the number of election timeouts in which the voter with the best log must win. One that answers may be unable
	// to, as when it cannot reach a majority.
	patience = 30
)

// Position is the term and index of the last entry of a log.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Compare orders logs as a Raft election does: the more up-to-date one is greater.
func (p Position) Compare(other Position) int {
	return cmp.Or(cmp.Compare(p.Term, other.Term), cmp.Compare(p.Index, other.Index))
}

// Answer is what a replica says about itself in a roll call.
type Answer struct {
	Log     Position      `json:"log"`
	Learner bool          `json:"learner,omitzero"` // it cannot be elected
	Running bool          `json:"running,omitzero"` // it has known a leader since its start, so there was no full stop
	Loading bool          `json:"loading,omitzero"` // its node is making progress in long work, which may delay its campaign
	Promise time.Duration `json:"promise,omitzero"` // for this long, it still withholds its vote to protect a leader's lease
}

// RollCall is the state of one replica from its restart until it has caught up with a leader. Replicas are identified by their
// Raft IDs, and times are readings of one monotonic clock.
type RollCall struct {
	self     uint64
	election time.Duration // the election timeout

	voters  []uint64      // sorted; nil until the replica has loaded its membership
	began   time.Duration // when it had
	waited  time.Duration // the last Step at which a voter was missing, or the replica had a leader
	answers map[uint64]heard
	opening map[uint64]time.Duration // when a voter's node was last found to be opening its files

	hasLeader  bool
	leaderTerm uint64 // of the latest leader that the replica has known, or 0
}

// heard is the latest answer of a replica.
type heard struct {
	Answer
	at    time.Duration
	ready time.Duration // since when the replica has been able to campaign
}

// NewRollCall returns the roll call of the replica self.
func NewRollCall(self uint64, electionTimeout time.Duration) *RollCall {
	return &RollCall{
		self:     self,
		election: electionTimeout,
		answers:  map[uint64]heard{},
		opening:  map[uint64]time.Duration{},
	}
}

// Step tells the roll call the time, and the company's voters. These change while the replica replays its log.
func (c *RollCall) Step(now time.Duration, voters []uint64) {
	if c.voters == nil {
		c.began = now
	}
	c.voters = slices.Sorted(slices.Values(voters))
	if c.hasLeader || len(c.Missing(now)) > 0 {
		c.waited = now
	}
}

// LeaderChanged records whether the replica knows a leader in the given term.
func (c *RollCall) LeaderChanged(term uint64, known bool) {
	c.hasLeader = known
	if known {
		c.leaderTerm = term
	}
}

// IsOver reports whether the replica has an entry of its leader's term, and therefore all that earlier terms have committed
// (ROLLBACK6). If it has forgotten entries of that term itself, the leader's heartbeats reveal that.
func (c *RollCall) IsOver() bool {
	return c.leaderTerm != 0 && c.answers[c.self].Log.Term >= c.leaderTerm
}

// Answered records the answer of a replica, which may be this one.
func (c *RollCall) Answered(now time.Duration, replica uint64, a Answer) {
	h, known := c.answers[replica]
	if !known || a.Loading {
		h.ready = now
	}
	// What a log has gained under the new leader cannot be what this replica has forgotten, and must not delay a failover.
	if known && replica != c.self && c.leaderTerm != 0 && a.Log.Compare(h.Log) > 0 {
		a.Log = h.Log
	}
	h.Answer = a
	h.at = now
	c.answers[replica] = h
}

// Campaigned records a replica's request for votes. It is the only answer that a node of the previous release gives.
func (c *RollCall) Campaigned(now time.Duration, replica uint64, log Position) {
	c.Answered(now, replica, Answer{Log: log, Running: c.answers[replica].Running})
}

// Opening records that a voter's node is running, but cannot answer yet.
func (c *RollCall) Opening(now time.Duration, replica uint64) { c.opening[replica] = now }

// fullStop reports whether all owners may have been down, because none is known to have kept running.
func (c *RollCall) fullStop() bool {
	for _, h := range c.answers {
		if h.Running {
			return false
		}
	}
	return c.leaderTerm == 0
}

// Missing returns the voters for whose answers the replica is waiting (ROLLBACK3).
func (c *RollCall) Missing(now time.Duration) (missing []uint64) {
	if !c.fullStop() || now >= c.began+OpeningWait {
		return nil
	}
	for _, v := range c.voters {
		_, answered := c.answers[v]
		if v != c.self && !answered && now < max(c.began, c.opening[v])+Wait {
			missing = append(missing, v)
		}
	}
	return missing
}

// HasMajority reports whether enough voters have answered to elect a leader without the others.
func (c *RollCall) HasMajority(now time.Duration) bool {
	return 2*len(c.present(now)) > len(c.voters)
}

// present returns the voters that are answering, including this replica.
func (c *RollCall) present(now time.Duration) (present []uint64) {
	for _, v := range c.voters {
		h, answered := c.answers[v]
		answeredRecently := answered && now < h.at+Wait
		if v == c.self || answeredRecently {
			present = append(present, v)
		}
	}
	return present
}

// Supports reports whether the replica may take part in the campaign of a candidate with the given log. The candidate may be
// the replica itself.
func (c *RollCall) Supports(now time.Duration, candidate Position) bool {
	return c.voters != nil && len(c.Missing(now)) == 0 && len(c.ahead(now, candidate)) == 0
}

// ahead returns the other replicas that have a better log than the given one, and may yet be elected (ROLLBACK4).
func (c *RollCall) ahead(now time.Duration, log Position) (ahead []uint64) {
	// Answers count even if c.voters does not list their senders, because this replica's membership may be an old one too.
	for replica, h := range c.answers {
		eligible := replica != c.self && !h.Learner && now < h.at+Wait
		inTime := now < max(h.ready, c.began, c.waited)+patience*c.election // ROLLBACK5
		if eligible && inTime && h.Log.Compare(log) > 0 {
			ahead = append(ahead, replica)
		}
	}
	slices.Sort(ahead)
	return ahead
}

// Awaited returns the replicas for whose sake an election is being delayed, although there is a majority for it. One that is
// running needs no time to get ready. It may well have a leader, which this replica cannot hear.
func (c *RollCall) Awaited(now time.Duration) []uint64 {
	if c.hasLeader || !c.HasMajority(now) {
		return nil
	}
	if missing := c.Missing(now); len(missing) > 0 {
		return missing
	}
	isRunning := func(replica uint64) bool { return c.answers[replica].Running }
	return slices.DeleteFunc(c.ahead(now, c.answers[c.self].Log), isRunning)
}

// ShouldCampaign reports whether the replica should start an election without waiting for its timer, which makes up for the time
// that the roll call has taken. That is so for one of the voters with the best log. turn chooses among them, so that different
// companies get different leaders.
func (c *RollCall) ShouldCampaign(now time.Duration, turn int) bool {
	own, answered := c.answers[c.self]
	if !answered || !c.fullStop() || !c.HasMajority(now) || !c.Supports(now, own.Log) {
		return false
	}

	var best []uint64
	for _, v := range c.present(now) {
		h := c.answers[v]
		if now < h.at+h.Promise {
			return false
		}
		if h.Log == own.Log {
			best = append(best, v)
		}
	}
	return len(best) > 0 && best[turn%len(best)] == c.self
}
