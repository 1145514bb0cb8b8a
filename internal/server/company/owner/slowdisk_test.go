package owner

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/faults/faultfs"
	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

func TestStartOnASlowDiskReportsProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk faultfs.Switch
		disk.Set(false, time.Second)
		cfg, began, last := singleNodeConfig(memdir.New(t)), time.Now(), time.Now()
		cfg.Disk, cfg.Progress = &disk, func(text string) {
			if strings.HasPrefix(text, "syncing files") {
				last = time.Now()
			}
		}
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		if disk.Set(false, 0); last.Equal(began) || time.Since(last) > 2*time.Second {
			t.Errorf("the start took %v, and reported no progress in the last %v", time.Since(began), time.Since(last))
		}
	})
}

func TestLogsArePreparedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk faultfs.Switch
		cfg := singleNodeConfig(memdir.New(t))
		cfg.Disk = &disk
		h, err := Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer h.Close()
		prepare := func(companies ...message.CompanyID) time.Duration {
			var all []Assignment
			for _, id := range companies {
				all = append(all, Assignment{Company: id, Replica: 1, Join: true})
			}
			disk.Set(false, time.Second)
			defer disk.Set(false, 0)
			began := time.Now()
			if err := h.Prepare(all...); err != nil || !h.HasLog(companies[0], 0, 1) {
				t.Fatalf("no log: %v", err)
			}
			return time.Since(began)
		}
		if one, four := prepare(1), prepare(2, 3, 4, 5); four > one {
			t.Errorf("one log took %v, but four took %v", one, four)
		}
	})
}

// onSync is a disk that calls a function for each sync.
type onSync func()

func (onSync) BeforeWrite(int) error { return nil }
func (f onSync) BeforeSync() error   { f(); return nil }

// syncsOf returns the number of syncs that each step causes.
func syncsOf(t *testing.T, steps ...func(*Host) error) (counts []int64) {
	var syncs atomic.Int64
	cfg := singleNodeConfig(memdir.New(t))
	cfg.Disk = onSync(func() { syncs.Add(1) })
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	for _, step := range steps {
		before := syncs.Load()
		if err := step(h); err != nil {
			t.Fatal(err)
		}
		counts = append(counts, syncs.Load()-before)
	}
	return counts
}

// All replicas of a node wait while one starts, records a snapshot or is removed.
func TestFewSyncsBlockRaft(t *testing.T) {
	const shard, replica = 1, 1
	write := func(index uint64) func(*Host) error {
		return func(h *Host) error {
			return h.log.SaveRaftState([]pb.Update{{ShardID: 2, ReplicaID: replica, EntriesToSave: []pb.Entry{{Index: index, Term: 1}}}}, firstWorker)
		}
	}
	counts := syncsOf(t,
		func(h *Host) error { return h.log.prepareStart(shard, replica, true, nil) },
		func(h *Host) error {
			_, err := h.Start(Assignment{Company: shard, Replica: replica, Join: true}, &seqMachine{})
			return err
		},
		write(1),
		func(h *Host) error {
			for range 5 {
				h.cfg.Latency.AddSync(time.Second)
			}
			return h.log.SaveSnapshots([]pb.Update{{ShardID: 2, ReplicaID: replica, Snapshot: pb.Snapshot{Index: 1, Term: 1}}})
		},
		func(h *Host) error { return h.log.prepareRemoval(2, replica) },
		func(h *Host) error { return h.log.RemoveNodeData(2, replica) })
	if start, snapshot, removal := counts[1], counts[3], counts[5]; max(start, snapshot, removal) > 4 {
		t.Errorf("%d syncs for a start, %d for a snapshot on a slow disk, and %d for a removal", start, snapshot, removal)
	}
}
