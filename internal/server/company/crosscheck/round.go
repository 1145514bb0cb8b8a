package crosscheck

import (
	"context"
	"slices"
	"time"
	"weak"

	"dmalloc/internal/core/backoff"
	"dmalloc/internal/core/company/verdict"
	"dmalloc/internal/core/integrity"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

const (
	askTimeout = time.Second // an owner that does not reply within this time counts as unreachable
	// A round waits for owners that are still applying entries or hashing for votePatience, plus slowPeer times the duration of its
	// own fingerprint.
	votePatience = 10 * time.Second
	slowPeer     = 4
)

// pollPauses separate the requests to an owner whose vote is not ready.
var pollPauses = backoff.Exponential{First: 2 * time.Millisecond, Max: 250 * time.Millisecond}

// cause is why a round begins.
type cause int

const (
	atMarker cause = iota // the replica has applied a COMPARE
	byItself              // it is idle, and its round is due
	forPeer               // it is idle, and another owner has asked for its vote
)

// round is one comparison of a replica with the other owners.
type round struct {
	replica instance
	index   uint64
	cause   cause
	began   time.Time  // before the state was captured
	copy    owner.Copy // the last Raft snapshot from another node that this state includes
	cancel  context.CancelFunc

	// The subject's mu guards these.
	vote     message.FingerprintReply // its Sum is 0 until the state is hashed
	hashing  bool                     // it no longer waits for its turn to hash
	ended    bool
	agreed   bool // its verdict is verdict.Agreed
	seconded bool // another voter has the same fingerprint
	opposed  bool // another voter has a different one
	alone    bool // no other voter has replied

	awaited []message.NodeID // the voters that have not voted, but may still do so
}

// begin captures the replica's present state, and runs a round for it in the background.
func (c *subject) begin(r *owner.Replica, why cause) {
	began := time.Now()
	state, err := r.CaptureState()
	if err != nil { // the replica is withdrawn
		return
	}
	ctx, cancel := context.WithCancel(c.host.Context())
	x := &round{replica: weak.Make(r), index: state.Index, cause: why, began: began, cancel: cancel}
	previous := c.add(r, x)

	started := c.host.Go(func() {
		defer c.end(x)
		c.run(ctx, r, x, previous, state)
	})
	if !started {
		state.Release()
		c.end(x)
	}
}

// add records a new round. It returns the round that has hashed the same state before, or nil.
func (c *subject) add(r *owner.Replica, x *round) (previous *round) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.noteCopy(r)
	c.running = x.replica
	c.attempted = x.began
	c.urgent = false
	if x.cause == atMarker {
		c.marked = x.index
	}
	x.vote.Reloaded = c.inDoubt.Load() && x.replica != c.differed
	x.copy = c.copy
	if c.copy != c.trusted {
		x.vote.Copied = true
		x.vote.Source = c.copy.From
	}

	if same := c.latestAt(x.index); same != nil && same.replica == x.replica && same.vote.Sum != 0 {
		previous = same
	}
	// Drop a round that still waits for its turn (CROSSCHECK5), one that the new round repeats, and the oldest if there are too many.
	for i, old := range slices.Backward(c.rounds) {
		if !old.hashing || (old.ended && old.index == x.index) || (i == 0 && len(c.rounds) == keptRounds) {
			old.cancel()
			c.rounds = slices.Delete(c.rounds, i, i+1)
		}
	}
	c.rounds = append(c.rounds, x)
	return previous
}

// end ends a round and its requests.
func (c *subject) end(x *round) {
	x.cancel()
	c.mu.Lock()
	defer c.mu.Unlock()
	x.ended = true
}

// run hashes the captured state, collects the other owners' votes, and acts on the verdict.
func (c *subject) run(ctx context.Context, r *owner.Replica, x, previous *round, state *owner.CapturedState) {
	others, voters := c.peers()
	if x.cause == byItself && previous == nil { // the others must capture this state now, before the next entry changes it
		for _, o := range others {
			c.host.Go(func() { _, _ = c.ask(ctx, o, x.index, message.FingerprintRequest{}) })
		}
	}
	sum, err := c.hash(ctx, x, state)
	if err != nil {
		return
	}

	c.mu.Lock()
	changed := previous != nil && previous.vote.Sum != sum
	settled := previous != nil && previous.agreed && !changed // CROSSCHECK4
	if !changed {
		x.vote.Sum = sum
	}
	x.agreed, x.seconded = settled, settled
	own := voteOf(c.host.ID(), x.vote)
	c.mu.Unlock()
	if changed { // no entry was applied, so this needs no second opinion
		r.Withdraw(message.FoundByScrub, damageAt(x.index))
	}
	if changed || settled {
		return
	}

	var votes []verdict.Vote
	isVoter := voters > len(others)
	if isVoter {
		votes = append(votes, own)
	}
	v := c.collect(ctx, r, x, votes, others, voters)
	if !isVoter && !v.Final() { // a learner has no part in a tie
		return
	}
	if ctx.Err() == nil {
		c.act(r, x, v)
	}
}

// hash waits for its turn (CROSSCHECK5), returns the fingerprint of a captured state, and releases that state.
func (c *subject) hash(ctx context.Context, x *round, state *owner.CapturedState) (uint64, error) {
	defer state.Release()
	select {
	case c.hashing <- struct{}{}:
		defer func() { <-c.hashing }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	c.mu.Lock()
	x.hashing = true
	c.mu.Unlock()

	begin := time.Now()
	sum, err := state.Fingerprint(ctx)
	if err == nil {
		took := time.Since(begin)
		c.cost.Store(int64(took))
		c.hashed.Add(int64(took))
		c.fingerprints.Add(1)
	}
	return sum, err
}

// answer is how asking one owner for its vote has ended.
type answer struct {
	node    message.NodeID
	vote    verdict.Vote // its Sum is 0 if the owner has not voted
	replied bool
	passed  bool // the owner has no vote at this index, and never will
}

// collect adds the votes of the other owners to the given ones, until the verdict is final or no more will come.
func (c *subject) collect(
	ctx context.Context, r *owner.Replica, x *round, votes []verdict.Vote, others []message.Owner, voters int,
) verdict.Verdict {
	ctx, cancel := wait.Within(ctx, votePatience+slowPeer*c.hashTime())
	defer cancel()
	sum := x.vote.Sum
	answers := make(chan answer, len(others))
	for _, o := range others {
		if !c.host.Go(func() { answers <- c.poll(ctx, r, o, x.index, sum) }) {
			answers <- answer{node: o.Node}
		}
	}

	v := verdict.Judge(sum, votes, voters)
	replied, passed := false, false
	var awaited []message.NodeID
	for left := len(others); left > 0 && !v.Final(); left-- {
		a := <-answers
		replied = replied || a.replied
		passed = passed || a.passed
		if a.vote.Sum == 0 {
			if !a.passed {
				awaited = append(awaited, a.node)
			}
			continue
		}
		votes = append(votes, a.vote)
		v = verdict.Judge(sum, votes, voters)

		c.mu.Lock()
		x.seconded = x.seconded || a.vote.Sum == sum
		x.opposed = x.opposed || a.vote.Sum != sum
		c.mu.Unlock()
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	x.alone = !replied
	x.awaited = awaited
	if passed && !v.Final() && x.cause != atMarker && r.AppliedIndex() > x.index {
		// The company was not idle after all. The missing vote could be the one that breaks a tie.
		c.missed, c.urgent = true, true
		return verdict.Undecided
	}
	return v
}

// poll asks one owner for its vote until it has one, or is not worth waiting for.
func (c *subject) poll(ctx context.Context, r *owner.Replica, o message.Owner, index, sum uint64) answer {
	result := answer{node: o.Node}
	for pause := pollPauses.First; ; pause = pollPauses.Next(pause) {
		a, err := c.ask(ctx, o, index, message.FingerprintRequest{Sum: sum})
		if err != nil || (a.Status != message.Done && a.Status != message.Stale) {
			return result
		}
		result.replied = true
		result.passed = a.Status == message.Stale
		if result.passed {
			return result
		}

		result.vote = voteOf(o.Node, a.FingerprintReply())
		if result.vote.Sum != 0 || r.DelaysFollowerAt(a.Index) || !wait.Sleep(ctx, pause) {
			return result
		}
	}
}

func voteOf(node message.NodeID, a message.FingerprintReply) verdict.Vote {
	v := verdict.Vote{Node: node, Sum: a.Sum, Source: message.NoNode, Reloaded: a.Reloaded}
	if a.Copied {
		v.Source = a.Source
	}
	return v
}

// act does what a verdict demands of this replica (CROSSCHECK1), unless the verdict is out of date.
func (c *subject) act(r *owner.Replica, x *round, v verdict.Verdict) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A reloaded replica may also still be replaying its log. Agreeing on an earlier state would prove nothing about the difference.
	superseded := c.judged != nil && (c.judged.began.After(x.began) || c.judged.index > x.index)
	if v == verdict.Undecided || superseded || r.Withdrawal() != nil || c.host.Replica(c.id) != r {
		return
	}
	c.judged = x

	switch v {
	case verdict.Agreed, verdict.Unopposed:
		if v == verdict.Agreed {
			x.agreed = true
			c.trusted = x.copy
		}
		c.inDoubt.Store(false)
		c.disputed.Store(false)
		c.cfg.Repairs.Agreed(c.id)
	case verdict.Outvoted:
		c.doubt(x)
		r.Withdraw(message.FoundByComparison, damageAt(x.index))
	case verdict.Tied:
		if !x.vote.Reloaded { // otherwise it waits for the others to reload too
			c.doubt(x)
			r.WithdrawInDoubt(damageAt(x.index))
		}
	case verdict.Disputed:
		c.disputed.Store(true)
		c.cfg.Repairs.Disputed(c.id)
	}
}

// doubt records that the replica is about to be withdrawn. c.mu is held.
func (c *subject) doubt(x *round) {
	c.inDoubt.Store(true)
	c.disputed.Store(false)
	c.differed = x.replica
}

// damageAt names the damage that a fingerprint has shown. It cannot tell which part of the state is wrong.
func damageAt(index uint64) error {
	return &integrity.Damage{What: "the state at index " + message.IndexText(index)}
}
