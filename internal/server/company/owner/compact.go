package owner

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner/catchup"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A joining replica receives a snapshot and the entries after it, or the whole log if that still starts at the first entry. The
// log contains every write, even one that was overwritten later, and is sent entry by entry from the goroutine that the whole
// company depends on. A snapshot contains only the state, and is sent in the background. So if the log is much larger than the
// state, the leader takes a snapshot and compacts the log before a replica joins.
//
//	CompactForJoin ─▶ snapshotRequests ─▶ Host.snapshotLoop: save, concurrently with Apply ─▶ compact
//	               ─▶ CompactForJoin is true ─▶ Join
//
// compactForFollower does the same for a follower that returns after a long absence. All other snapshots take the same path from
// requestSnapshot on; retention.go decides when they are due.
//
// In this file, c is a replica's state machine, and c.log has the statistics of its log since the last snapshot began.

const (
	// A snapshot leaves the latest entries in the log, so that a slightly lagging follower needs no snapshot. Their number is at
	// most maxKeptEntries. Their size, called the slack, is at most minSlackBytes or 1/slackDivisor of the state, whichever is
	// more.
	maxKeptEntries = 256
	minSlackBytes  = 4 << 20
	slackDivisor   = 8

	// Saving a snapshot may take snapshotTimeout, plus the time to write its bytes at slowestSave. It needs a limit, because the
	// snapshots of other companies wait for it.
	snapshotTimeout = 10 * time.Minute
	slowestSave     = 10 << 20 // bytes per second

	// For joinSnapshotMaxAge after a snapshot, a join does not wait for another one. Under heavy writes, the log may already be
	// long again whenever a snapshot ends, and the join would never start.
	joinSnapshotMaxAge = 30 * time.Second
)

// recentSizes is a ring buffer with the sizes of the latest entries.
type recentSizes struct {
	sizes [maxKeptEntries]uint64
	next  int
}

func (r *recentSizes) add(size uint64) {
	r.sizes[r.next] = size
	r.next = (r.next + 1) % maxKeptEntries
}

// countWithin returns how many of the latest entries fit in limit bytes.
func (r *recentSizes) countWithin(limit uint64) (n uint64) {
	var sum uint64
	for ; n < maxKeptEntries; n++ {
		position := (r.next + maxKeptEntries - 1 - int(n)) % maxKeptEntries
		sum += r.sizes[position]
		if sum > limit {
			break
		}
	}
	return n
}

// slack returns how many bytes of entries a log may hold after a snapshot and still count as short. c.mu is held.
func (c *machine) slack() uint64 { return max(minSlackBytes, c.stateBytes/slackDivisor) }

// entriesToKeep returns how many entries a snapshot leaves in the log for lagging followers. It keeps at most half of those since
// the previous snapshot, so that the older log file can be deleted. An idle replica with a small state keeps none: its followers
// have had time to catch up, and a snapshot is cheap to send to one that was down.
func (c *machine) entriesToKeep() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	idle := time.Since(c.log.applied) >= c.snapshotGap  // no entry was applied for the usual time between two snapshots
	if idle && c.log.size(c.stateBytes) < tanFileSize { // the expected size of a snapshot is below that of one log file
		return 0
	}
	return min(c.recent.countWithin(c.slack()), (c.log.entries+1)/2)
}

// requestSnapshot asks snapshotLoop for a snapshot, unless one is pending. It does not block. Host.snapshot clears
// snapshotPending when it has finished.
func (c *machine) requestSnapshot() {
	if c.snapshotPending.CompareAndSwap(false, true) {
		c.enqueueSnapshot()
	}
}

// CompactForJoin reports whether a replica that joins now would receive little more than the state. If not, it starts compacting
// the log in the background, and the caller should try again later. If the compaction fails, CompactForJoin returns true after
// that one attempt, because a join also works with a long log.
func (r *Replica) CompactForJoin() bool {
	c := r.machine
	if c.snapshotPending.Load() {
		// The log already looks short, because its statistics are reset when a snapshot begins. But until that snapshot is
		// complete, Raft would send an older one.
		return false
	}

	c.mu.RLock()
	short := c.log.cost() <= c.slack() // the cost is the log's size plus a charge for each entry
	c.mu.RUnlock()
	if short {
		return true
	}
	sinceSnapshot := time.Duration(time.Now().UnixNano() - c.lastSnapshotEnd.Load())
	if sinceSnapshot < joinSnapshotMaxAge {
		return true
	}

	c.requestSnapshot()
	return false
}

// lagging is what a leader knows about followers that are far behind.
type lagging struct {
	catchup.Followers                              // how far each of them has come
	round             atomic.Pointer[catchUpRound] // the index that a joining replica must reach: see CatchUpTarget
	postponed         atomic.Pointer[time.Time]    // when Host.snapshot last gave up a request, because these followers need the log

	// waiting is set by compactForFollower when it requests a snapshot, and reset to 0 when that request ends. Followers whose logs
	// end before this index wait for the snapshot.
	waiting atomic.Uint64
	// sent is set when Dragonboat sends a snapshot to a follower (carrier.go), and cleared when the next snapshot begins.
	sent atomic.Bool
}

// compactForFollower is like CompactForJoin, for a returning follower whose log ends at index last. It reports whether Raft may
// start to bring that follower up to date. While the result is false, the caller must hide the follower's position from Raft,
// which would otherwise send the long log.
//
// If a snapshot has just been sent, the result is true, and the follower continues from the log. Otherwise, under heavy writes,
// each transfer of a snapshot could be followed by another.
func (r *Replica) compactForFollower(last uint64) bool {
	c := r.machine
	if c.snapshotPending.Load() { // only the followers for which it was requested have to wait
		return last >= c.lagging.waiting.Load()
	}

	// Estimate the bytes that the follower lacks. busyLog is the size above which a log is due for a snapshot without delay.
	applied := c.applied.Load()
	c.mu.RLock()
	missedEntries := min(applied-min(applied, last), c.log.entries) // the inner min prevents an underflow
	averageSize := c.log.bytes / max(1, c.log.entries)
	far := missedEntries*averageSize > max(busyLog, c.slack()) // the follower lacks too much of the log
	c.mu.RUnlock()

	if !far || c.lagging.sent.Load() || r.CompactForJoin() {
		return true
	}
	// CompactForJoin has requested a snapshot. Later calls return false for this follower until Host.snapshot resets waiting.
	c.lagging.waiting.Store(last + 1)
	return false
}

// snapshotLoop takes the requested snapshots, one at a time.
func (h *Host) snapshotLoop() {
	for {
		select {
		case <-h.ctx.Done():
			return
		case id := <-h.snapshotRequests:
			if r := h.Replica(id); r != nil {
				h.snapshot(r)
			}
		}
	}
}

// snapshot takes a snapshot of a replica and compacts its log, unless followers that are catching up still need most of it.
func (h *Host) snapshot(r *Replica) {
	c := r.machine
	c.mu.RLock()
	timeout := snapshotTimeout + time.Duration(c.stateBytes/slowestSave)*time.Second
	c.mu.RUnlock()
	ctx, cancel := wait.Within(h.ctx, timeout)
	defer cancel()

	// Choose how many entries to keep: the usual few, or the lag of the slowest follower that is catching up if that is more.
	kept := c.entriesToKeep()
	applied := c.applied.Load()
	lag, postpone := r.neededByFollowers(applied)
	kept = max(kept, lag)
	if postpone || (c.gate != nil && c.gate.InDoubt(r.ID)) {
		c.lagging.postponed.Store(new(time.Now())) // compactIfDue then makes no new request for a moment
	} else {
		// Dragonboat has two ways to say where the log is cut. CompactionOverhead keeps that many entries before the snapshot's
		// index, which may be higher than applied by then. Followers that are catching up need the entries from a fixed index on,
		// so for them the cut is given as CompactionIndex.
		cut := dragonboat.SnapshotOption{CompactionOverhead: kept}
		if lag > 0 && kept < applied {
			cut = dragonboat.SnapshotOption{CompactionIndex: applied - kept}
		}
		c.lagging.sent.Store(false)
		// It is harmless if Raft refuses the snapshot: the log is kept, and its growth triggers another request.
		r.snapshot(ctx, cut)
	}

	// Record the end of the request, whether or not a snapshot was taken.
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept == 0 && c.log.entries == 0 { // the log is empty, so its older file has been deleted
		c.log.previous = 0 // the size of that file
	}
	c.lastSnapshotEnd.Store(time.Now().UnixNano())
	c.lagging.waiting.Store(0)
	c.snapshotPending.Store(false)
	if c.log.dueWhenIdle(c.stateBytes) { // requestSnapshot has ignored all requests while this snapshot was pending
		c.idleTimer.Reset(c.snapshotGap)
	}
}

// snapshot makes Raft take a snapshot, and compact the log as cut says. The zero value keeps no entry that the snapshot covers.
func (r *Replica) snapshot(ctx context.Context, cut dragonboat.SnapshotOption) {
	cut.OverrideCompactionOverhead = true
	_ = r.syncRequest(ctx, func(ctx context.Context) error {
		index, err := r.host.nh.SyncRequestSnapshot(ctx, r.shard(), cut)
		r.machine.noteSnapshot(index)
		return err
	})
}

// initSnapshotTrigger connects a machine to snapshotLoop, and creates its idle timer.
func (h *Host) initSnapshotTrigger(m *machine, id message.CompanyID) {
	m.enqueueSnapshot = func() {
		select {
		case h.snapshotRequests <- id:
		default:
			m.snapshotPending.Store(false) // the request is dropped, so allow another
		}
	}

	// The thresholds are settings with which tests force more snapshots.
	thresholds := &h.cfg.Settings.Thresholds
	m.snapshotGap = h.snapshotGap
	m.log.began = time.Now()
	m.log.maxEntries = uint64(thresholds.RaftSnapshotEntries)
	m.log.whenIdle = thresholds.RaftIdleMS > 0
	m.reloadEntries = thresholds.ReloadEntries

	// The timer starts out stopped. It is started whenever a snapshot would be due if no further entry came.
	m.idleTimer = time.AfterFunc(m.snapshotGap, m.compactIfIdle)
	m.idleTimer.Stop()
}
