package matrix

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"slices"
	"time"

	"dmalloc/internal/core/observe/health"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// damageDetection is how long a node may take to find a changed snapshot file, or any damage in a small store after its start.
const damageDetection = 10 * time.Second

// damageRunningNode changes or deletes the snapshot files of a running node. It must repair them without being asked to.
func damageRunningNode(r *run) {
	r.snapshot()
	resume := r.load.Pause()
	defer resume()
	for _, how := range r.someOf(testcluster.Scramble, testcluster.Truncate, testcluster.Delete) {
		r.awaitCopies()
		id := r.running()[0]
		r.fault("%s the snapshot files of node %s", how, id)
		r.DamageSnapshotFiles(id, testcluster.ChunkFiles, how)
		r.expectRepair()
	}
}

// damageStoppedNode is damageRunningNode for a node that is down. At its start, a node must also find damage that has left no
// trace in the file's metadata (Rot), and must survive the loss of its index files.
func damageStoppedNode(r *run) {
	r.snapshot()
	resume := r.load.Pause()
	defer resume()
	for _, how := range r.someOf(testcluster.Rot, testcluster.Truncate, testcluster.Delete) {
		r.awaitCopies()
		id := r.running()[0]
		files := testcluster.ChunkFiles
		if r.cfg.Operation.drawn && how != testcluster.Rot {
			files = oneOf(r.dice, testcluster.ChunkFiles, testcluster.IndexFiles, testcluster.AllFiles)
		}

		r.fault("kill node %s, and %s its snapshot files %s", id, how, files)
		r.Kill(id)
		r.DamageSnapshotFiles(id, files, how)
		r.restart(id)
		r.expectRepair()
	}
}

// someOf returns the kinds of damage to try: one of them in a sequence, and all in a fixed cell.
func (r *run) someOf(all ...testcluster.Damage) []testcluster.Damage {
	all = shuffled(r.dice, all)
	if r.cfg.Operation.drawn {
		return all[:1]
	}
	return all
}

// awaitCopies waits until every owner has every snapshot. A healthy cluster may still lack copies of a new one.
func (r *run) awaitCopies() {
	r.calm() // ends the background faults
	r.awaitHealth()
	r.await("wait for all copies of the snapshots", func(context.Context) error {
		for _, n := range r.Nodes {
			if len(n.Status().Missing) > 0 { // the snapshots that the node should have, but lacks
				return errors.New("a node lacks some")
			}
		}
		return nil
	})
}

// expectRepair checks that no copy is damaged, once the nodes have had the time to notice and `status` is healthy.
func (r *run) expectRepair() {
	time.Sleep(damageDetection)
	r.awaitCopies()
	for id := range r.snapshotCopies() {
		r.await("check snapshot "+id[:8], func(ctx context.Context) error {
			c, err := r.admin.CheckSnapshot(ctx, id)
			if err == nil && c.Finding() != "intact" {
				r.fail(history.Defect, "the cluster is healthy, but the check of snapshot %.8s says: %s", id, c.Finding())
			}
			return unlessMissing(err)
		})
	}
}

// loseSnapshotFiles deletes the chunks or the index of all nodes, and leaves the heap intact. A new snapshot must be readable, and
// the cluster must admit which of the old ones are lost.
func loseSnapshotFiles(r *run) {
	r.snapshot()
	r.pass(r.lasts())
	resume := r.load.Pause()
	defer resume()
	r.awaitCopies()
	time.Sleep(election) // so that a company that was restored recently no longer depends on its snapshot

	ids := r.running()
	files := oneOf(r.dice, testcluster.ChunkFiles, testcluster.IndexFiles)
	r.fault("kill all nodes, and delete their snapshot files %s", files)
	r.Kill(ids...)
	for _, id := range ids {
		r.DamageSnapshotFiles(id, files, testcluster.Delete)
	}
	r.restart(ids...)

	allowSnapshots := r.withoutSnapshots() // an overlapping restore could choose a lost one
	defer allowSnapshots()
	s := r.snapshot()
	if err := r.readError(s.id); err != nil {
		r.fail(history.Lost, "snapshot %.8s of the intact heap was acknowledged, but cannot be read: %v", s.id, err)
	}
	r.removeLostSnapshots()
}

// readError returns why a snapshot cannot be saved to a file, or nil if it can. Only the error Missing, which means that the
// snapshot or some of its chunks are gone, counts as that reason. After any other error it tries again.
func (r *run) readError(id string) (missing error) {
	r.calm() // ends the background faults
	r.await("read snapshot "+id[:8], func(ctx context.Context) error {
		if _, err := r.admin.KeptSnapshots(ctx); err != nil {
			return err
		}
		_, missing = r.admin.SaveSnapshot(ctx, io.Discard, id, "", nil)
		return unlessMissing(missing)
	})
	return missing
}

// removeLostSnapshots removes the snapshots that cannot be read, after checking that `status` and `snap ls` say so.
func (r *run) removeLostSnapshots() {
	time.Sleep(damageDetection)
	// Get what the cluster says by itself, before this function reads any snapshot.
	var state health.State
	r.await("ask for the status", func(ctx context.Context) error {
		report, err := r.admin.Status(ctx)
		state = report.State
		return err
	})

	for _, listed := range shuffled(r.dice, r.keptSnapshots()) {
		id := listed.ID
		unreadable := r.readError(id)
		if unreadable == nil || r.removedByItsCreator(listed.Snapshot) {
			continue
		}
		if listed.Copies > 0 || state == health.Healthy {
			r.fail(history.Defect, "snapshot %.8s is listed with %d copies, and the cluster is %s, but it cannot be read: %v",
				id, listed.Copies, state, unreadable)
		}
		r.snapshots = slices.DeleteFunc(r.snapshots, func(s snapshot) bool { return s.id == id })
		r.operate("remove the lost snapshot "+id[:8], func(ctx context.Context) error {
			return unlessMissing(r.admin.DropSnapshot(ctx, id))
		})
	}
}

// restoreDamaged restores snapshots in which one page is silently damaged in all copies. The first restore must succeed, because
// the heap still has that page. Before the second, the page is overwritten. That restore must be refused, and the workloads must
// notice nothing.
func restoreDamaged(r *run) {
	allowSnapshots := r.withoutSnapshots()
	defer allowSnapshots()
	page := make([]byte, message.PageSize)
	var block message.Allocation
	r.await("allocate a page", func(ctx context.Context) (err error) {
		block, err = r.admin.Malloc(ctx, 2*message.PageSize)
		return err
	})
	defer r.free(block.Address)
	fill := func() {
		_, _ = rand.Read(page) // it cannot fail
		r.await("write the page", func(ctx context.Context) error {
			_, err := r.admin.WriteAt(ctx, page, block.Address)
			return err
		})
	}

	// The first restore: the heap still has the page.
	fill()
	s := r.snapshot()
	r.pass(r.lasts())
	r.rotEverywhere(page)
	r.restore(s)

	// The second restore: the page is overwritten after the snapshot, so no intact copy remains.
	fill()
	s = r.snapshot()
	old := slices.Clone(page)
	fill()
	r.compareReplicas() // a replica that still had the old page could repair the snapshot
	r.rotEverywhere(old)
	r.expectRefusal(s)
	r.removeLostSnapshots()
}

// rotEverywhere silently damages a page in the snapshots of all nodes.
func (r *run) rotEverywhere(page []byte) {
	r.awaitCopies()
	r.fault("flip a bit in all copies of a page of the snapshot")
	places := 0
	for _, id := range r.running() {
		places += r.RotChunk(id, page[len(page)/2:][:16]) // 16 random bytes suffice to find the page
	}
	if places == 0 {
		r.fail(history.Idle, "no snapshot file has the page, so nothing was damaged")
	}
}

// expectRefusal tries to restore a snapshot that is lost, and records a finding if the restore commits.
func (r *run) expectRefusal(s snapshot) {
	fence := r.directory().Fence() // changes when a restore commits
	r.operate("restore the damaged snapshot "+s.id[:8], func(ctx context.Context) error {
		_, err := r.admin.Restore(ctx, s.id)
		if r.directory().Fence() != fence {
			r.fail(history.Restoring, "the heap was replaced by snapshot %.8s, of which no node has an intact copy", s.id)
			return nil
		}
		return unlessMissing(err)
	})
}
