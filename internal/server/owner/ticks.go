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
const ownTick = 24 * time.Hour

// timeout is what Dragonboat has to be told for a request to time out after d.
func (p *pacer) timeout(d time.Duration) time.Duration {
	return min(d/p.times.Tick+1, math.MaxInt64/ownTick/2) * ownTick
}

// within is a context that ends with ctx, and shows Dragonboat the deadline by its own clock.
func (p *pacer) within(ctx context.Context) context.Context {
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) > 0 {
		return stretched{ctx, time.Now().Add(p.timeout(time.Until(deadline)) + ownTick/2)}
	}
	return ctx
}

type stretched struct {
	context.Context
	deadline time.Time
}

func (s stretched) Deadline() (time.Time, bool) { return s.deadline, true }

// status is the end of the sending of a snapshot, of which Raft is to hear when it is due.
type status struct {
	due time.Duration
	m   pb.Message
}

// mostDoublings bounds the pause after snapshots that failed.
const mostDoublings = 5

// sent hears how the sending of a snapshot has ended. Raft sends that follower nothing until it is told, so an election timeout
// passes first: the follower loads the snapshot, or what made it fail goes away.
func (p *pacer) sent(info raftio.SnapshotInfo, failed bool) {
	id, _ := splitShard(info.ShardID)
	r := p.h.Replica(id)
	if r == nil || r.shard() != info.ShardID {
		return
	}
	p.change(func(now time.Duration) []pb.Message {
		pause := time.Duration(p.times.Election) * p.times.Tick
		if failed {
			pause <<= min(r.paced.failed[info.ReplicaID], mostDoublings)
			r.paced.failed[info.ReplicaID]++
		} else {
			delete(r.paced.failed, info.ReplicaID)
		}
		p.statuses = append(p.statuses, status{now + pause, pb.Message{Type: pb.SnapshotStatus, ShardID: info.ShardID, To: r.Replica, From: info.ReplicaID, Reject: failed}})
		return p.work(r, now, nil)
	})
}

// appendStatuses adds those that are due. p.mu is held.
func (p *pacer) appendStatuses(to []pb.Message, now time.Duration) []pb.Message {
	p.statuses = slices.DeleteFunc(p.statuses, func(s status) bool {
		if s.due <= now {
			to = append(to, s.m)
		}
		return s.due <= now
	})
	return to
}

// events takes Dragonboat's reports of what it does.
type events struct{ p *pacer }

func (e events) SendSnapshotCompleted(info raftio.SnapshotInfo) { e.p.sent(info, false) }
func (e events) SendSnapshotAborted(info raftio.SnapshotInfo)   { e.p.sent(info, true) }

func (events) NodeHostShuttingDown()                       {}
func (events) NodeUnloaded(raftio.NodeInfo)                {}
func (events) NodeDeleted(raftio.NodeInfo)                 {}
func (events) NodeReady(raftio.NodeInfo)                   {}
func (events) MembershipChanged(raftio.NodeInfo)           {}
func (events) ConnectionEstablished(raftio.ConnectionInfo) {}
func (events) ConnectionFailed(raftio.ConnectionInfo)      {}
func (events) SendSnapshotStarted(raftio.SnapshotInfo)     {}
func (events) SnapshotReceived(raftio.SnapshotInfo)        {}
func (events) SnapshotRecovered(raftio.SnapshotInfo)       {}
func (events) SnapshotCreated(raftio.SnapshotInfo)         {}
func (events) SnapshotCompacted(raftio.SnapshotInfo)       {}
func (events) LogCompacted(raftio.EntryInfo)               {}
func (events) LogDBCompacted(raftio.EntryInfo)             {}
