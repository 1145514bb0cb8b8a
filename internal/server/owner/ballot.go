package owner

import (
	"slices"
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

// A leader whose majority has just confirmed it may answer reads by itself for a while: nobody else can have been
// elected meanwhile. This file is why. Raft's own rules nearly suffice: a follower that hears from a leader drops
// requests for votes until its election timeout is over. They have exceptions, so what leaves this node is looked at:
//
//	OWNER11  Who acknowledges a leader of term t (HeartbeatResp, ReplicateResp) grants no vote of a greater term for
//	     the binding time, measured from when the acknowledgement left. The message with such a vote is dropped,
//	     and so is its request for votes.
//	OWNER12  Who has granted a vote of a greater term acknowledges no leader of term t any more. So the two cannot
//	     overtake each other between this node's connections.
//	OWNER13  A replica that has just been started again grants no votes for the binding time: it may have acknowledged a
//	     leader before.
//	OWNER14  A leader that asks another to take over (TimeoutNow), or grants a vote itself, holds no lease from then on,
//	     in that term and all before it. It is barred before the message leaves.
//	OWNER15  The candidate that was asked to take over says so, and gets its votes at once, in spite of OWNER11 and OWNER13: the
//	     leader of every earlier term that could hold a lease is barred by OWNER14.
//	OWNER16  No entry of a company is forwarded to the leader. Only a replica that was deposed without knowing it would do so,
//	     perhaps after its process was frozen for long: such an entry would come late, after newer ones. Its clients are told
//	     that they have to ask again as soon as the replica knows.
//
// What is dropped is for Raft a message that was lost. A follower's own election timeout is about twice the length of a
// lease, and the binding time between the two, so none is dropped where a leader has really died.
//
//	leader    begin ── ReadIndex ──▶ confirmed:  lease ·····················▶ begin + length
//	follower         acknowledges ── bound ──────────────────────────────────────▶ + binding    ····▶ election timeout
//
// Source: section 6.4.1 of Ongaro's dissertation, "Consensus: Bridging Theory and Practice".
type leaseGuard struct {
	now      func() time.Duration
	duration time.Duration
	revoke   func(shard, term uint64) // no lease in this term, nor before; called before the message leaves

	mu       sync.Mutex          // guards what follows
	promises map[uint64]*promise // by shard
}

// ballot is what one replica has said to others.
type promise struct {
	until        time.Duration // until then it grants no vote of a term greater than
	ackedTerm    uint64        // that of the leader it acknowledged last
	votedTerm    uint64        // greatest term in which it granted a vote
	transferTerm uint64        // greatest term in which a candidate was asked to take over
}

// leaseOf is how long a leader may answer reads by itself after it was confirmed, and bindingOf how long its followers
// keep to that. Both grow with the election timeout. A clock may run a quarter faster than another.
func leaseDuration(election time.Duration) time.Duration   { return election / 2 }
func promiseDuration(election time.Duration) time.Duration { return leaseDuration(election) * 5 / 4 }

func newLeaseGuard(now func() time.Duration, duration time.Duration, revoke func(shard, term uint64)) *leaseGuard {
	return &leaseGuard{now: now, duration: duration, revoke: revoke, promises: map[uint64]*promise{}}
}

// ballot is the shard's, made where there is none. b.mu is held.
func (b *leaseGuard) promiseOf(shard uint64) *promise {
	x := b.promises[shard]
	if x == nil {
		x = &promise{}
		b.promises[shard] = x
	}
	return x
}

// restarted binds a replica that was there before this process was.
func (b *leaseGuard) noteRestart(shard uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.promiseOf(shard).until = b.now() + b.duration
}

// acknowledge says whether an acknowledgement of a leader of that term may leave.
func (b *leaseGuard) allowAck(shard, term uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.promiseOf(shard)
	if x.votedTerm > term {
		return false
	}
	if term >= x.ackedTerm {
		x.until, x.ackedTerm = b.now()+b.duration, term
	}
	return true
}

// boundFor is how much longer a replica is bound to its leader.
func (b *leaseGuard) remaining(shard uint64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(0, b.promiseOf(shard).until-b.now())
}

// grant says whether a vote may leave.
func (b *leaseGuard) allowVote(shard, term uint64) bool {
	if !b.recordVote(shard, term) {
		return false
	}
	if term > 0 {
		b.revoke(shard, term-1)
	}
	return true
}

func (b *leaseGuard) recordVote(shard, term uint64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.promiseOf(shard)
	if term > x.transferTerm && term > x.ackedTerm && b.now() < x.until {
		return false
	}
	x.votedTerm = max(x.votedTerm, term)
	return true
}

// asked notes that a candidate of that term was asked by its leader to take over.
func (b *leaseGuard) noteTransfer(shard, term uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	x := b.promiseOf(shard)
	x.transferTerm = max(x.transferTerm, term)
}

// pass gives those of the messages that may leave.
func (b *leaseGuard) filter(all []pb.Message) []pb.Message { return filterMessages(all, b.allow) }

// passing asks once for each message whether it may leave. The list is Dragonboat's: it is copied where one may not.
func filterMessages(all []pb.Message, allow func(*pb.Message) bool) []pb.Message {
	for i := range all {
		if allow(&all[i]) {
			continue
		}
		kept := append([]pb.Message(nil), all[:i]...)
		for j := i + 1; j < len(all); j++ {
			if allow(&all[j]) {
				kept = append(kept, all[j])
			}
		}
		return kept
	}
	return all
}

func (b *leaseGuard) allow(m *pb.Message) bool {
	switch m.Type {
	case pb.HeartbeatResp, pb.ReplicateResp:
		return b.allowAck(m.ShardID, m.Term)
	case pb.RequestVote: // its sender has voted for itself
		return m.Hint == m.From || b.remaining(m.ShardID) == 0
	case pb.RequestVoteResp:
		return m.Reject || b.allowVote(m.ShardID, m.Term)
	case pb.TimeoutNow:
		b.revoke(m.ShardID, m.Term)
	case pb.Propose:
		return !slices.ContainsFunc(m.Entries, func(e pb.Entry) bool { return e.Type != pb.ConfigChangeEntry })
	}
	return true
}
