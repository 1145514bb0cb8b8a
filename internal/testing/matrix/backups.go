package matrix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// snapshot is a snapshot that the cluster has acknowledged, and must keep.
type snapshot struct {
	id    string
	saved *workload.Saved // the workloads' record of the snapshot, against which they check its contents
}

// keep records an acknowledged snapshot for the final checks.
func (r *run) keep(id string, saved *workload.Saved) snapshot {
	s := snapshot{id: id, saved: saved}
	r.note("snapshot %.8s is complete", id)
	r.snapshots = append(r.snapshots, s)
	return s
}

// snapshot takes a snapshot, and records it.
func (r *run) snapshot() snapshot {
	var id string
	saved, end := r.load.Snapshot() // announces the snapshot to the workloads; its instant must be before end is called
	r.command("take a snapshot", func(ctx context.Context, c *client.Conn) error {
		s, err := c.Snap(ctx, "")
		id = s.ID
		if err == nil {
			end()
		}
		return err
	})
	return r.keep(id, saved)
}

// withoutSnapshots keeps overlapping operations from taking or restoring snapshots until end is called. A snapshot would be
// unusable meanwhile, for example because the cluster lacks the objects of some workloads.
func (r *run) withoutSnapshots() (end func()) {
	r.incomplete = true // run.meanwhile then chooses no operation of the family backups
	return func() { r.incomplete = false }
}

// rotateSnapshots takes two snapshots, and then removes a random one. The others share chunks with it.
func rotateSnapshots(r *run) {
	r.snapshot()
	r.pass(r.lasts())
	r.snapshot()
	if r.overlapping { // the other operation may be using the snapshot that would be removed
		return
	}
	id := oneOf(r.dice, r.snapshots...).id
	r.snapshots = slices.DeleteFunc(r.snapshots, func(s snapshot) bool { return s.id == id })
	r.command("remove snapshot "+id[:8], func(ctx context.Context, c *client.Conn) error {
		return unlessMissing(c.DropSnapshot(ctx, id))
	})
}

// unlessMissing ignores the error Missing.
func unlessMissing(err error) error {
	if message.CodeOf(err) == message.Missing {
		return nil
	}
	return err
}

// restore takes a snapshot, and restores it a few seconds later, after the workloads have changed both data and schemas. In a
// sequence, it goes on to restore other snapshots, such as those that undo a restore.
func restore(r *run) {
	if r.restoring { // with two restores at once, run.restore could not tell which one has committed
		return
	}
	s := r.snapshot()
	r.pass(2*time.Second + r.lasts())
	// Get a receipt for a change that the restore is about to undo.
	if !r.overlapping {
		r.collectReceipt()
	}
	r.restore(s)

	// In a sequence (Operation.drawn), restore up to three more snapshots, chosen at random.
	for n := r.dice.IntN(4); r.cfg.Operation.drawn && n > 0; n-- {
		r.pass(r.between(0, time.Second))
		r.restore(oneOf(r.dice, r.snapshots...))
	}
}

// restore restores a snapshot, and repeats that until it has succeeded. It announces the restore to the workloads, and ends the
// announcement as soon as the restore is complete.
func (r *run) restore(s snapshot) {
	r.restoring = true
	defer func() { r.restoring = false }()
	late := r.createLatecomers()
	r.completeRestore(s)
	r.expectUndone(late)
}

// completeRestore is restore without its checks.
func (r *run) completeRestore(s snapshot) {
	var result client.Restored
	fence := r.directory().Fence() // changes when a restore commits
	end := r.load.Restore(s.saved)
	defer end()
	do := func(ctx context.Context, c *client.Conn) (err error) {
		result, err = c.Restore(ctx, s.id)
		if err == nil {
			end()
		}
		return err
	}
	err := r.try("restore snapshot "+s.id[:8], do) // one attempt, which a sequence may disrupt
	if err == nil {
		r.keep(result.Undo.ID, r.load.Undo()) // the restore has saved the previous state as a snapshot, which must last too
		return
	}

	r.await("finish the restore", func(ctx context.Context) error {
		d := r.directory()
		committed := d.Fence() != fence
		if committed && !d.Settings.Signed { // the nodes complete it without the client, unless the registers are signed
			r.awaitHealth()
			return nil
		}
		r.load.RestoreAgain() // tells the workloads that the restore may take effect twice
		return do(ctx, r.admin)
	})
}

// killedRestore kills the client of a restore before the commit, which must change nothing. Then it kills the client of another
// restore after the commit, which must still take effect.
func killedRestore(r *run) {
	s := r.snapshot()
	r.operate("kill a restore that holds the companies", func(ctx context.Context) error {
		return r.KillRestore(ctx, s.id, testcluster.RestoreFrozen)
	})
	r.pass(3*time.Second + r.lasts())

	late := r.createLatecomers()
	endRestore := r.load.Restore(s.saved)
	defer endRestore()
	r.operate("kill a committed restore", func(ctx context.Context) error {
		return r.KillRestore(ctx, s.id, testcluster.RestoreCommitted)
	})
	if r.directory().Settings.Signed { // only with signed registers do the nodes not finish the restore by themselves
		r.load.RestoreAgain()
		r.operate("repeat the restore", func(ctx context.Context) error {
			_, err := r.admin.Restore(ctx, s.id)
			return err
		})
	}
	r.awaitHealth()
	endRestore()
	r.expectUndone(late)
}

// scheduleSnapshots sets a schedule, by which the cluster takes snapshots and removes the old ones. The schedule must not remove
// any other snapshots. It also writes each snapshot to a backup file.
func scheduleSnapshots(r *run) {
	const keep = 2
	schedule := message.Schedule{EveryMS: 1000, Keep: keep, To: r.T.TempDir()}
	r.command("schedule snapshots", func(ctx context.Context, c *client.Conn) error { return c.Schedule(ctx, schedule) })

	// Poll until the schedule has replaced both a snapshot and a file.
	var seen, files []string     // all scheduled snapshots so far, and the backup files that exist now
	written := map[string]bool{} // all backup files so far
	r.await("wait for the schedule", func(context.Context) error {
		r.pass(300 * time.Millisecond)
		files, _ = filepath.Glob(filepath.Join(schedule.To, "dmalloc-*.snap")) // the pattern is valid
		for _, path := range files {
			written[path] = true
		}
		var listed []string
		for _, s := range r.directory().Snapshots {
			if s.Scheduled {
				listed = append(listed, s.ID)
			}
			if s.Scheduled && !slices.Contains(seen, s.ID) {
				seen = append(seen, s.ID)
			}
		}

		// The list must consist of the newest keep snapshots, after at least one has been removed. The same goes for the files.
		if len(seen) <= keep || !slices.Equal(listed, seen[len(seen)-keep:]) {
			return errors.New("it has not replaced its oldest snapshot")
		}
		if len(written) <= keep || len(files) != keep {
			return fmt.Errorf("it has written %d files, and keeps %q", len(written), files)
		}
		return nil
	})

	r.operate("end the schedule", func(ctx context.Context) error { return r.admin.Schedule(ctx, message.Schedule{}) })
	r.loadOldestBackup(schedule.To)
}

// loadOldestBackup loads the oldest backup file of a schedule that has ended. The loaded snapshot must no longer count as
// scheduled, or a later schedule would remove it.
func (r *run) loadOldestBackup(dir string) {
	var file []byte
	r.await("read a backup", func(context.Context) (err error) { // a node may still be pruning
		files, _ := filepath.Glob(filepath.Join(dir, "dmalloc-*.snap"))
		file, err = os.ReadFile(files[0])
		return err
	})
	id := r.loadFile(file)
	stillScheduled := func(s message.Snapshot) bool { return s.ID == id && s.Scheduled }
	if slices.ContainsFunc(r.directory().Snapshots, stillScheduled) {
		r.fail(history.Defect, "snapshot %.8s was loaded from a file, but the schedule may still remove it", id)
	}
}

// backUp saves a full and an incremental backup, loses the whole cluster, and continues in a new one.
func backUp(r *run) {
	r.snapshot()
	base := oneOf(r.dice, r.snapshots...)
	r.pass(r.between(0, time.Second))
	last := r.snapshot()
	r.replaceCluster(last, r.save(base.id, ""), r.save(last.id, base.id))
	r.snapshots = append(r.snapshots, base)
}

// replaceCluster loses the whole cluster, and continues in a new one from a backup of the snapshot s, which is the last of files.
func (r *run) replaceCluster(s snapshot, files ...[]byte) {
	r.checkCluster() // the final checks, because this cluster is about to be replaced
	endRestore := r.load.Restore(s.saved)
	defer endRestore()
	r.fault("all nodes are lost")
	r.Kill(r.running()...)
	r.moveToNewCluster(files...)
	r.snapshots = append(r.snapshots, s)
}

// save returns a snapshot as a file, which is incremental unless since is empty.
func (r *run) save(id, since string) []byte {
	var file bytes.Buffer
	r.command("save snapshot "+id[:8], func(ctx context.Context, c *client.Conn) error {
		file.Reset()
		_, err := c.SaveSnapshot(ctx, &file, id, since, nil)
		return err
	})
	return file.Bytes()
}

// moveToNewCluster replaces the stopped cluster, loads snapshot files, restores the last, and has the workloads continue.
func (r *run) moveToNewCluster(files ...[]byte) {
	if r.cfg.Operation.drawn && !r.Settings.Signed { // the workloads rely on the settings, but not on the size
		r.world.nodes = oneOf(r.dice, r.world.nodes, 3)
	}
	r.world.supports = r.Supports // the new nodes run the same release as the old ones
	r.use(r.world.start(r.T, r.Network, testcluster.Format(r.supportedFormat())))
	r.note("start a new cluster: %s", message.JSON(r.Settings))

	allowSnapshots := r.withoutSnapshots()
	defer allowSnapshots()
	var id string
	for _, file := range files {
		id = r.loadFile(file)
	}
	r.command("restore it", func(ctx context.Context, c *client.Conn) error {
		_, err := c.Restore(ctx, id)
		return err
	})
	r.publish() // tells the HTTP clients the new addresses
	r.calm()    // ends the background faults
	r.await("move the clients", r.load.Moved)
}

// loadFile loads a snapshot file into the cluster, and returns the snapshot's ID.
func (r *run) loadFile(file []byte) (id string) {
	r.command("load a snapshot file", func(ctx context.Context, c *client.Conn) error {
		s, err := c.LoadSnapshot(ctx, bytes.NewReader(file), nil)
		id = s.ID
		return err
	})
	return id
}

// keptSnapshots lists the snapshots, once every node has reported its copies.
func (r *run) keptSnapshots() (all []client.KeptSnapshot) {
	r.await("list the snapshots", func(ctx context.Context) (err error) {
		all, err = r.admin.KeptSnapshots(ctx)
		if slices.ContainsFunc(all, func(s client.KeptSnapshot) bool { return s.Unanswered > 0 }) {
			return errors.New("some nodes have not answered")
		}
		return err
	})
	return all
}

// snapshotCopies returns the number of copies of each listed snapshot, by its ID. It does not count more copies than are wanted.
func (r *run) snapshotCopies() map[string]int {
	copies := map[string]int{}
	for _, s := range r.keptSnapshots() {
		copies[s.ID] = min(s.Copies, s.Wanted)
	}
	return copies
}

// removedByItsCreator reports whether a snapshot belongs to a workload or to the schedule, and is no longer listed. Both may
// remove their snapshots at any time.
func (r *run) removedByItsCreator(s message.Snapshot) bool {
	temporary := s.Scheduled || strings.HasPrefix(s.Note, workloadPrefix)
	listed := slices.ContainsFunc(r.directory().Snapshots, func(x message.Snapshot) bool { return x.ID == s.ID })
	return temporary && !listed
}

// checkSnapshots checks the snapshots in three ways. It reads every listed one in full, which verifies it, because its ID is a
// hash of its content. It has the workloads check the contents of those that the run has recorded. And it checks the diff of two
// of them.
func (r *run) checkSnapshots() {
	for id := range r.snapshotCopies() {
		r.await("read snapshot "+id[:8], func(ctx context.Context) error {
			_, err := r.admin.SaveSnapshot(ctx, io.Discard, id, "", nil)
			err = errors.Join(err, r.checkSummary(ctx, id)) // compares its row in the listing with its contents
			_, findErr := r.admin.FindSnapshot(ctx, id)
			if message.CodeOf(findErr) == message.Missing { // a workload or the schedule has just removed it
				return nil
			}
			return err
		})
	}

	for _, s := range r.snapshots {
		r.await("check snapshot "+s.id[:8], func(ctx context.Context) error {
			c, err := r.admin.CheckSnapshot(ctx, s.id)
			if err != nil {
				return err
			}
			if c.Repaired() > 0 {
				r.fail(history.Defect, "snapshot %.8s had damaged copies: %+v", s.id, c)
			}
			return r.load.CheckSnapshot(ctx, r.admin.Heap, s.id, s.saved)
		})
	}

	pair := shuffled(r.dice, r.snapshots)
	if len(pair) > 1 {
		r.await("compare two snapshots", func(ctx context.Context) error {
			return r.checkDiff(ctx, pair[0].id, pair[1].id)
		})
	}
}
