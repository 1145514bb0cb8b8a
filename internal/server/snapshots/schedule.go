package snapshots

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"dmalloc/client/snapshots"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// The directory may have a schedule: take a snapshot every EveryMS, keep the newest Keep of them, and optionally save each as a
// file (a backup) in the file system directory To. The leader of the cluster's directory takes the snapshots, and every node
// writes the backups.
//
// The node's tick calls runSchedule, which starts three tasks when they are due: taking a snapshot, writing a backup, and
// finishing a restore whose client has died. Each task runs in a goroutine, and has a value of type attempts in the plan. That
// records whether it is running and, after a failure, when it may be tried again. Its method ready reports whether it may start
// now.

const (
	scheduledStepTimeout = time.Minute      // for each request of a scheduled snapshot or backup
	scheduledRetry       = 10 * time.Second // after a failed snapshot
	overdueAfter         = 5 * time.Second  // when a node that does not lead checks why a snapshot is missing

	// A verification reads as much as the heap holds, so it is followed by a pause of verifyPauseFactor times its duration.
	verifyPauseFactor = 20
	minVerifyPause    = 30 * time.Second
)

// plan is the state of the schedule on this node.
type plan struct {
	mu       sync.Mutex       // guards what follows
	schedule message.Schedule // zero if there is none
	newest   message.Snapshot // the newest scheduled snapshot; zero if there is none
	timer    scheduleTimer    // decides when a snapshot is due
	dueSince time.Time        // since when one has been due; zero while none is

	take     attempts     // to take a scheduled snapshot
	backup   attempts     // to write a backup
	failures uint64       // the number of failed attempts of both
	written  backupTarget // the last backup that succeeded
	file     backupFile   // the newest file in schedule.To
	restore  attempts     // of finishRestore

	notesChecked bool      // finishRestore has succeeded, so no restore of an old data format is unfinished
	verifyAt     time.Time // verifyBeforeRetention does nothing before this time
}

// follow updates the plan from a directory. A failure is cleared when the schedule changes, or when any node takes a snapshot.
func (p *plan) follow(d *message.Directory) {
	var schedule message.Schedule
	if d.Schedule != nil {
		schedule = *d.Schedule
	}
	if schedule.To != p.schedule.To {
		p.file = backupFile{}
	}
	if schedule != p.schedule {
		p.schedule = schedule
		p.written = backupTarget{}
		p.take.reset()
		p.backup.reset()
	}

	var newest message.Snapshot // the list is ordered from oldest to newest
	for _, x := range d.Snapshots {
		if x.Scheduled {
			newest = x
		}
	}
	if newest != p.newest {
		p.newest = newest
		p.dueSince = time.Time{}
		p.backup.retryAt = time.Time{} // back up the new snapshot at once
		p.take.reset()
	}
}

// runSchedule starts the scheduled work that is due. Every node tracks the schedule, because it may be the next leader of the
// directory.
func (s *Service) runSchedule() {
	if !s.cfg.Admitted() { // the node has just started, so its directory may not show the last snapshot yet
		return
	}

	d := s.host.Directory()
	r := s.host.Replica(0) // the replica of the directory
	leads := r != nil && r.Leads()
	s.logSnapshots(d, leads)

	s.plan.mu.Lock()
	defer s.plan.mu.Unlock()
	s.plan.follow(d)
	if !s.plan.take.running {
		s.startSnapshot(d, leads)
	}
	s.startBackup()

	// A restore writes the snapshot's registers last. If its client dies before that, the directory's leader writes them
	// instead. The directory records such a restore in Restoring. A restore from before firstRestoringFormat has left a note in a
	// register instead, so in a cluster of that age the leader also looks once after it has started. Signed registers are
	// excluded, because a second writer could overwrite newer values.
	mayHaveNote := d.Settings.Version < firstRestoringFormat && !s.plan.notesChecked
	mayBeUnfinished := d.Restoring != nil || mayHaveNote
	if leads && mayBeUnfinished && !d.Settings.Signed && s.plan.restore.ready() {
		s.plan.restore.running = s.host.Go(func() { s.finishRestore(d) })
	}
}

// firstRestoringFormat is the first data format whose directory records an unfinished restore. A cluster that has crashed during
// a restore in an older format is raised before that restore can be finished.
const firstRestoringFormat = 8

// finishRestore writes the registers of an unfinished restore, if there is one. It does not wait to see whether the client has
// died. Writing the registers twice is harmless, whereas a delay would overwrite more of what applications have written since.
func (s *Service) finishRestore(d *message.Directory) {
	ctx := wait.WithStepTimeout(s.host.Context(), scheduledStepTimeout)
	r, err := snapshots.UnfinishedRestore(ctx, s.host.Heap().SnapshotClient, d)
	if r != nil {
		err = snapshots.RestoreRegisters(ctx, s.host.Heap().SnapshotClient, *r)
	}

	s.plan.mu.Lock()
	defer s.plan.mu.Unlock()
	if err != nil {
		s.host.Log().Warn("cannot restore the registers", "error", err)
		s.plan.restore = attempts{retryAt: time.Now().Add(scheduledRetry)}
		return
	}
	s.plan.restore = attempts{}
	s.plan.notesChecked = true
}

// startSnapshot takes a snapshot if one is due and this node leads the directory. Without a majority there is no leader to
// report the failure, so the other nodes check the directory when a snapshot is overdue. The caller holds s.plan.mu.
func (s *Service) startSnapshot(d *message.Directory, leads bool) {
	p := &s.plan
	uptime := time.Since(s.cfg.Started)
	schedule := p.schedule
	p.timer.observe(d.Snapshots, uptime, s.cfg.Now()) // tells the timer about any new scheduled snapshot
	if schedule.EveryMS == 0 || !p.timer.due(schedule, uptime) {
		p.dueSince = time.Time{}
		return
	}
	if p.dueSince.IsZero() {
		p.dueSince = time.Now()
	}

	if !p.take.ready() {
		return
	}
	if leads {
		started := p.timer.start(schedule, uptime) // the next interval counts from now
		if !started {
			return
		}
	} else if time.Since(p.dueSince) < overdueAfter {
		return
	}
	p.take.running = s.host.Go(func() { s.runScheduledSnapshot(schedule, leads) })
}

// runScheduledSnapshot makes one attempt to take a scheduled snapshot, and records the outcome in the plan. A node that does not
// lead only checks that the directory has a majority.
func (s *Service) runScheduledSnapshot(schedule message.Schedule, leads bool) {
	ctx := wait.WithStepTimeout(s.host.Context(), scheduledStepTimeout)
	_, err := s.decided(ctx) // fails soon if the directory has no majority
	if err != nil {
		err = fmt.Errorf("take snapshot: %w", err)
	} else if leads {
		s.verifyBeforeRetention(ctx)
		err = snapshots.TakeScheduled(ctx, s.host.Heap().SnapshotClient, schedule)
	}
	s.cfg.RefreshDirectory() // so that the next tick sees the new snapshot

	p := &s.plan
	p.mu.Lock()
	defer p.mu.Unlock()
	p.take.running = false
	if p.schedule != schedule || s.host.Context().Err() != nil {
		return // the outcome no longer matters
	}
	if err != nil {
		s.fail(&p.take, "scheduled snapshot failed", err, scheduledRetry)
		return
	}
	p.take = attempts{}
	p.dueSince = time.Time{}
}

// verifyBeforeRetention has the nodes verify the newest scheduled snapshot, before the next one is taken. Otherwise the next one
// could share its damaged chunks. Retention keeps only the newest Keep snapshots, so damaged ones would in time displace the
// last intact one.
func (s *Service) verifyBeforeRetention(ctx context.Context) {
	p := &s.plan
	p.mu.Lock()
	newest := p.newest.ID
	due := newest != "" && !time.Now().Before(p.verifyAt)
	p.mu.Unlock()
	if !due {
		return
	}

	begin := time.Now()
	if err := snapshots.VerifyCopies(ctx, s.host.Heap().SnapshotClient, newest); err != nil { // one bad disk must not stop the schedule
		s.host.Log().Warn("verifying the last scheduled snapshot failed", "error", err)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.verifyAt = time.Now().Add(max(minVerifyPause, verifyPauseFactor*time.Since(begin)))
}

var errNoDirectory = message.Errorf(message.Unavailable, "the directory (company 0) has no majority that this node can reach")

// decided reads the directory linearizably, and gives up soon if it has no majority.
func (s *Service) decided(ctx context.Context) (*message.Directory, error) {
	ctx, cancel := wait.Within(ctx, directoryTimeout)
	defer cancel()
	d, err := s.host.Heap().RPC.Decided(ctx)
	if c := message.CodeOf(err); c == message.Unavailable || c == message.Timeout {
		err = errNoDirectory
	}
	return d, err
}

// scheduleTimer decides when a scheduled snapshot is due. Each such snapshot evicts the oldest one, so a wrong wall clock must
// not make them more frequent: the timer measures the interval in uptime, which cannot be set.
//
// The wall clock is read once, for the age of a snapshot from before this process started. If it is wrong then, one
// snapshot is early, or late by at most one interval.
type scheduleTimer struct {
	observed bool          // observe has been called before
	known    []string      // IDs of the scheduled snapshots at the last observation
	last     time.Duration // uptime at which the newest was taken; negative if that was before the start
	// began is the uptime at which this node began to take one. start sets it, and the next observe clears it. No observe comes
	// while the attempt runs, because runSchedule then skips startSnapshot.
	began time.Duration
}

// observe updates the timer from the directory's list of snapshots.
func (t *scheduleTimer) observe(all []message.Snapshot, uptime time.Duration, wall time.Time) {
	var ids []string
	var newest message.Snapshot
	for _, s := range all {
		if s.Scheduled {
			ids = append(ids, s.ID)
			newest = s
		}
	}

	// The first matching case applies.
	switch {
	case len(ids) == 0 || slices.Contains(t.known, newest.ID): // there is no new snapshot
	case !t.observed: // it is from before this process started
		t.last = uptime - max(wall.Sub(time.UnixMilli(newest.TakenMS)), 0)
	case t.began != 0: // this node took it; count from its start, so that its duration does not add to the interval
		t.last = t.began
	default: // another node has just taken it
		t.last = uptime
	}
	t.observed = true
	t.known = ids
	t.began = 0
}

// due reports whether a snapshot is due. The first one is due at once.
func (t *scheduleTimer) due(s message.Schedule, uptime time.Duration) bool {
	interval := time.Duration(s.EveryMS) * time.Millisecond
	return len(t.known) == 0 || t.last <= uptime-interval
}

// start reports whether a snapshot is due, and if so records that this node takes it.
func (t *scheduleTimer) start(s message.Schedule, uptime time.Duration) bool {
	if !t.due(s, uptime) {
		return false
	}
	t.began = uptime
	return true
}
