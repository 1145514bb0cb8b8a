package owner

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	pb "github.com/lni/dragonboat/v4/raftpb"
)

// ownTick is the period of Dragonboat's own clock, which the pacer replaces. Two more things go by that clock, and this file
// makes up for both: Dragonboat divides timeouts by it, and it waits for some of its ticks before it tells Raft how the sending of a
// snapshot has ended.
//
// Such a tick sets the clock of timeouts back until the pacer's next one. A request of that moment may time out at once, and is
// repeated like any other.
const dragonboatTick = 24 * time.Hour

// timeout is what Dragonboat has to be told for a request to time out after d.
func (p *pacer) timeout(d time.Duration) time.Duration {
	return min(d/p.times.Tick+1, math.MaxInt64/dragonboatTick/2) * dragonboatTick
}

// within is a context that ends with ctx, and shows Dragonboat the deadline by its own clock.
func (p *pacer) scaleDeadline(ctx context.Context) context.Context {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 0 {
		return scaledContext{ctx, time.Now().Add(p.timeout(time.Until(deadline)) + dragonboatTick/2)}
	}
	return ctx
}

type scaledContext struct {
	context.Context
	deadline time.Time
}

func (s scaledContext) Deadline() (time.Time, bool) { return s.deadline, true }

// status is the end of the sending of a snapshot, of which Raft is to hear when it is due.
type snapshotStatus struct {
	due time.Duration
	m   pb.Message
}

// mostDoublings bounds the pause after snapshots that failed.
const maxBackoffDoublings = 5

// sent hears how the sending of a snapshot has ended. Raft sends that follower nothing until it is told, so an election timeout
// passes first: the follower loads the snapshot, or what made it fail goes away.
func (p *pacer) snapshotSent(info raftio.SnapshotInfo, failed bool) {
	id, _ := splitShard(info.ShardID)
	r := p.h.Replica(id)
	if r == nil || r.shard() != info.ShardID {
		return
	}
	p.update(func(now time.Duration) []pb.Message {
		pause := time.Duration(p.times.Election) * p.times.Tick
		if failed {
			pause <<= min(r.paced.snapshotFailures[info.ReplicaID], maxBackoffDoublings)
			r.paced.snapshotFailures[info.ReplicaID]++
		} else {
			delete(r.paced.snapshotFailures, info.ReplicaID)
		}
		p.statuses = append(p.statuses, snapshotStatus{now + pause, pb.Message{Type: pb.SnapshotStatus, ShardID: info.ShardID, To: r.Replica, From: info.ReplicaID, Reject: failed}})
		return p.activate(r, now, nil)
	})
}

// appendStatuses adds those that are due. p.mu is held.
func (p *pacer) appendStatuses(to []pb.Message, now time.Duration) []pb.Message {
	p.statuses = slices.DeleteFunc(p.statuses, func(s snapshotStatus) bool {
		if s.due <= now {
			to = append(to, s.m)
		}
		return s.due <= now
	})
	return to
}

// events takes Dragonboat's reports of what it does.
type systemListener struct{ p *pacer }

func (e systemListener) SendSnapshotCompleted(info raftio.SnapshotInfo) {
	e.p.snapshotSent(info, false)
}
func (e systemListener) SendSnapshotAborted(info raftio.SnapshotInfo) { e.p.snapshotSent(info, true) }

func (systemListener) NodeHostShuttingDown()                       {}
func (systemListener) NodeUnloaded(raftio.NodeInfo)                {}
func (systemListener) NodeDeleted(raftio.NodeInfo)                 {}
func (systemListener) NodeReady(raftio.NodeInfo)                   {}
func (systemListener) MembershipChanged(raftio.NodeInfo)           {}
func (systemListener) ConnectionEstablished(raftio.ConnectionInfo) {}
func (systemListener) ConnectionFailed(raftio.ConnectionInfo)      {}
func (systemListener) SendSnapshotStarted(raftio.SnapshotInfo)     {}
func (systemListener) SnapshotReceived(raftio.SnapshotInfo)        {}
func (systemListener) SnapshotRecovered(raftio.SnapshotInfo)       {}
func (systemListener) SnapshotCreated(raftio.SnapshotInfo)         {}
func (systemListener) SnapshotCompacted(raftio.SnapshotInfo)       {}
func (systemListener) LogCompacted(raftio.EntryInfo)               {}
func (systemListener) LogDBCompacted(raftio.EntryInfo)             {}
