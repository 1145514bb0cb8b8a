package owner

import (
	"bytes"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// commitRecorder is a Sender that reports the commit index of each Replicate message.
type commitRecorder struct {
	nullCarrier
	commits chan uint64
}

func (o commitRecorder) SendRaft(_ message.NodeID, _ uint64, parts ...[]byte) error {
	var b pb.MessageBatch
	err := b.Unmarshal(bytes.Join(parts, nil))
	for _, m := range b.Requests {
		if m.Type == pb.Replicate {
			o.commits <- m.Commit
		}
	}
	return err
}

func TestCommitNoticeIsDeferredNotLost(t *testing.T) {
	cfg, net := singleNodeConfig(memdir.New(t)), commitRecorder{commits: make(chan uint64, 4)}
	cfg.Carrier = net
	h, r, _, err := openSingleNode(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	awaitCaughtUp(t, r)
	propose(r, 1, 0) // after this, no worker calls setDeferNotices
	leaves := func(commit uint64, entries ...pb.Entry) bool {
		return len(h.deferNotices(nodeAddr{1, 1}, []pb.Message{{Type: pb.Replicate, ShardID: r.shard(), From: r.Replica, To: 2, Commit: commit, Entries: entries}})) == 1
	}
	if !leaves(1) {
		t.Error("a notice is held although no entry is expected")
	}
	r.setDeferNotices(true)
	if !leaves(2, pb.Entry{}) || leaves(3) {
		t.Error("under a crowd entries are to leave at once, and notices not")
	}
	if got := <-net.commits; got != 3 {
		t.Errorf("the notice that was held tells of %d", got)
	}
}

func TestOnlyQuickHeapChangesFormAStreak(t *testing.T) {
	write, withReceipt := message.New(message.WRITE), message.New(message.WRITE)
	withReceipt.Flags |= message.Receipt
	for name, c := range map[string]struct {
		after time.Duration
		m     *message.Message
		want  bool
	}{
		"another write": {time.Millisecond, write, true},
		"a pause":       {maxNoticeDelay, write, false},
		"a table put":   {time.Millisecond, message.New(message.CHANGE), false},
		"a receipt":     {time.Millisecond, withReceipt, false},
	} {
		var n commitNotices
		now := time.Unix(1, 0)
		for i := range minStreak {
			if n.inStreak(now, []request{{m: write}}) {
				t.Fatalf("a streak after only %d entries", i)
			}
		}
		now = now.Add(c.after)
		if got, next := n.inStreak(now, []request{{m: write}, {m: c.m}}), n.inStreak(now, []request{{m: write}}); got != c.want || next != c.want {
			t.Errorf("%s: in a streak: %v, and for the next entry %v; want %v", name, got, next, c.want)
		}
	}
}

// Raft sends a follower nothing until it learns the result of sending it a snapshot. By Dragonboat's own ticker, that would take
// days.
func TestSnapshotStatusIsDeliveredWithBackoff(t *testing.T) {
	h := emptyHost(Config{})
	r := newReplica(h, Assignment{Company: 1, Replica: 1}, &machine{})
	h.replicas[1].Store(r)
	p, info := h.scheduler, raftio.SnapshotInfo{ShardID: r.shard(), ReplicaID: 2}
	election := time.Duration(p.times.Election) * p.times.Tick
	for i, c := range []struct {
		failed bool
		after  time.Duration
	}{{true, election}, {true, 2 * election}, {true, 4 * election}, {false, election}, {true, election}} {
		p.snapshotSent(info, c.failed)
		if early := p.appendStatuses(nil, p.clock+c.after-1); len(early) > 0 {
			t.Fatalf("%d: told before %v", i, c.after)
		}
		got := p.appendStatuses(nil, p.clock+c.after+p.times.IdleStep()+p.times.Tick)
		if len(got) != 1 || got[0].Type != pb.SnapshotStatus || got[0].From != 2 || got[0].To != 1 || got[0].Reject != c.failed {
			t.Fatalf("%d: %+v", i, got)
		}
	}
}
