package owner

import (
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lni/dragonboat/v4"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// A follower that has missed much of a large state gets a snapshot, but only once, so that it can catch up under heavy writes.
func TestFarBehindFollowerWaitsForASnapshot(t *testing.T) {
	requests := 0
	c := &machine{stateBytes: 3 << 30, enqueueSnapshot: func() { requests++ }}
	r := &Replica{machine: c}
	c.log.bytes, c.log.entries = 3<<30, 3<<10
	c.applied.Store(3 << 10)
	if !r.compactForFollower(3<<10-100) || requests > 0 {
		t.Error("a follower that has missed 100 MiB of 3 GiB does not get the log")
	}
	if r.compactForFollower(10) || requests != 1 {
		t.Errorf("a follower that has missed everything gets the log, or causes %d snapshots", requests)
	}
	c.log.begin(3<<30, time.Now())
	if r.compactForFollower(10) || !r.compactForFollower(3<<10-1) {
		t.Error("the wrong follower waits while the snapshot is saved")
	}
	c.snapshotPending.Store(false)
	c.lagging.sent.Store(true)
	c.log.bytes, c.log.entries = 1<<30, 1<<10
	c.applied.Store(4 << 10)
	if !r.compactForFollower(3<<10) || requests != 1 {
		t.Error("the writes during a transfer cause another transfer")
	}
}

// endlessLoader reads a snapshot so slowly that it never finishes.
type endlessLoader struct {
	*seqMachine
	began atomic.Bool
}

func (l *endlessLoader) Load(r io.Reader) (func(), error) {
	for l.began.Store(true); ; time.Sleep(time.Millisecond) {
		if _, err := r.Read(nil); err != nil {
			return nil, err
		}
	}
}

// A replica that is loading its snapshot is busy, does not lead, refuses requests at once, and can be stopped without harm.
func TestStopWhileLoading(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		dir := memdir.New(t)
		h, r := startWithGap(t, dir, time.Hour, &seqMachine{})
		writeAndSettle(t, r, 7, 100)
		r.snapshot(testContext(t), dragonboat.SnapshotOption{})
		writeAndSettle(t, r, 8, 100)
		h.Close()

		cfg := singleNodeConfig(dir)
		cfg.Failed = func(err error) { t.Error(err) }
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		loader := &endlessLoader{seqMachine: &seqMachine{}}
		if r, err = h.Start(singleAssignment(h), loader); err != nil {
			t.Fatal(err)
		}
		waitUntil(t, "the snapshot is being loaded", loader.began.Load)
		time.Sleep(100 * time.Millisecond) // ten election timeouts
		if _, busy := h.Progress(); !busy || r.Leads() || propose(r, 9, 0) != message.NotLeader {
			t.Errorf("busy is %v, and Leads is %v", busy, r.Leads())
		}
		h.Close()

		state := &seqMachine{}
		h, r = startWithGap(t, dir, time.Hour, state)
		defer h.Close()
		r.View(func(Machine) {
			if len(state.seqs) != 2 {
				t.Errorf("the writes after the next start are %v", state.seqs)
			}
		})
	})
}

func TestLogIsKeptForAFollowerWithinBounds(t *testing.T) {
	const applied = 1000
	acknowledge := func(r *Replica, indexes ...uint64) {
		for _, index := range indexes {
			time.Sleep(catchUpPatience * 2 / 3)
			r.machine.lagging.Responded(&pb.Message{From: 2, LogIndex: index}, applied)
		}
	}
	for _, x := range []struct {
		name     string
		then     func(*Replica)
		kept     uint64
		postpone bool
	}{
		{"transfer", func(*Replica) {}, 900, true},
		{"slow progress", func(r *Replica) { acknowledge(r, 101, 102, 103) }, 897, true},
		{"no progress", func(r *Replica) { acknowledge(r, 101, 101, 101) }, 0, false},
		{"nearly done", func(r *Replica) { acknowledge(r, 700) }, 300, false},
		{"done", func(r *Replica) { acknowledge(r, applied) }, 0, false},
		{"too many bytes", func(r *Replica) { r.machine.log.bytes = catchUpLog + 1 }, 0, false},
		{"large state", func(r *Replica) { r.machine.log.bytes, r.machine.log.uncounted = 3<<30, 1<<30 }, 900, true},
		{"too many entries", func(r *Replica) { r.machine.log.entries = catchUpEntries + 1 }, 0, false},
		{"low disk", func(r *Replica) { r.host.cfg.DiskLow = func() bool { return true } }, 0, false},
		{"deposed", func(r *Replica) { r.lead.Store(&leadership{}) }, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &Replica{host: &Host{}, machine: &machine{log: retention{entries: 900}}}
			r.lead.Store(&leadership{mine: true})
			r.machine.lagging.Sending(&pb.Chunk{ReplicaID: 2, Index: 100})
			x.then(r)
			if kept, postpone := r.neededByFollowers(applied); kept != x.kept || postpone != x.postpone {
				t.Errorf("%s: got %d and %t, want %d and %t", x.name, kept, postpone, x.kept, x.postpone)
			}
		})
	}
}
