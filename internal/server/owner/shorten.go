package owner

import (
	"context"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/message"
)

// A replica that joins gets a snapshot and the entries behind it, or all entries where the log still has the first one.
// A log holds each write, also where another one has replaced its bytes, and is sent by the goroutine that all of the
// company waits for, entry by entry; a snapshot holds the state alone, and is sent beside it. So before somebody joins the
// log is cut off behind a new snapshot, where it holds much more than that.
//
//	Shorten ──▶ outgrown ──▶ Host.snapshots: save, beside Apply ──▶ compact ──▶ Shorten says yes ──▶ Join

const (
	maxKeptEntries = 256     // entries kept behind a snapshot at most, so that a follower a little late needs no snapshot
	minSlackBytes  = 4 << 20 // bytes of them, if an eighth of the state is no more
	slackDivisor   = 8

	snapshotTimeout    = 10 * time.Minute // to save one; others wait for it
	joinSnapshotMaxAge = 30 * time.Second // that nobody who joins waits for another snapshot: writes may be faster than those
)

// recent are the sizes of the last entries.
type recentSizes struct {
	sizes [maxKeptEntries]uint64
	next  int
}

func (r *recentSizes) add(size uint64) {
	r.sizes[r.next] = size
	r.next = (r.next + 1) % maxKeptEntries
}

// within is how many of the last entries are no more than so many bytes together.
func (r *recentSizes) countWithin(limit uint64) (n uint64) {
	for sum := uint64(0); n < maxKeptEntries; n++ {
		if sum += r.sizes[(r.next+maxKeptEntries-1-int(n))%maxKeptEntries]; sum > limit {
			break
		}
	}
	return n
}

// slack is how many bytes of entries a log may have besides a snapshot without being long. c.mu is held.
func (c *machine) slack() uint64 { return max(minSlackBytes, c.state.Bytes()/slackDivisor) }

// kept is how many entries a snapshot leaves in the log for followers that are behind. The limit of half the entries lets
// the file of the snapshot before be deleted. An idle replica with a small state keeps none: its followers have had time to
// catch up, and a snapshot costs little for one that was down.
func (c *machine) entriesToKeep() uint64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if time.Since(c.log.applied) >= c.snapshotGap && c.log.size(c.state.Bytes()) < tanFileSize {
		return 0
	}
	return min(c.recent.countWithin(c.slack()), (c.log.entries+1)/2)
}

// ask has a snapshot made, unless one is being made. It does not wait.
func (c *machine) requestSnapshot() {
	if c.snapshotPending.CompareAndSwap(false, true) {
		c.enqueueSnapshot()
	}
}

// Shorten says whether who joins now is sent little more than the state. Otherwise it has the log cut off, and is to be
// asked again: it does not wait. Where that cannot be done it says yes after one attempt, for a long log does, too.
func (r *Replica) Shorten() bool {
	c := r.machine
	if c.snapshotPending.Load() {
		return false // the cost counts from when a snapshot is begun; until it is there, an older one would be sent
	}
	c.mu.RLock()
	short := c.log.cost() <= c.slack()
	c.mu.RUnlock()
	if short || time.Now().UnixNano()-c.lastSnapshotEnd.Load() < int64(joinSnapshotMaxAge) {
		return true
	}
	c.requestSnapshot()
	return false
}

// snapshots makes a snapshot of each company that asked for one, one after another.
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

func (h *Host) snapshot(r *Replica) {
	ctx, cancel := context.WithTimeout(h.ctx, snapshotTimeout)
	defer cancel()
	// A refusal is no failure: the log keeps everything, and its growth will ask again.
	c := r.machine
	kept := c.entriesToKeep()
	r.snapshot(ctx, kept)
	c.mu.Lock()
	defer c.mu.Unlock()
	if kept == 0 && c.log.entries == 0 {
		c.log.previous = 0
	}
	c.lastSnapshotEnd.Store(time.Now().UnixNano())
	c.snapshotPending.Store(false)
	if c.log.dueWhenIdle(c.state.Bytes()) { // a request that came meanwhile was dropped
		c.idleTimer.Reset(c.snapshotGap)
	}
}

// snapshot has Raft take a snapshot, and leave so many entries behind it in the log.
func (r *Replica) snapshot(ctx context.Context, kept uint64) {
	_ = r.syncRequest(ctx, func(ctx context.Context) error {
		_, err := r.host.nh.SyncRequestSnapshot(ctx, r.shard(), dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionOverhead: kept})
		return err
	})
}

// outgrow gives a machine the way to ask for a snapshot.
func (h *Host) initSnapshotTrigger(m *machine, id message.CompanyID) {
	m.enqueueSnapshot = func() {
		select {
		case h.snapshotRequests <- id:
		default:
			m.snapshotPending.Store(false)
		}
	}
	m.snapshotGap, m.log.began = h.snapshotGap, time.Now()
	m.idleTimer = time.AfterFunc(m.snapshotGap, m.compactIfIdle)
	m.idleTimer.Stop()
}
