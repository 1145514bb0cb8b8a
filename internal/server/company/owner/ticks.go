package owner

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/server/company/owner/raftpeek"
)

// dragonboatTick is the period of Dragonboat's own ticker. It is so long because the tick scheduler supplies the real ticks.
// This has two side effects, and this file compensates for both:
//   - Dragonboat converts a timeout to ticks by dividing it by this period. timeout therefore scales timeouts up.
//   - Dragonboat waits for several of its own ticks before it tells Raft the result of sending a snapshot. snapshotSent
//     therefore delivers that result itself, and dropDelayedStatuses removes Dragonboat's copy.
//
// When the ticker does fire, it sets Dragonboat's clock for timeouts back until the tick scheduler's next tick. A request at
// that moment may time out at once, and is retried like any other.
const dragonboatTick = 24 * time.Hour

// timeout returns the timeout to pass to Dragonboat so that a request times out after d. It converts d to real ticks, and
// multiplies them by p.ownTick, the period by which Dragonboat will divide. The request gets longer if the ticks have been slowed
// down for a slow network or disk.
func (p *tickScheduler) timeout(d time.Duration) time.Duration {
	ticks := d/p.times.Tick + 1
	maxTicks := math.MaxInt64 / p.ownTick / 2 // so that the result does not overflow
	return min(ticks, maxTicks) * p.ownTick
}

// scaleDeadline returns a context that ends with ctx, but whose Deadline is scaled for Dragonboat as in timeout.
func (p *tickScheduler) scaleDeadline(ctx context.Context) context.Context {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 0 {
		// The extra half tick keeps Dragonboat from rounding down by a whole tick when it reads the deadline a moment later.
		return scaledContext{ctx, time.Now().Add(p.timeout(time.Until(deadline)) + p.ownTick/2)}
	}
	return ctx
}

type scaledContext struct {
	context.Context
	deadline time.Time
}

func (s scaledContext) Deadline() (time.Time, bool) { return s.deadline, true }

// snapshotStatus is the result of sending a snapshot, and the time at which to deliver it to Raft.
type snapshotStatus struct {
	due time.Duration
	m   pb.Message
}

// maxBackoffDoublings limits the exponential backoff after a snapshot could not be sent.
const maxBackoffDoublings = 5

// snapshotSent schedules the result of sending a snapshot for delivery to Raft, which sends that follower nothing until then. The
// delay is at least one election timeout, so that the follower can load the snapshot, or the cause of a failure can go away.
func (p *tickScheduler) snapshotSent(info raftio.SnapshotInfo, failed bool) {
	r := p.h.replicaOfShard(info.ShardID)
	if r == nil {
		return
	}

	p.update(func(now time.Duration) []pb.Message {
		pause := p.h.ElectionTimeout()
		if failed {
			pause <<= min(r.ticking.snapshotFailures[info.ReplicaID], maxBackoffDoublings)
			r.ticking.snapshotFailures[info.ReplicaID]++
		} else {
			delete(r.ticking.snapshotFailures, info.ReplicaID)
		}

		status := pb.Message{
			Type:    pb.SnapshotStatus,
			ShardID: info.ShardID,
			To:      r.Replica,
			From:    info.ReplicaID,
			Reject:  failed,
		}
		p.statuses = append(p.statuses, snapshotStatus{due: now + pause, m: status})
		return p.activate(r, now, nil) // the replica needs ticks until then, so wake it
	})
}

// appendStatuses removes the snapshot results that are due, and appends their messages. p.mu is held.
func (p *tickScheduler) appendStatuses(to []pb.Message, now time.Duration) []pb.Message {
	p.statuses = slices.DeleteFunc(p.statuses, func(s snapshotStatus) bool {
		if s.due <= now {
			to = append(to, s.m)
		}
		return s.due <= now
	})
	return to
}

// dropDelayedStatuses removes Dragonboat's own copies of the snapshot results among the messages. Such a copy would slow down each
// of its replica's steps for ten days, and could then end the wait for an unrelated snapshot. It cannot be removed in snapshotSent,
// because Dragonboat queues it only after it has reported the result.
func (p *tickScheduler) dropDelayedStatuses(due []pb.Message) {
	for i := range due {
		if due[i].Type == pb.SnapshotStatus {
			raftpeek.DropDelayed(p.h.nh, due[i].ShardID)
		}
	}
}

// systemListener receives Dragonboat's system events.
type systemListener struct{ h *Host }

// SnapshotRecovered records the index of a snapshot that a replica has loaded, which Dragonboat does not tell the machine itself.
func (e systemListener) SnapshotRecovered(info raftio.SnapshotInfo) {
	id, _ := splitShard(info.ShardID)
	if r := e.h.Replica(id); r != nil && r.Replica == info.ReplicaID {
		r.machine.noteSnapshot(info.Index)
	}
}

func (e systemListener) SendSnapshotCompleted(info raftio.SnapshotInfo) {
	e.h.scheduler.snapshotSent(info, false)
}

func (e systemListener) SendSnapshotAborted(info raftio.SnapshotInfo) {
	e.h.scheduler.snapshotSent(info, true)
}

func (systemListener) NodeHostShuttingDown()                       {}
func (systemListener) NodeUnloaded(raftio.NodeInfo)                {}
func (systemListener) NodeDeleted(raftio.NodeInfo)                 {}
func (systemListener) NodeReady(raftio.NodeInfo)                   {}
func (systemListener) MembershipChanged(raftio.NodeInfo)           {}
func (systemListener) ConnectionEstablished(raftio.ConnectionInfo) {}
func (systemListener) ConnectionFailed(raftio.ConnectionInfo)      {}
func (systemListener) SendSnapshotStarted(raftio.SnapshotInfo)     {}
func (systemListener) SnapshotReceived(raftio.SnapshotInfo)        {}
func (systemListener) SnapshotCreated(raftio.SnapshotInfo)         {}
func (systemListener) SnapshotCompacted(raftio.SnapshotInfo)       {}
func (systemListener) LogCompacted(raftio.EntryInfo)               {}
func (systemListener) LogDBCompacted(raftio.EntryInfo)             {}
