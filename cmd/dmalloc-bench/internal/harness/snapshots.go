package harness

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"dmalloc/cmd/dmalloc-bench/internal/compare"
	"dmalloc/cmd/dmalloc-bench/internal/delay"
	"dmalloc/cmd/dmalloc-bench/internal/peer"
	"dmalloc/internal/lab/bench/rig"
	"dmalloc/message"
)

// This file has the snapshot rows of `dmalloc-bench compare`. They time a first snapshot, a next one after a small change, and the
// removal of the oldest. snapshotState runs these tasks in the same way on dmalloc (heapSnapshotter) and on a backup tool
// (fileSnapshotter). snapWait is separate: it measures how long a snapshot blocks writes.

const (
	snapPause    = 50 * time.Millisecond // between snapshots under load
	maxSnapshots = 50                    // snapshots per measurement; a cluster keeps at most 256
	snapChange   = 100                   // 1/snapChange of the data changes between two snapshots
)

// snapshotter is a system that takes snapshots of some data. All snapshotters get the same data and the same changes.
type snapshotter interface {
	// renew resets the data to the same random bytes each time (see fill), and discards all snapshots.
	renew(ctx context.Context) error
	// change overwrites the data at an offset.
	change(ctx context.Context, p []byte, at uint64) error
	// snap takes a snapshot.
	snap(ctx context.Context) (took time.Duration, err error)
	// remove removes the oldest snapshot.
	remove(ctx context.Context) (took time.Duration, err error)
}

// snapshotState tracks the changes and snapshots of a snapshotter.
type snapshotState struct {
	snapshotter
	size      uint64 // bytes of data
	changes   uint64 // changes since the last renew
	snapshots int    // snapshots that exist
}

// do runs one task, which is compare.SnapFirst, SnapNext or SnapRemove, after any setup that it needs. The setup is not timed.
func (k *snapshotState) do(ctx context.Context, work string) (took time.Duration, err error) {
	// Start from new data with one snapshot. That is the measurement for SnapFirst, and the setup for the other two.
	if work == compare.SnapFirst || k.snapshots == 0 {
		k.snapshots = 0
		k.changes = 0
		if err := k.renew(ctx); err != nil {
			return 0, fmt.Errorf("reset the benchmark data: %w", err)
		}
		took, err = k.snap(ctx)
		if err != nil {
			return 0, err
		}
		k.snapshots = 1
		if work == compare.SnapFirst {
			return took, nil
		}
	}

	if work == compare.SnapNext {
		return k.next(ctx)
	}

	// SnapRemove needs SnapsKept snapshots first.
	for k.snapshots < compare.SnapsKept {
		if _, err := k.next(ctx); err != nil {
			return 0, err
		}
	}
	k.snapshots--
	return k.remove(ctx)
}

// next changes a part of the data, and times another snapshot.
func (k *snapshotState) next(ctx context.Context) (time.Duration, error) {
	k.changes++
	p := make([]byte, max(1, k.size/snapChange))
	seed := [32]byte{2, byte(k.changes), byte(k.changes >> 8)}
	_, _ = rand.NewChaCha8(seed).Read(p)
	length := uint64(len(p))
	at := k.changes * length * 7 % (k.size - length + 1) // far from the previous change
	if err := k.change(ctx, p, at); err != nil {
		return 0, fmt.Errorf("modify the benchmark data: %w", err)
	}
	took, err := k.snap(ctx)
	if err == nil {
		k.snapshots++
	}
	return took, err
}

// snapshotterFor returns the snapshotter for a task's peer, creating it on first use.
func (c *Comparison) snapshotterFor(t compare.Task) *snapshotState {
	if c.snapshotters[t.Peer] == nil {
		var taker snapshotter = &heapSnapshotter{c: c, size: t.Size}
		if t.Peer != peer.Heap {
			taker = &fileSnapshotter{server: c.servers[t.Peer], file: filepath.Join(c.dir, "held-"+t.Peer), size: t.Size}
		}
		c.snapshotters[t.Peer] = &snapshotState{snapshotter: taker, size: t.Size}
	}
	return c.snapshotters[t.Peer]
}

// heapSnapshotter is a heap with one allocation.
type heapSnapshotter struct {
	c    *Comparison
	size uint64
	at   message.Addr // 0: not allocated
}

func (k *heapSnapshotter) renew(ctx context.Context) error {
	if k.at != 0 { // restart the cluster, because earlier snapshots would affect the time of the first one
		state := k.c.snapshotters[peer.Heap] // Close forgets it
		k.c.Close(peer.Heap)
		if _, err := k.c.Open(ctx, peer.Heap, delay.Conditions{}); err != nil {
			return err
		}
		k.c.snapshotters[peer.Heap] = state
		k.at = 0
	}

	name := filepath.Join(k.c.dir, "held")
	if err := fill(name, k.size); err != nil {
		return err
	}
	defer os.Remove(name)
	var err error
	k.at, _, err = k.c.put(ctx, name, k.size) // uploads the file into a new allocation
	return err
}

func (k *heapSnapshotter) change(ctx context.Context, p []byte, at uint64) error {
	_, err := k.c.heaps[peer.Heap].Heap().WriteAt(ctx, p, k.at+message.Addr(at))
	return err
}

func (k *heapSnapshotter) snap(ctx context.Context) (time.Duration, error) {
	_, took, err := k.c.shell(ctx, "snap")
	return took, err
}

func (k *heapSnapshotter) remove(ctx context.Context) (time.Duration, error) {
	h := k.c.heaps[peer.Heap].Heap()
	all, err := h.Snapshots(ctx)
	if err != nil {
		return 0, err
	}
	if len(all) == 0 {
		return 0, message.Errorf(message.Missing, "no snapshot found to remove")
	}

	begin := time.Now()
	if _, _, err := k.c.shell(ctx, "snap rm "+all[0].ID); err != nil {
		return 0, err
	}
	for { // the snapshot is unlisted now; wait until the nodes have deleted its data
		_, err := h.Past(ctx, all[0].ID) // opens the snapshot
		if message.CodeOf(err) == message.Missing {
			return time.Since(begin), nil
		}
		if err := rig.Pause(ctx, 2*time.Millisecond); err != nil {
			return 0, err
		}
	}
}

// fileSnapshotter is a backup tool that backs up one file.
type fileSnapshotter struct {
	server *peer.Server
	file   string
	size   uint64
}

func (k *fileSnapshotter) renew(ctx context.Context) error {
	if err := fill(k.file, k.size); err != nil {
		return err
	}
	return k.server.Renew(ctx)
}

func (k *fileSnapshotter) change(_ context.Context, p []byte, at uint64) error {
	f, err := os.OpenFile(k.file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(p, int64(at)); err != nil {
		return err
	}
	return f.Sync()
}

func (k *fileSnapshotter) snap(ctx context.Context) (time.Duration, error) {
	begin := time.Now()
	err := k.server.Backup(ctx, k.file)
	return time.Since(begin), err
}

func (k *fileSnapshotter) remove(ctx context.Context) (time.Duration, error) {
	begin := time.Now()
	err := k.server.RemoveOldest(ctx)
	return time.Since(begin), err
}

// snapWait takes snapshots while a client process writes, and returns the median time for which a snapshot blocked writes.
func (c *Comparison) snapWait(ctx context.Context, t compare.Task) (s compare.Sample, err error) {
	h := c.heaps[t.Peer].Heap()
	wrote := make(chan error, 1)
	go func() { // ends with the client, which is waited for below
		r, err := c.client(ctx, c.order(t, "write"))
		s.Errors, s.Error = r.Errors, r.Error
		wrote <- err
	}()

	// Take snapshots in the middle 80% of the client's measurement, and at least one.
	var waits []float64
	var taken []string
	err = rig.Pause(ctx, c.cfg.Warmup+c.cfg.Length/10)
	end := time.Now().Add(c.cfg.Length * 8 / 10)
	for err == nil && len(taken) < maxSnapshots {
		if len(taken) > 0 && !time.Now().Before(end) {
			break
		}
		snap, snapErr := h.Snap(ctx, "")
		if snapErr != nil {
			err = snapErr
			break
		}
		waits = append(waits, float64(snap.WaitedUS))
		taken = append(taken, snap.ID)
		err = rig.Pause(ctx, snapPause)
	}

	err = cmp.Or(err, <-wrote)
	for _, id := range taken {
		err = cmp.Or(err, h.DropSnapshot(ctx, id))
	}
	if err == nil {
		s.Value = compare.Median(waits)
	}
	return s, err
}
