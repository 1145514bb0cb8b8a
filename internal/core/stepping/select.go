package stepping

import (
	"slices"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

// Selection chooses pending messages by their senders and receivers. An empty list stands for any node, so the zero Selection
// chooses all messages.
type Selection struct {
	From, To []message.NodeID
}

// Of returns the numbers of the selected messages, in the order of pending.
func (s Selection) Of(pending []raftlog.Message) (ids []uint64) {
	for _, m := range pending {
		fromMatches := len(s.From) == 0 || slices.Contains(s.From, m.From)
		toMatches := len(s.To) == 0 || slices.Contains(s.To, m.To)
		if fromMatches && toMatches {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// Obsolete reports whether a pending message belongs to a round that is over: its sender no longer wants what it requests, or its
// receiver no longer waits for the reply. Such a message can still be delivered, as a real network might do at any time.
func Obsolete(m raftlog.Message, v raftlog.View) bool {
	switch trace.Kind(m.Kind) {
	case trace.PreVote:
		// A pre-candidate asks about the term after its own.
		return hasLeft(v, m.From, raftlog.PreCandidate, m.Term-1)
	case trace.Vote:
		return hasLeft(v, m.From, raftlog.Candidate, m.Term)
	case trace.Append, trace.Heartbeat, trace.Snapshot, trace.Transfer:
		return hasLeft(v, m.From, raftlog.Leader, m.Term)
	case trace.PreVoteReply:
		// A grant repeats the term of the request, but a refusal has the voter's own term.
		if !m.Rejected {
			return hasLeft(v, m.To, raftlog.PreCandidate, m.Term-1)
		}
		return isLateReply(m, v, raftlog.PreCandidate)
	case trace.VoteReply:
		return isLateReply(m, v, raftlog.Candidate)
	case trace.Ack, trace.HeartbeatAck:
		return isLateReply(m, v, raftlog.Leader)
	case trace.NewerTerm:
		receiver := answered(v, m.To)
		return receiver != nil && receiver.Term >= m.Term
	}
	return false
}

// isLateReply reports whether the receiver of a reply has left the role in which it asked. A reply from a newer term is never
// late, because it makes the receiver adopt that term.
func isLateReply(m raftlog.Message, v raftlog.View, role string) bool {
	return hasLeft(v, m.To, role, m.Term) && answered(v, m.To).Term >= m.Term
}

// hasLeft reports whether a node is known not to have the role in the term.
func hasLeft(v raftlog.View, n message.NodeID, role string, term uint64) bool {
	r := answered(v, n)
	return r != nil && (r.Role != role || r.Term != term)
}

// ReceiverIsDead reports whether a pending message would be lost now. It can arrive after its receiver has been revived.
func ReceiverIsDead(m raftlog.Message, v raftlog.View) bool {
	return slices.ContainsFunc(v.Replicas, func(r raftlog.Replica) bool { return r.Node == m.To && r.State == "dead" })
}

// answered returns the current state of a node's replica, or nil if it is unknown.
func answered(v raftlog.View, n message.NodeID) *raftlog.Replica {
	for i := range v.Replicas {
		if r := &v.Replicas[i]; r.Node == n && r.Answered() {
			return r
		}
	}
	return nil
}
