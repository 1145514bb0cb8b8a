package owner

import "time"

// A Raft log grows until a snapshot of the state replaces it. Snapshots are expensive, so this file decides when one is worth
// taking. It compares the size of the state with the cost of the log, which is the log's size plus a charge for each entry.
// docs/design/durability.md derives the bound on disk use from these rules. There are three reasons for a snapshot:
//
//	reason        meaning                                             the snapshot normally waits for
//	excessive     the log or the files are too large for the state    snapshotGap after the last snapshot or bulk deletion
//	grown         a large state has grown by half, in a bulk load     the end of the load
//	slow replay   a small state loads faster than its log replays     the replica to become idle
//
// A leader may also postpone a snapshot while a follower still needs the log that it would replace (neededByFollowers).

const (
	entryLookupCost = 4 << 10  // the charge for each entry: looking one up takes as long as sending this many bytes
	logMultiple     = 2        // a log's cost may reach this multiple of the state's size; bounds write amplification
	minLog          = 4 << 20  // a log of at most this cost is never too long
	busyLog         = 64 << 20 // a log above this cost need not wait until snapshotGap has passed
	smallState      = 64 << 20 // below this size, a snapshot is too brief to disturb clients
	calmShare       = 16       // a bulk load has ended when the log grows by less than 1/calmShare during snapshotGap

	// snapshotGap is the usual minimum time between snapshots. It spreads their fixed cost, about twenty syncs, over many
	// writes. A replica that has applied nothing for this long is idle.
	snapshotGap = 10 * time.Second
)

// The limits of a log that a leader keeps for followers that are catching up.
const (
	// The log may have catchUpLog bytes, or catchUpMultiple times the size of the state if that is more.
	catchUpLog      = 256 << 20
	catchUpMultiple = 4
	// It may have catchUpEntries more entries than usual. This bounds the log's index in memory, and the time to replay it.
	catchUpEntries = 1 << 20
	// A follower loses this protection if it makes no progress for catchUpPatience, plus the time to load a snapshot. That is
	// longer than the timeout for sending a chunk of a snapshot.
	catchUpPatience = 30 * time.Second
	// After a snapshot was postponed for followers, the next request waits for catchUpRecheck.
	catchUpRecheck = 100 * time.Millisecond
)

// retention decides when a replica takes a snapshot. The parameter estimate of its methods is the estimated size of the state,
// as Machine.Bytes currently returns it.
type retention struct {
	bytes, entries uint64    // applied since the last snapshot began
	applied        time.Time // when the last of them was applied
	began          time.Time // when the last snapshot began or, before the first, when the replica started

	// add maintains these three fields, which detect the end of a bulk load. It divides time into periods of at least snapshotGap.
	period   time.Time // when the current period began
	inPeriod uint64    // bytes applied in it
	calm     bool      // both the previous period and, so far, the current one have added little to the log

	// observe maintains these two, which detect a bulk deletion.
	peak   uint64    // the largest estimate since the time in shrank
	shrank time.Time // when the state last fell more than minLog below its peak

	// begin and complete maintain these four, which describe the last snapshot.
	previous  uint64 // the bytes of log from before it that are still on disk, in a file that it could not delete
	estimated uint64 // the estimate when it began
	stored    uint64 // its actual size
	uncounted uint64 // by how much stored exceeded estimated; size adds that to later estimates

	before *retention // the statistics from before the last snapshot began, for abandon

	// Tests set these, to get snapshots that are not worth their cost.
	maxEntries uint64 // a snapshot is due after this many entries, unless it is 0
	whenIdle   bool   // a snapshot is due whenever the replica is idle
}

// cost estimates the work of reading the log since the last snapshot, in bytes. Dragonboat opens and reads the log file once for
// each record, so a log of small entries costs far more than its size: 64 MiB of them take about a minute to replay.
func (r *retention) cost() uint64 { return r.bytes + entryLookupCost*r.entries }

// add records an applied entry.
func (r *retention) add(size uint64, now time.Time) {
	if now.Sub(r.period) >= snapshotGap {
		r.calm = r.inPeriod < r.bytes/calmShare
		r.period = now
		r.inPeriod = 0
	}

	r.bytes += size
	r.entries++
	r.applied = now
	r.inPeriod += size
	r.calm = r.calm && r.inPeriod < r.bytes/calmShare // a burst of writes ends the calm at once
}

// observe records the size of the state after an entry.
func (r *retention) observe(estimate uint64) {
	r.peak = max(r.peak, estimate)
	if r.peak-estimate > minLog {
		r.peak = estimate
		r.shrank = r.applied
	}
}

// size returns the expected size of a snapshot taken now.
func (r *retention) size(estimate uint64) uint64 { return estimate + r.uncounted }

// excessive reports whether a snapshot is worth its cost. Either the log has outgrown the state, or the files are left over from a
// burst of writes or from a state that has shrunk.
func (r *retention) excessive(estimate uint64) bool {
	size := r.size(estimate)
	limit := max(minLog, logMultiple*size)
	outgrown := r.cost() > limit
	onDisk := r.bytes + r.previous + r.stored
	leftOver := onDisk > 2*limit+size              // more than a snapshot of the present state, and two logs at their limit
	return r.entries > 0 && (outgrown || leftOver) // without a new entry, Raft would refuse the snapshot
}

// grown reports whether a large state has grown by half since the last snapshot. A bulk load never makes the log excessive, but a
// restart would have to replay all of it. The sizes of these snapshots form a geometric series, so their sum is linear.
func (r *retention) grown(estimate uint64) bool {
	size := r.size(estimate)
	grewByHalf := estimate > r.estimated+r.estimated/2
	return size >= smallState && grewByHalf && r.cost() > size/4 // the last term: replaying the log would take a noticeable time
}

// dueWhenIdle reports whether a replica that applies nothing more should take a snapshot. Replaying many small changes takes longer
// than loading their result, so a small state is saved early.
func (r *retention) dueWhenIdle(estimate uint64) bool {
	size := r.size(estimate)
	replayIsSlower := size < smallState && r.cost() > max(minLog, size/2)
	forced := r.whenIdle && r.entries > 0
	return r.excessive(estimate) || r.grown(estimate) || replayIsSlower || forced
}

// due reports whether the last entry should cause a snapshot. gap is snapshotGap, unless a test overrides it.
//
// A snapshot for an excessive log waits until gap has passed since the last snapshot, unless the log is very large. It also waits
// until the state has stopped shrinking, because it would save data that is about to go. A snapshot for growth waits for the end
// of the bulk load, which it would slow down.
func (r *retention) due(estimate uint64, gap time.Duration) bool {
	if r.maxEntries > 0 && r.entries >= r.maxEntries {
		return true
	}

	if r.excessive(estimate) {
		sinceSnapshot := r.applied.Sub(r.began)
		sinceShrinking := r.applied.Sub(r.shrank)
		if r.cost() > busyLog || min(sinceSnapshot, sinceShrinking) >= gap {
			return true
		}
	}
	return r.calm && r.grown(estimate)
}

// begin records the start of a snapshot.
func (r *retention) begin(estimate uint64, now time.Time) {
	before := *r
	before.before = nil
	r.before = &before

	r.previous = min(r.bytes, tanFileSize) // the log is deleted in whole files, so up to one file stays
	r.estimated = estimate
	r.bytes = 0
	r.entries = 0
	r.began = now
}

// abandon undoes begin for a snapshot that does not count, so that the log stays due for another.
func (r *retention) abandon() {
	r.bytes += r.before.bytes
	r.entries += r.before.entries
	r.previous = r.before.previous
	r.estimated = r.before.estimated
}

// complete records the actual size of the snapshot. Estimates leave out parts of the state, such as the directory's contents.
func (r *retention) complete(size uint64) {
	r.stored = size
	r.uncounted = size - min(size, r.estimated)
}

// neededByFollowers returns how many of the entries up to applied a snapshot must keep for followers that are catching up. Without
// them, a follower would need another snapshot after each one that it has received. If they are most of the log, the snapshot
// would free too little, and is postponed.
func (r *Replica) neededByFollowers(applied uint64) (entries uint64, postpone bool) {
	c := r.machine
	c.mu.RLock()
	size := c.log.size(c.stateBytes)
	log := c.log
	c.mu.RUnlock()

	loadTime := time.Duration(size/slowestSave) * time.Second  // for a follower to load a snapshot
	entries = c.lagging.Lag(applied, catchUpPatience+loadTime) // how far the slowest follower is behind

	// The followers get no protection once the log has exceeded its limits. The usual number of entries, to which catchUpEntries is
	// added, is that at which their cost alone makes the log excessive.
	tooManyBytes := log.bytes > max(catchUpLog, catchUpMultiple*size)
	tooManyEntries := log.entries > catchUpEntries+logMultiple*size/entryLookupCost
	tooLong := tooManyBytes || tooManyEntries
	if entries == 0 || tooLong || !r.Leads() || r.host.diskLow() {
		return 0, false
	}
	return entries, entries > log.entries/2
}

// compactIfDue is called after entries were applied. It requests a snapshot if one is due.
func (c *machine) compactIfDue() {
	c.mu.RLock()
	estimate := c.stateBytes
	log := c.log
	c.mu.RUnlock()

	if log.due(estimate, c.snapshotGap) && !c.lagging.justPostponed() {
		c.requestSnapshot()
	}
	if c.idleTimer != nil && log.dueWhenIdle(estimate) { // each entry restarts the timer, so it fires only when they stop
		c.idleTimer.Reset(c.snapshotGap)
	}
}

// justPostponed reports whether a snapshot was postponed for followers so recently that another request would be pointless.
func (l *lagging) justPostponed() bool {
	at := l.postponed.Load()
	return at != nil && time.Since(*at) < catchUpRecheck
}

// compactIfIdle is called by idleTimer. It requests a snapshot if one is due for an idle replica, which has no next entry to
// trigger it.
func (c *machine) compactIfIdle() {
	c.mu.RLock()
	due := c.log.dueWhenIdle(c.stateBytes) && time.Since(c.log.applied) >= c.snapshotGap
	c.mu.RUnlock()
	if due {
		c.requestSnapshot()
	}
}
