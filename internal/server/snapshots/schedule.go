package snapshots

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

const (
	scheduledTimeout = 10 * time.Minute
	scheduledRetry   = 10 * time.Second // after a failed snapshot
)

// runSchedule takes a scheduled snapshot if one is due and this node leads the directory. Every node tracks the
// schedule, because it may be the next leader.
func (s *Service) runSchedule() {
	if s.scheduledRunning.Load() || !s.cfg.Admitted() { // the directory may not show the last snapshot yet
		return
	}
	d, uptime := s.host.Directory(), time.Since(s.cfg.Started)
	s.schedule.observe(d.Snapshots, uptime, s.cfg.Now())
	if r := s.host.Replica(0); r == nil || !r.Leads() || d.Schedule == nil || !s.schedule.start(*d.Schedule, uptime) {
		return
	}
	s.scheduledRunning.Store(true)
	started := s.host.Go(func() {
		defer s.scheduledRunning.Store(false)
		ctx, cancel := context.WithTimeout(s.host.Context(), scheduledTimeout)
		defer cancel()
		if err := s.host.Heap().SnapOnTime(ctx, *d.Schedule); err != nil && s.host.Context().Err() == nil {
			s.host.Log().Warn("scheduled snapshot failed", "error", err)
			select {
			case <-time.After(scheduledRetry):
			case <-s.host.Context().Done():
			}
		}
		s.cfg.RefreshDirectory() // so that the next tick sees the new snapshot
	})
	if !started {
		s.scheduledRunning.Store(false)
	}
}

// scheduleTimer decides when a scheduled snapshot is due. Each such snapshot evicts the oldest one, so a wrong wall clock must
// not make them more frequent: the timer measures the interval in uptime, which cannot be set.
//
// The wall clock is read once, for the age of a snapshot from before this process started. If it is wrong then, one
// snapshot is early, or late by at most one interval.
type scheduleTimer struct {
	observed bool
	known    []string      // IDs of the scheduled snapshots at the last observation
	last     time.Duration // uptime at which the newest was taken; negative if that was before the start
	began    time.Duration // uptime at which this node began to take one; 0 if it has not since the last observation
}

// observe updates the timer from the directory's list of snapshots.
func (t *scheduleTimer) observe(all []message.Snapshot, uptime time.Duration, wall time.Time) {
	var ids []string
	var newest message.Snapshot
	for _, s := range all {
		if s.Scheduled {
			ids, newest = append(ids, s.ID), s
		}
	}
	switch {
	case len(ids) == 0 || slices.Contains(t.known, newest.ID):
	case !t.observed:
		t.last = uptime - max(wall.Sub(time.UnixMilli(newest.TakenMS)), 0)
	case t.began != 0: // so that the time it took does not add to the interval
		t.last = t.began
	default:
		t.last = uptime
	}
	t.observed, t.known, t.began = true, ids, 0
}

// start reports whether a snapshot is due, and if so records that this node takes it.
func (t *scheduleTimer) start(s message.Schedule, uptime time.Duration) bool {
	if len(t.known) > 0 && t.last > uptime-time.Duration(s.EveryMS)*time.Millisecond {
		return false
	}
	t.began = uptime
	return true
}
