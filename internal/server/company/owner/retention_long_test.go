//go:build long

package owner

import (
	"math/rand/v2"
	"path/filepath"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner/tanlog"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// A small state needs little disk space, however much is written to it, and survives the rotations of its log.
func TestDiskUseFollowsTheState(t *testing.T) {
	const size, writes, bound = 64 << 10, 1600, 12 << 20 // 100 MiB are written
	dir := t.TempDir()
	h, r := startWithGap(t, dir, time.Nanosecond, &seqMachine{})
	defer func() { h.Close() }()
	for seq := range uint64(writes) {
		writeAndSettle(t, r, seq, size)
		if seq%8 == 0 { // files are deleted in the background
			waitUntil(t, "the files are within the bound", func() bool {
				bytes, logs := diskUse(dir)
				return bytes <= bound && logs <= 2
			})
		}
	}
	h.Close()
	state := &seqMachine{}
	h, r = startWithGap(t, dir, time.Hour, state)
	r.View(func(Machine) {
		if len(state.seqs) != writes {
			t.Errorf("%d of %d writes are there after a restart", len(state.seqs), writes)
		}
	})
	if replayed := r.machine.changes.Load(); replayed > 2*minLog/size {
		t.Errorf("the restart replayed %d entries", replayed)
	}
}

// A power failure or a kill before any sync of a rotation loses nothing that was acknowledged.
func TestCrashAtEachStepOfARotation(t *testing.T) {
	slow.Sequential(t)
	for n := int64(1); !t.Failed(); n++ {
		w := &crashNode{t: t, rnd: rand.New(rand.NewPCG(uint64(n), 0)), fs: newCrashFS(), acked: map[uint64]bool{}}
		disk := &nthSync{reached: make(chan struct{}), release: make(chan struct{})}
		cfg := singleNodeConfig("/node")
		cfg.Files, cfg.Disk = w.fs, disk
		h, r, _, err := openSingleNode(cfg)
		if err != nil {
			t.Fatal(err)
		}
		awaitCaughtUp(t, r)
		disk.left.Store(n)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for _, kept := range []uint64{1, 1, 0} {
				for range 3 {
					if propose(r, w.next, 100) == message.Done && disk.left.Load() > 0 {
						w.acked[w.next] = true
					}
					w.next++
				}
				r.snapshot(testContext(t), dragonboat.SnapshotOption{CompactionOverhead: kept})
				time.Sleep(5 * time.Millisecond) // the compaction usually precedes the next entry, then
			}
		}()
		select {
		case <-disk.reached:
		case <-done:
			close(disk.release)
			h.Close()
			if n < 30 {
				t.Errorf("three rotations took only %d syncs", n)
			}
			return
		}
		written, synced := w.fs.crash(func() { close(disk.release); <-done; h.Close() })
		for _, files := range []*crashFS{afterPowerLoss(t, w.rnd, written, synced), afterKill(t, written, synced)} {
			dir := t.TempDir()
			if err := files.tree().save(dir); err != nil {
				t.Fatal(err)
			}
			if _, err := tanlog.Check(filepath.Join(dir, "node", "raft")); err != nil {
				t.Fatalf("sync %d: %v", n, err)
			}
			cfg := singleNodeConfig("/node")
			cfg.Files = files
			h, r, state, err := openSingleNode(cfg)
			if err != nil {
				t.Fatalf("sync %d: %v", n, err)
			}
			awaitCaughtUp(t, r)
			w.known = nil
			r.View(func(Machine) { w.check(state.seqs) })
			h.Close()
		}
	}
}
