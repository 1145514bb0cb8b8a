package owner

import (
	"slices"
	"sync"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/sys/wait"
)

// leaseGuard makes leader leases safe. A leader that a majority has just confirmed may serve reads locally for a while, provided
// that no other leader can be elected in that time. Raft almost guarantees this, because a follower that hears from a leader
// ignores vote requests until its election timeout expires. That rule has exceptions, so leaseGuard filters the Raft messages
// that leave this node:
//
//	OWNER11  A replica that acknowledges a leader of term t (HeartbeatResp, ReplicateResp) promises to grant no vote in a
//	     higher term. The promise outlasts a lease, counted from when the acknowledgment is sent. Until it expires, such
//	     votes are dropped, and so are the replica's own vote requests.
//	OWNER12  A replica that has voted in a term above t, also for itself, no longer acknowledges a leader of term t. It is therefore
//	     harmless if a vote overtakes an acknowledgment that is queued for another connection.
//	OWNER13  A replica that has just restarted grants no votes for the length of a promise, because it may have acknowledged a
//	     leader before the restart.
//	OWNER14  A leader that transfers its leadership (TimeoutNow) or grants a vote holds no lease from then on, in its term or
//	     any earlier one. The lease is revoked before the message is sent.
//	OWNER15  The target of a leadership transfer marks its vote requests, and gets its votes at once despite OWNER11 and
//	     OWNER13. OWNER14 has already revoked any lease that a leader of an earlier term could hold.
//	OWNER16  A replica never forwards a company's entry to the leader. Only a leader that was deposed without knowing it would
//	     do so, perhaps after a long stall, and its entry would then be applied after newer ones. Instead, its clients are
//	     told to retry as soon as it learns that it was deposed.
//
// To Raft, a dropped message looks like message loss. A follower's election timeout is about twice the lease duration, and the
// promise expires between the two. No vote is dropped, therefore, when the leader has really died.
//
//	leader    begin ── ReadIndex ──▶ confirmed:  lease ·····▶ begin + leaseDuration
//	follower         acknowledges ── promise ──────────────────────▶ + promiseFor(lease)  ····▶ election timeout
//
// allow, at the end of this file, is the entry point. Two more rules let a slow company have a longer lease (longlease.go). A
// follower may offer one in its acknowledgment, and then makes a longer promise (OWNER20). Before it does, the node records on
// disk that it makes such promises, so that it also keeps them after a restart (OWNER21).
//
// Source: section 6.4.1 of Ongaro's dissertation, "Consensus: Bridging Theory and Practice".
type leaseGuard struct {
	now        func() time.Duration
	duration   time.Duration                    // the length of a promise for the configured lease
	revoke     func(shard, term uint64)         // revokes the leases of this and earlier terms; called before the message is sent
	wanted     func(shard uint64) time.Duration // the lease that a shard needs, which may require a longer promise (OWNER20)
	longWanted chan struct{}                    // capacity 1; asks longPromisesLoop to allow longer promises

	mu       sync.Mutex          // guards the fields below
	promises map[uint64]*promise // by shard
	long     bool                // longer promises are allowed (OWNER21)
}

// promise records the acknowledgments and votes that one replica has sent.
type promise struct {
	until        time.Duration // before this time, it grants no vote in a term above ackedTerm
	ackedTerm    uint64        // the term of the last leader that it acknowledged
	votedTerm    uint64        // the highest term in which it granted a vote
	transferTerm uint64        // the highest term in which a candidate was the target of a leadership transfer
}

// leaseDuration is how long a confirmed leader may serve reads locally, and promiseFor is how long its followers withhold
// their votes. The margin between them allows one clock to run 25% faster than another.
func leaseDuration(election time.Duration) time.Duration { return election / 2 }
func promiseFor(lease time.Duration) time.Duration       { return lease * 5 / 4 }

func newLeaseGuard(
	now func() time.Duration,
	duration time.Duration,
	revoke func(shard, term uint64),
	wanted func(shard uint64) time.Duration,
) *leaseGuard {
	return &leaseGuard{
		now:        now,
		duration:   duration,
		revoke:     revoke,
		wanted:     wanted,
		longWanted: make(chan struct{}, 1),
		promises:   map[uint64]*promise{},
	}
}

// allowLong allows or forbids longer promises (OWNER21).
func (g *leaseGuard) allowLong(on bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.long = on
}

// promiseOf returns a shard's promise, and creates it if necessary. g.mu is held.
func (g *leaseGuard) promiseOf(shard uint64) *promise {
	p := g.promises[shard]
	if p == nil {
		p = &promise{}
		g.promises[shard] = p
	}
	return p
}

// noteRestart starts a promise for a replica that existed before this process started (OWNER13). long says that the previous
// process may have made longer promises (OWNER21).
func (g *leaseGuard) noteRestart(shard uint64, long bool) {
	duration := g.duration
	if long {
		duration = max(duration, promiseFor(maxLease))
		wait.Signal(g.longWanted) // so that longPromisesLoop eventually removes longPromisesFile
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.promiseOf(shard).until = g.now() + duration
}

// allowAck reports whether an acknowledgment of a leader may be sent. If that leader is the latest one, it renews the promise.
func (g *leaseGuard) allowAck(m *pb.Message) bool {
	var lease time.Duration // the lease to offer to the leader; 0 for the configured duration
	if confirmsRead(m) {
		lease = g.wanted(m.ShardID)
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.promiseOf(m.ShardID)
	if p.votedTerm > m.Term { // OWNER12
		return false
	}
	if m.Term < p.ackedTerm { // a newer leader exists; the message may pass, but must not renew the promise or lower ackedTerm
		return true
	}

	duration := g.duration
	// A lease above the configured one needs a longer promise. That is allowed only after longPromisesLoop has recorded it on
	// disk and set g.long (OWNER21). Until then, the leader gets no offer.
	if promiseFor(lease) > duration {
		wait.Signal(g.longWanted)
		if g.long {
			duration = promiseFor(lease)
			m.LogTerm = uint64(lease.Milliseconds()) // this otherwise unused field tells the leader the lease (OWNER20)
		}
	}
	p.until = max(p.until, g.now()+duration)
	p.ackedTerm = m.Term
	return true
}

// confirmsRead reports whether a message counts toward a ReadIndex. Hint then holds the ID of that ReadIndex.
func confirmsRead(m *pb.Message) bool { return m.Type == pb.HeartbeatResp && m.Hint != 0 }

// isFromTransferTarget reports whether a vote request has Raft's mark for the target of a leadership transfer.
func isFromTransferTarget(m *pb.Message) bool { return m.Hint == m.From }

// remaining returns the time until a replica's promise expires.
func (g *leaseGuard) remaining(shard uint64) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return max(0, g.promiseOf(shard).until-g.now())
}

// allowVote reports whether a vote may be sent. If so, it revokes the replica's own leases of earlier terms.
func (g *leaseGuard) allowVote(shard, term uint64) bool {
	if !g.recordVote(shard, term) {
		return false
	}
	if term > 0 {
		g.revoke(shard, term-1)
	}
	return true
}

// recordVote records a vote, unless it would break the replica's promise (OWNER11), and reports whether it did.
func (g *leaseGuard) recordVote(shard, term uint64) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.promiseOf(shard)
	// The promise does not apply in the term of a leadership transfer (OWNER15), or up to the term of the acknowledged leader.
	promiseApplies := term > p.transferTerm && term > p.ackedTerm
	if promiseApplies && g.now() < p.until {
		return false
	}
	p.votedTerm = max(p.votedTerm, term)
	return true
}

// noteTransfer records that the candidate of the given term is the target of a leadership transfer (OWNER15). The transport calls
// it when that candidate's vote request arrives.
func (g *leaseGuard) noteTransfer(shard, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	p := g.promiseOf(shard)
	p.transferTerm = max(p.transferTerm, term)
}

// filterMessages calls allow once for each message, and returns those that it accepts. The slice belongs to Dragonboat, so it is
// copied if a message has to be dropped.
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

// allow reports whether a message may be sent.
func (g *leaseGuard) allow(m *pb.Message) bool {
	switch m.Type {
	case pb.HeartbeatResp, pb.ReplicateResp:
		return g.allowAck(m)
	case pb.RequestVote: // an implicit vote for the sender
		if isFromTransferTarget(m) { // the old leader has already given up its lease (OWNER15)
			return true
		}
		// allowVote alone would exempt some terms from the promise. A replica's own requests wait for it in every term (OWNER11).
		return g.remaining(m.ShardID) == 0 && g.allowVote(m.ShardID, m.Term)
	case pb.RequestVoteResp:
		return m.Reject || g.allowVote(m.ShardID, m.Term)
	case pb.TimeoutNow: // OWNER14
		g.revoke(m.ShardID, m.Term)
	case pb.Propose: // only a membership change may be forwarded to the leader (OWNER16)
		return !slices.ContainsFunc(m.Entries, func(e pb.Entry) bool { return e.Type != pb.ConfigChangeEntry })
	}
	return true
}
