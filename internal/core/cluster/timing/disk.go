package timing

import (
	"slices"
	"time"
)

const (
	// SlowSync is the sync time from which a disk counts as slow.
	SlowSync = 50 * time.Millisecond
	// An overdue sync is assumed to take at least overdueSync. If only its elapsed time counted, the estimate would grow too
	// slowly, and most of an election timeout would pass in the meantime.
	overdueSync = time.Second
	// overdueLinger is how long a sync still counts as overdue after it has ended, so that the messages that it delayed can
	// arrive.
	overdueLinger = 200 * time.Millisecond
)

// Disk estimates a node's sync time. The zero value is a fast disk.
type Disk struct {
	samples      [5]time.Duration // the newest first
	lastWrite    time.Duration    // the duration of the last sync of the log
	running      []time.Duration  // when each sync in progress began, the oldest first
	overdueUntil time.Duration    // until this time, a sync counts as overdue
}

// Begin records the start of a sync that Raft waits for. Begin and End only track the syncs in progress; Add records their
// durations.
func (d *Disk) Begin(now time.Duration) { d.running = append(d.running, now) }

// End records the end of the sync that began at the given time.
func (d *Disk) End(began time.Duration) {
	i := slices.Index(d.running, began)
	d.running = slices.Delete(d.running, i, i+1)
}

// Add records the duration of a sync of the log.
func (d *Disk) Add(took time.Duration) {
	d.lastWrite = took
	d.AddProbe(took) // stores the sample, which lastWrite now does not limit
}

// AddProbe records the duration of a probe: a sync whose only purpose is to test an idle disk. The log's direct writes can be
// much faster than a probe, which goes through the file system's journal. So a probe counts as no slower than the log's last
// sync. It can confirm or refute that the disk is slow, but cannot make it seem slower.
func (d *Disk) AddProbe(took time.Duration) {
	copy(d.samples[1:], d.samples[:])
	d.samples[0] = min(took, d.lastWrite)
}

// Reset discards the recorded durations.
func (d *Disk) Reset() { clear(d.samples[:]) }

// Usual returns the median of the recent syncs.
func (d *Disk) Usual() time.Duration {
	sorted := d.samples
	slices.Sort(sorted[:])
	return sorted[len(sorted)/2]
}

// current returns the time to allow for the syncs in progress: the usual time, or more while one is overdue (TIMING3).
func (d *Disk) current(now time.Duration) time.Duration {
	usual := d.Usual()
	elapsed := time.Duration(0)
	if len(d.running) > 0 {
		elapsed = now - d.running[0]
	}
	if elapsed > max(SlowSync, usual*5/4) { // the oldest sync is overdue
		d.overdueUntil = now + overdueLinger
	}
	if now < d.overdueUntil {
		return max(usual, elapsed, overdueSync)
	}
	return usual
}
