package snapshots

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"dmalloc/message"
)

// minLogInterval is the shortest time between two log lines about a failure that persists.
const minLogInterval = time.Minute

// attempts is the state of a scheduled task that is retried until it succeeds.
type attempts struct {
	running  bool
	err      string        // of the last attempt
	pause    time.Duration // after the last attempt
	retryAt  time.Time
	loggedAt time.Time
}

// ready reports whether a new attempt may start.
func (a *attempts) ready() bool { return !a.running && !time.Now().Before(a.retryAt) }

// reset forgets earlier failures.
func (a *attempts) reset() { *a = attempts{running: a.running} }

// fail records a failed attempt, and allows the next one after pause. It counts every failure for the metrics. It logs the first,
// and then one for each interval of the schedule. The caller holds s.plan.mu.
func (s *Service) fail(a *attempts, action string, err error, pause time.Duration) {
	now := time.Now()
	interval := max(minLogInterval, time.Duration(s.plan.schedule.EveryMS)*time.Millisecond)
	if a.err == "" || now.Sub(a.loggedAt) >= interval {
		s.host.Log().Error(action, "error", err)
		a.loggedAt = now
	}

	a.err = err.Error()
	a.pause = pause
	a.retryAt = now.Add(pause)
	s.plan.failures++
}

// logSnapshots logs the snapshots that d has added since the previous call. leads says that this node is the directory's leader.
// Only that node logs them, so that each has one line in the cluster.
func (s *Service) logSnapshots(d *message.Directory, leads bool) {
	before := s.logged
	s.logged = d
	if before == nil || before == d || !leads {
		return
	}
	for _, x := range d.Snapshots {
		if !slices.Contains(before.Snapshots, x) {
			s.host.Log().Info("snapshot stored",
				"snapshot", x.ID[:8],
				"scheduled", x.Scheduled,
				"allocations", x.Allocations,
				"registers", x.Registers,
				"new_bytes", x.Added)
		}
	}
}

// Backup returns the status of the schedule on this node. It returns nil if there is no schedule.
func (s *Service) Backup() *message.BackupStatus {
	p := &s.plan
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.schedule.EveryMS == 0 {
		return nil
	}

	// The last success is the newest snapshot, or the newest backup file if the schedule names a directory for files (To).
	b := &message.BackupStatus{Error: cmp.Or(p.take.err, p.backup.err)}
	if p.schedule.To == "" {
		b.LastMS = p.newest.TakenMS
	} else if p.file.name != "" {
		b.LastMS = p.file.takenMS
		b.File = filepath.Join(p.schedule.To, p.file.name)
	}
	return b
}

// counters returns the number of failed attempts to take a scheduled snapshot or to write its file.
func (s *Service) counters() []message.Counter {
	s.plan.mu.Lock()
	defer s.plan.mu.Unlock()
	return []message.Counter{{Name: "backup_failures", Value: s.plan.failures}}
}

// gauges returns the schedule's metrics. It omits the time of the last success if there is no schedule, so that an alert on its
// age does not fire.
func (s *Service) gauges() []message.Counter {
	s.plan.mu.Lock()
	schedule := s.plan.schedule
	s.plan.mu.Unlock()

	all := []message.Counter{
		{Name: "backup_failing"},
		{Name: "backup_interval_seconds", Value: uint64(schedule.EveryMS / 1000)},
	}
	b := s.Backup()
	if b == nil {
		return all
	}
	if b.Error != "" {
		all[0].Value = 1 // backup_failing
	}
	return append(all, message.Counter{Name: "backup_last_success_seconds", Value: uint64(max(b.LastMS, 0) / 1000)})
}
