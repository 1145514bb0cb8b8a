package owner

import (
	"math/rand/v2"
	"testing"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"
)

const testPromise = 100 * time.Millisecond

func newTestGuard(now *time.Duration) (b *leaseGuard, revoked *uint64) {
	revoked = new(uint64)
	return newLeaseGuard(func() time.Duration { return *now }, testPromise, func(_, term uint64) { *revoked = max(*revoked, term) }, func(uint64) time.Duration { return 0 }), revoked
}

func TestLeaseGuardFiltersMessages(t *testing.T) {
	const shard = 7
	message := func(kind pb.MessageType, term uint64) pb.Message {
		return pb.Message{Type: kind, ShardID: shard, Term: term}
	}
	var now time.Duration = time.Hour
	b, revoked := newTestGuard(&now)
	check := func(want bool, m pb.Message) {
		t.Helper()
		if got := b.allow(&m); got != want {
			t.Errorf("%v in term %d may leave: %v", m.Type, m.Term, got)
		}
	}
	check(true, message(pb.RequestVoteResp, 2)) // no promise yet
	if *revoked != 1 {
		t.Errorf("granting a vote in term 2 barred leases up to term %d", *revoked)
	}
	check(true, message(pb.HeartbeatResp, 2))
	now += testPromise - 1
	check(false, message(pb.RequestVoteResp, 3))                             // OWNER11
	check(true, pb.Message{Type: pb.RequestVoteResp, Term: 3, Reject: true}) // a rejection is not a vote
	check(true, message(pb.RequestVoteResp, 2))                              // a vote in the acknowledged leader's own term
	check(true, message(pb.ReplicateResp, 2))                                // renews the promise
	now += testPromise - 1
	check(false, message(pb.RequestVoteResp, 3))
	now++
	check(true, message(pb.RequestVoteResp, 3))
	check(false, message(pb.HeartbeatResp, 2)) // OWNER12
	check(true, message(pb.HeartbeatResp, 3))
	b.noteTransfer(shard, 4)
	check(true, message(pb.RequestVoteResp, 4)) // OWNER15
	check(true, message(pb.TimeoutNow, 4))
	if *revoked != 4 {
		t.Errorf("a leader that hands over barred leases up to term %d, and leads in 4", *revoked)
	}
	b.noteRestart(shard+1, false)
	if m := (pb.Message{Type: pb.RequestVoteResp, ShardID: shard + 1, Term: 9}); b.allow(&m) { // OWNER13
		t.Error("a vote left a replica that has just been started again")
	}
	all := []pb.Message{message(pb.HeartbeatResp, 4), message(pb.RequestVoteResp, 5), message(pb.Replicate, 4)}
	if got := filterMessages(all, b.allow); len(got) != 2 || got[0].Type != pb.HeartbeatResp || got[1].Type != pb.Replicate || all[1].Type != pb.RequestVoteResp {
		t.Errorf("of %v passed %v", all, got)
	}
}

// voter models the parts of a Raft replica that leases depend on. Unlike a real replica, it grants a vote even if it has just
// heard from a leader, so safety depends on the leaseGuard alone.
type voter struct {
	guard       *leaseGuard
	revoked     *uint64
	term        uint64
	voted       uint64 // the highest term in which it voted
	heard       time.Duration
	leads       uint64          // the term in which it leads, or 0
	lease       time.Duration   // when its lease expires
	leased      uint64          // the term of that lease; the voter may not know yet that it was deposed
	begins      []time.Duration // the start time of each confirmation round
	acks        []map[int]bool
	grants      map[int]bool // the votes that it has received as a candidate in its term
	candidate   bool         // it is campaigning
	delayedAcks []func()     // acknowledgments that may still be waiting to be sent
	transferee  bool         // it is the target of a leadership transfer
}

// When a leader is elected, no replica holds a lease of an earlier term, however late messages arrive. The model randomly
// interleaves confirmation rounds, elections, restarts, leadership transfers and clock steps. In the second half of the seeds,
// followers offer leases of any length, also beyond their election timeouts.
func TestNoLeaseOutlivesAnElection(t *testing.T) {
	var held, elections int
	for seed := range uint64(40_000) {
		g := &electionModel{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), now: time.Hour, held: &held, elections: &elections}
		for range 3 {
			v := &voter{}
			g.guard(v, seed >= 20_000 && g.random.IntN(4) > 0)
			g.voters = append(g.voters, v)
		}
		for range 60 {
			g.step()
		}
		if t.Failed() {
			return
		}
	}
	if held < 5_000 || elections < 5_000 {
		t.Errorf("%d leases, %d elections: hardly anything was tried", held, elections)
	}
}

const (
	testShard   = 1
	testLease   = testPromise * 4 / 5
	testTimeout = testPromise * 3 / 2
)

type electionModel struct {
	t               *testing.T
	seed            uint64
	random          *rand.Rand
	now             time.Duration
	voters          []*voter
	held, elections *int
}

func (g *electionModel) guard(v *voter, long bool) {
	v.guard, v.revoked = newTestGuard(&g.now)
	if v.guard.allowLong(long); long {
		v.guard.wanted = func(uint64) time.Duration { return time.Duration(g.random.IntN(6)) * testLease }
	}
}

func (g *electionModel) step() {
	a, b := g.random.IntN(3), g.random.IntN(3)
	v, o := g.voters[a], g.voters[b]
	switch g.random.IntN(16) {
	case 0, 1:
		g.now += time.Duration(1+g.random.IntN(70)) * time.Millisecond
	case 2, 3: // Raft's election timeout
		if v.leads == 0 && g.now-v.heard >= testTimeout {
			g.campaign(a, false)
		}
	case 4:
		if v.leads != 0 && a != b && o.term <= v.leads {
			v.guard.allow(&pb.Message{Type: pb.TimeoutNow, ShardID: testShard, Term: v.leads})
			o.see(v.leads)
			g.campaign(b, true)
		}
	case 5:
		long := v.guard.long
		*v = voter{term: v.term, voted: v.voted, heard: g.now}
		g.guard(v, long)
		v.guard.noteRestart(testShard, long)
	case 6:
		if n := len(v.delayedAcks); n > 0 {
			v.delayedAcks[g.random.IntN(n)]()
		}
	case 7:
		if v.leads != 0 {
			v.begins, v.acks = append(v.begins, g.now), append(v.acks, map[int]bool{})
		}
	case 8, 9, 10, 11:
		for a, v := range g.voters { // the first candidate, if there is one
			if v.candidate && a != b {
				g.vote(a, b)
				break
			}
		}
	default:
		for a, v := range g.voters {
			if v.leads != 0 && len(v.begins) > 0 && a != b {
				g.acknowledge(v, o, b)
				break
			}
		}
	}
}

// see makes the voter a follower if term is higher than its own.
func (v *voter) see(term uint64) {
	if term > v.term {
		v.term, v.leads, v.candidate = term, 0, false
	}
}

func (g *electionModel) campaign(c int, transferee bool) {
	v := g.voters[c]
	v.term++
	v.voted, v.leads, v.candidate, v.transferee, v.grants = v.term, 0, true, transferee, map[int]bool{c: true}
}

func (g *electionModel) vote(c, i int) {
	v, o := g.voters[c], g.voters[i]
	if o.term > v.term || o.voted >= v.term {
		return
	}
	if v.transferee {
		o.guard.noteTransfer(testShard, v.term)
	} else if !v.guard.allow(&pb.Message{Type: pb.RequestVote, ShardID: testShard, Term: v.term, From: 1}) {
		return
	}
	o.see(v.term)
	o.voted = v.term
	if o.guard.allow(&pb.Message{Type: pb.RequestVoteResp, ShardID: testShard, Term: v.term}) {
		v.grants[i] = true
	}
	if 2*len(v.grants) <= len(g.voters) {
		return
	}
	v.candidate, v.leads, v.lease, v.begins, v.acks = false, v.term, 0, nil, nil
	*g.elections++
	for n, o := range g.voters {
		if o.lease > g.now && o.leased < v.term && o.leased > *o.revoked {
			g.t.Errorf("seed %d: node %d is elected in term %d, and node %d has a lease of term %d for another %v", g.seed, c, v.term, n, o.leased, o.lease-g.now)
		}
	}
}

func (g *electionModel) acknowledge(v, o *voter, i int) {
	if o.term > v.leads {
		return
	}
	o.see(v.leads)
	o.heard = g.now
	round, leads := g.random.IntN(len(v.begins)), v.leads
	o.delayedAcks = append(o.delayedAcks, func() { g.sendAck(v, o, i, leads, round) })
	if g.random.IntN(2) == 0 { // otherwise it stays queued on its connection, and other messages overtake it
		o.delayedAcks[len(o.delayedAcks)-1]()
	}
}

// sendAck passes an acknowledgment through the sender's guard, and delivers it at once.
func (g *electionModel) sendAck(v, o *voter, i int, leads uint64, round int) {
	if v.leads != leads {
		return
	}
	m := &pb.Message{Type: pb.HeartbeatResp, ShardID: testShard, Term: v.leads, Hint: 1}
	if o.guard.allow(m) {
		v.acks[round][i] = true
	}
	if 2*(len(v.acks[round])+1) > len(g.voters) {
		v.lease, v.leased = max(v.lease, v.begins[round]+max(testLease, time.Duration(m.LogTerm)*time.Millisecond)), v.leads
		*g.held++
		for n, o := range g.voters {
			if o.leads > v.leased && v.lease > g.now && v.leased > *v.revoked {
				g.t.Errorf("seed %d: node %d leads in term %d, and then comes a lease of term %d for another %v", g.seed, n, o.leads, v.leased, v.lease-g.now)
			}
		}
	}
}
