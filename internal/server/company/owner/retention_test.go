package owner

import (
	"io"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	sm "github.com/lni/dragonboat/v4/statemachine"

	"dmalloc/internal/testing/memdir"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// diskUse returns the space that the files below dir occupy, including preallocated blocks, and the number of log files.
func diskUse(dir string) (bytes int64, logs int) {
	_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return nil // a running node deletes files
		}
		if info, err := d.Info(); err == nil {
			bytes += max(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
		}
		if isLog(path) {
			logs++
		}
		return nil
	})
	return bytes, logs
}

// startWithGap starts a company with one owner, whose snapshotGap is gap.
func startWithGap(t *testing.T, dir string, gap time.Duration, state Machine) (*Host, *Replica) {
	t.Helper()
	cfg := singleNodeConfig(dir)
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	h.snapshotGap = gap
	h.log.costly = nil // on a busy machine, the disk could count as slow and keep its log files longer
	r, err := h.Start(singleAssignment(h), state)
	if err != nil {
		h.Close()
		t.Fatal(err)
	}
	awaitCaughtUp(t, r)
	return h, r
}

// writeAndSettle writes one entry, and waits for the snapshot that it may cause. That makes sizes independent of the disk's speed.
func writeAndSettle(t *testing.T, r *Replica, seq uint64, size int) {
	t.Helper()
	if code := propose(r, seq, size); code != message.Done {
		t.Fatal(code)
	}
	waitUntil(t, "the snapshot is complete", func() bool { return !r.machine.snapshotPending.Load() })
}

// The log of a burst is deleted when the replica becomes idle, and so is the log of a replica that is dropped.
func TestDiskSpaceIsReturned(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	for _, end := range []string{"idle", "dropped"} {
		t.Run(end, func(t *testing.T) {
			dir := t.TempDir()
			h, r := startWithGap(t, dir, time.Hour, &seqMachine{})
			defer func() { h.Close() }()
			const writes = 80 // of 1 MiB: one snapshot, and a part of the next interval
			for seq := range uint64(writes) {
				writeAndSettle(t, r, seq, message.MaxData)
			}
			if bytes, _ := diskUse(dir); bytes < 16<<20 {
				t.Fatalf("the burst left only %d bytes", bytes)
			}
			if end == "idle" {
				r.machine.mu.Lock()
				r.machine.log.applied = time.Now().Add(-time.Hour)
				r.machine.mu.Unlock()
			} else if err := h.Drop(testContext(t), 1, 0, 1); err != nil {
				t.Fatal(err)
			}
			waitUntil(t, "one short log file is left", func() bool {
				if end == "idle" {
					r.machine.idleTimer.Reset(0) // repeatedly, because the last write sets the timer after its reply
				}
				bytes, logs := diskUse(dir)
				return bytes < 3<<20 && logs == 1
			})
			if end == "idle" {
				h.Close()
				state := &seqMachine{}
				h, r = startWithGap(t, dir, time.Hour, state)
				writeAndSettle(t, r, writes, 0)
				r.View(func(Machine) {
					if len(state.seqs) != writes+1 {
						t.Errorf("%d of %d writes are there after a restart", len(state.seqs), writes+1)
					}
				})
			}
		})
	}
}

// An entry that leaves too much log starts the timer, which asks for the snapshot if no other entry does.
func TestIdleReplicaAsksForASnapshot(t *testing.T) {
	t.Run("the log exceeds the state", func(t *testing.T) { idleReplicaAsks(t, 0) })
	t.Run("the log is as large as a small state", func(t *testing.T) { idleReplicaAsks(t, minLog) })
}

func idleReplicaAsks(t *testing.T, stateSize uint64) {
	t.Helper()
	h := &Host{snapshotGap: time.Millisecond, snapshotRequests: make(chan message.CompanyID, 1)}
	c := &machine{closed: make(chan struct{}), id: 1, origin: 1, state: &seqMachine{}}
	h.initSnapshotTrigger(c, 1)
	defer c.Close()
	c.log.began, c.log.bytes, c.log.uncounted = time.Now().Add(time.Hour), minLog, stateSize
	entry, err := (&message.Batch{Origin: 2, Messages: []*message.Message{message.New(message.FREE)}}).Append(nil)
	if err == nil {
		_, err = c.Update([]sm.Entry{{Index: 1, Cmd: entry}})
	}
	if err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "a snapshot is requested", c.snapshotPending.Load)
	if kept := c.entriesToKeep(); kept != 0 {
		t.Errorf("an idle replica keeps %d entries", kept)
	}
}

// For any state and rate, snapshots add at most half to what is written, and the log stays within its documented bound.
func TestRetentionBounds(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for seed := range uint64(200) {
		rnd := rand.New(rand.NewPCG(seed, 0))
		state, size, rate := uint64(1)<<rnd.IntN(31), uint64(1)<<(6+rnd.IntN(15)), uint64(1)<<(10+rnd.IntN(18))
		estimate := state >> (10 * rnd.IntN(2)) // it may be far too low
		var r retention
		now := time.Unix(0, 0)
		r.begin(estimate, now)
		r.complete(state)
		perGap := rate * uint64(snapshotGap/time.Second)
		bound := max(minLog, logMultiple*state, min(perGap, busyLog)) + size
		var cost, snapshots uint64
		for range 100_000 {
			now = now.Add(time.Duration(size * uint64(time.Second) / rate))
			r.add(size, now)
			cost += size + entryLookupCost
			if r.bytes > bound+size {
				t.Fatalf("seed %d: %d bytes of log for a state of %d at %d bytes/s", seed, r.bytes, state, rate)
			}
			if r.due(estimate, snapshotGap) {
				if gap := now.Sub(r.began); gap < snapshotGap && r.cost() < busyLog {
					t.Fatalf("seed %d: a snapshot after %v and a cost of %d", seed, gap, r.cost())
				}
				snapshots++
				r.begin(estimate, now)
				r.complete(state)
			}
		}
		if snapshots*state > cost/logMultiple {
			t.Errorf("seed %d: %d snapshots of %d bytes for a log cost of %d", seed, snapshots, state, cost)
		}
	}
}

// A bulk load never makes the log twice as large as the state, so only the rule for idle replicas spares a restart its replay.
func TestIdleSnapshotFollowsABulkLoad(t *testing.T) {
	const state = smallState / 2
	var r retention
	now := time.Unix(0, 0)
	r.add(state, now)
	if r.due(state, 0) || !r.dueWhenIdle(state) {
		t.Errorf("after the load, due is %v and dueWhenIdle is %v", r.due(state, 0), r.dueWhenIdle(state))
	}
	r.begin(state, now)
	r.complete(state)
	r.add(state/4, now)
	if r.dueWhenIdle(state) {
		t.Error("changing a quarter of the state causes another snapshot")
	}
	r.add(10*state, now)
	if !r.dueWhenIdle(11 * state) {
		t.Error("loading a large state causes no snapshot")
	}
}

// A steady writer keeps a replica from becoming idle, but not from saving what was loaded. Growth at any rate costs linear work.
func TestSnapshotFollowsALoadUnderASteadyWriter(t *testing.T) {
	var r retention
	var state, saved uint64
	now := time.Unix(0, 0)
	write := func(d time.Duration, size, growth uint64) (snapshots int) { // a hundred entries each second
		for range d / (10 * time.Millisecond) {
			now, state = now.Add(10*time.Millisecond), state+growth
			if r.add(size, now); r.due(state, snapshotGap) {
				r.begin(state, now)
				r.complete(state)
				snapshots, saved = snapshots+1, saved+state
			}
		}
		return snapshots
	}
	if n := write(30*time.Second, 1<<20, 1<<20); n != 0 {
		t.Errorf("%d snapshots during the load", n)
	}
	if n := write(3*snapshotGap, 100, 0); n != 1 {
		t.Errorf("%d snapshots after the load", n)
	}
	if n := write(time.Hour, 100, 0); n != 0 {
		t.Errorf("%d snapshots during an hour of small writes", n)
	}
	if n := write(time.Hour, 1<<20, 1<<20); n < 3 || saved > 3*state {
		t.Errorf("%d snapshots saved %d bytes while the state grew to %d", n, saved, state)
	}
}

func TestShrunkenStateReplacesItsSnapshot(t *testing.T) {
	var r retention
	now := time.Unix(0, 0)
	r.begin(1<<30, now)
	r.complete(1 << 30)
	r.add(100, now.Add(snapshotGap))
	if r.due(1<<30, snapshotGap) || !r.due(1<<20, snapshotGap) {
		t.Errorf("due is %v for the same state, and %v for a thousandth of it", r.due(1<<30, snapshotGap), r.due(1<<20, snapshotGap))
	}
}

// loadCounter counts the snapshots that it loads.
type loadCounter struct {
	*seqMachine
	loads atomic.Int64
}

func (l *loadCounter) Load(r io.Reader) (func(), error) {
	l.loads.Add(1)
	return l.seqMachine.Load(r)
}

// A follower that misses a few entries gets them from the log, although the others have rotated theirs meanwhile.
func TestFollowerCatchesUpAcrossARotation(t *testing.T) {
	slow.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		network := newTestNetwork(t)
		var owners []testOwner
		for id := range message.NodeID(3) {
			owners = append(owners, startOwner(t, network.config(id, memdir.New(t)), founderAssignment(3)))
		}
		var leader testOwner
		for seq := range uint64(100) {
			leader = commitAtLeader(t, owners, seq, 100)
		}
		node := (leader.host.cfg.Node + 1) % 3
		late := owners[node]
		waitUntil(t, "the follower is up to date", func() bool { return late.has(99) })
		counter := &loadCounter{seqMachine: late.state}
		late.machine.mu.Lock()
		late.machine.state = counter
		late.machine.mu.Unlock()

		network.isolated[node].Store(true)
		others := []testOwner{owners[(node+1)%3], owners[(node+2)%3]}
		for seq := range uint64(20) {
			commitAtLeader(t, others, 100+seq, 100)
		}
		for _, o := range others {
			o.machine.mu.Lock()
			o.machine.log.applied = time.Now().Add(time.Hour) // not idle, however slow this machine is
			o.machine.mu.Unlock()
			o.host.snapshot(o.Replica)
			log, err := o.host.nh.GetLogReader(o.shard())
			if err != nil {
				t.Fatal(err)
			}
			waitUntil(t, "the log is compacted", func() bool { first, _ := log.GetRange(); return first > 1 })
		}
		network.isolated[node].Store(false)
		commitAtLeader(t, others, 120, 100)
		waitUntil(t, "the follower has caught up", func() bool { return late.has(119) })
		if n := counter.loads.Load(); n != 0 {
			t.Errorf("the follower loaded %d snapshots", n)
		}
	})
}

// nthSync is a disk that stops before one sync, until it is released.
type nthSync struct {
	left             atomic.Int64
	reached, release chan struct{}
}

func (d *nthSync) BeforeWrite(int) error { return nil }

func (d *nthSync) BeforeSync() error {
	if d.left.Add(-1) == 0 {
		close(d.reached)
		<-d.release
	}
	return nil
}

func TestSnapshotWaitsForTheEndOfABulkDeletion(t *testing.T) {
	const step = 2 * minLog
	var r retention
	now, state := time.Unix(0, 0), uint64(100*step)
	r.begin(state, now)
	r.complete(state)
	r.observe(state)
	apply := func(after time.Duration) bool {
		now = now.Add(after)
		r.add(100, now)
		r.observe(state)
		return r.due(state, snapshotGap)
	}
	for state > 0 {
		if state -= step; apply(time.Second) {
			t.Fatalf("a snapshot of %d bytes that are being deleted", state)
		}
	}
	if !apply(snapshotGap) {
		t.Error("the old snapshot is kept after the deletion")
	}
}

// A snapshot that the other owners have not confirmed leaves the log as it is, so the next one must still be due.
func TestAbandonedSnapshotStaysDue(t *testing.T) {
	var r retention
	now := time.Now()
	r.add(minLog, now)
	r.begin(0, now)
	r.add(1, now)
	if r.dueWhenIdle(0) {
		t.Fatal("a snapshot is due while another is running")
	}
	r.abandon()
	if !r.dueWhenIdle(0) || r.bytes != minLog+1 || r.entries != 2 {
		t.Errorf("after an abandoned snapshot, the log counts %d bytes in %d entries", r.bytes, r.entries)
	}
}
