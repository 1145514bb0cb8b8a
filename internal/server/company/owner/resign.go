package owner

import (
	"cmp"
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/election"
	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Raft keeps a leader for as long as it sends heartbeats, even if it applies nothing. So a leader that is withdrawn or stuck
// resigns (OWNER25). It does not lead again while that lasts: a withdrawn replica's vote requests are dropped, and Dragonboat
// starts no election for a replica that has committed entries left to apply.

// stuckAfter is how long a replica may have committed entries without applying any, before it counts as stuck.
const stuckAfter = 5 * time.Second

// applyWatch notices that a replica has stopped applying entries. It uses none of the machine's locks, which may be held forever.
type applyWatch struct {
	due   atomic.Uint64 // the Raft index of the last entry that Dragonboat has queued for the machine
	stuck atomic.Bool

	// The last sign of progress. The tick scheduler's mu guards these.
	applied uint64
	at      time.Duration
}

// expect records entries that are committed and saved. It ignores Raft's own, which never reach the machine.
func (w *applyWatch) expect(committed []pb.Entry) {
	for i := len(committed) - 1; i >= 0; i-- {
		if len(command(committed[i])) > 0 {
			w.due.Store(committed[i].Index)
			return
		}
	}
}

// watchApplying is called at each step of the tick scheduler, whose mu is held. The clock that gives now leaves out the time for
// which the process was paused.
func (r *Replica) watchApplying(now time.Duration) {
	w := &r.applyWatch
	applied := r.machine.applied.Load()
	if applied != w.applied || applied >= w.due.Load() || r.awaitsSnapshot() {
		w.applied = applied
		w.at = now
	}

	stuck := now-w.at > wait.Extend(r.host.ctx, r.host.stuckAfter)
	w.stuck.Store(stuck)
	if stuck && r.Leads() {
		wait.Signal(r.unfit)
	}
}

// awaitsSnapshot reports whether a follower may be loading a snapshot, or waiting for its turn to do so.
func (r *Replica) awaitsSnapshot() bool {
	_, busy := r.host.meter.State()
	return busy && !r.Leads()
}

// campaignsWithdrawn reports whether an outgoing message is a vote request of a withdrawn replica.
func (h *Host) campaignsWithdrawn(m *pb.Message) bool {
	if m.Type != pb.RequestVote && m.Type != pb.RequestPreVote {
		return false
	}
	r := h.findReplica(m.ShardID, m.From)
	return r != nil && r.machine.withdrawn()
}

// resignLoop gives up the leadership whenever the replica is found unfit for it, until the replica stops.
func (r *Replica) resignLoop() {
	for {
		select {
		case <-r.unfit:
		case <-r.stopped:
			return
		}

		if r.machine.withdrawn() {
			r.stepDown(math.MaxUint64) // at once for clients, and then in Raft
		}
		for r.resign() {
			select {
			case <-time.After(r.host.ElectionTimeout()):
			case <-r.stopped:
				return
			}
		}
	}
}

// resign makes one attempt to transfer the leadership in Raft, if this replica has it and is unfit. It reports whether another
// attempt may be needed.
func (r *Replica) resign() (again bool) {
	withdrawn := r.machine.withdrawn()
	if !withdrawn && !r.applyWatch.stuck.Load() {
		return false
	}
	successors := r.successors()
	if len(successors) == 0 {
		return false
	}

	// A stuck leader yields only to an owner that has got further. The others would be no better, as when one entry takes long.
	index := r.machine.applied.Load()
	if !withdrawn {
		index++
	}
	for _, to := range successors {
		ctx, cancel := context.WithTimeout(r.host.ctx, r.host.ElectionTimeout())
		r.observed.ExpectTransfer(election.Unfit)
		err := r.awaitIndex(ctx, to, index, election.Unfit)
		cancel()
		if err == nil && r.Transfer(to.Replica) == nil {
			break
		}
	}
	return true
}

// successors returns the other voters, those with the longest log first. It returns none unless this replica leads in Raft.
func (r *Replica) successors() (all []message.Owner) {
	raft, _ := raftpeek.Read(r.host.nh, r.shard())
	if raft.Role != raftlog.Leader {
		return nil
	}

	longestFirst := func(a, b uint64) int { return cmp.Compare(raft.Members[b].Match, raft.Members[a].Match) }
	for _, replica := range slices.SortedFunc(maps.Keys(raft.Members), longestFirst) {
		node, known := r.host.nodeOf(r.ID, replica)
		if known && replica != r.Replica && raft.Members[replica].Votes {
			all = append(all, message.Owner{Node: node, Replica: replica})
		}
	}
	return all
}
