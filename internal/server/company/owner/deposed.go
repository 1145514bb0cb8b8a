package owner

import (
	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// Dragonboat reports a change of leader from a goroutine of its own, and the report can be arbitrarily late. Until then, a
// deposed leader believes that it leads. Its ReadIndex requests still complete, because Raft forwards them to the new leader, so
// a completed ReadIndex alone does not prove leadership.
//
// However, a forwarded ReadIndex completes only when a message from the new leader arrives. This file inspects such messages
// before Raft does, and makes the deposed leader step down at once (OWNER18).

// detectNewLeaders ends every leadership on this node that the incoming messages show to be over. It must run before Dragonboat
// gets the messages.
func (h *Host) detectNewLeaders(incoming []pb.Message) {
	for i := range incoming {
		m := &incoming[i]
		switch m.Type {
		case pb.Heartbeat, pb.Replicate, pb.ReadIndexResp: // only a leader sends these
			if r := h.findReplica(m.ShardID, m.To); r != nil {
				r.stepDown(m.Term)
			}
		}
	}
}

// stepDown ends this replica's leadership if it is older than the given Raft term. Dragonboat's report names the
// successor later.
func (r *Replica) stepDown(term uint64) {
	for {
		old := r.lead.Load()
		if !old.mine || raftTerm(old.term) >= term {
			return
		}

		// Compare and swap, so that a report that arrives at this moment is not overwritten.
		if r.lead.CompareAndSwap(old, noLeader(old.term)) {
			close(old.over) // wakes everything that waits under the old leadership
			r.host.tracer.Local(trace.StepDown, r.ID, old.term, 0, message.NoNode)
			r.acks.abortAll() // the replies that wait for `--acks all` become Retry
			return
		}
	}
}
