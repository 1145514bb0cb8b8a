package owner

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// OWNER18: Raft has made a follower of the leader, but its report of that is late. The follower forwards a ReadIndex to
// the new leader, and it completes. That must not count as proof of leadership.
func TestDeposedLeaderGetsNoLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, elected, release := newTestNetwork(t), make(chan message.NodeID, 1), make(chan struct{})
		defer close(release)
		// Blocking OnLeader also blocks Dragonboat's new connections. With latency, a candidate has opened both before it wins.
		net.latency = time.Microsecond
		var taken atomic.Bool
		var owners []testOwner
		for id := range message.NodeID(3) {
			cfg := net.config(id, memdir.New(t))
			cfg.OnLeader = func(_ message.CompanyID, _ uint64, leader message.NodeID) {
				if leader == id && taken.CompareAndSwap(false, true) {
					elected <- id
					<-release // the first leader gets no further reports
				}
			}
			owners = append(owners, startOwner(t, cfg, founderAssignment(3)))
		}
		first := int(<-elected)
		old, others := owners[first], slices.Delete(slices.Clone(owners), first, first+1)
		old.host.lease = time.Hour // a wrongly granted lease must not expire before the test sees it
		read := func() message.Code {
			m, done := message.New(message.READ), make(chan message.Code, 1)
			m.Size = 1
			old.Read(m, func(a *message.Message) { done <- a.Status })
			return <-done
		}

		net.isolated[first].Store(true)
		commitAtLeader(t, others, 1, 0)
		net.isolated[first].Store(false)
		waitUntil(t, "the old leader follows", func() bool { return old.has(1) })
		if code := read(); code == message.Done || old.HoldsLease() {
			t.Errorf("the deposed leader answered a read with %q; it holds a lease: %v", code, old.HoldsLease())
		}

		net.isolated[first].Store(true)
		commitAtLeader(t, others, 2, 0)
		if read() == message.Done {
			t.Error("the deposed leader served a read without the acknowledged write")
		}
	})
}

// Any message that only a leader sends ends an older leadership here. Elections alone do not: they may fail.
func TestOnlyANewerLeaderDeposes(t *testing.T) {
	for _, c := range []struct {
		kind    pb.MessageType
		term    uint64
		deposed bool
	}{
		{pb.ReadIndexResp, 6, true},
		{pb.Heartbeat, 6, true},
		{pb.Replicate, 6, true},
		{pb.Heartbeat, 4, false},
		{pb.RequestPreVote, 6, false},
		{pb.HeartbeatResp, 5, false},
	} {
		h := emptyHost(Config{})
		r := newReplica(h, Assignment{Company: 1, Generation: 2, Replica: 1}, &machine{})
		h.replicas[1].Store(r)
		r.lead.Store(&leadership{term: globalTerm(2, 5), known: true, mine: true, over: make(chan struct{})})
		h.detectNewLeaders([]pb.Message{{Type: c.kind, ShardID: r.shard(), From: 2, To: 1, Term: c.term}})
		if r.Leads() == c.deposed {
			t.Errorf("after %v of term %d, the leader of term 5 still leads: %v", c.kind, c.term, r.Leads())
		}
	}
}
