package owner

import (
	"sync/atomic"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// voteTracer reports the votes that this node sends and receives, while it is enabled. It does not see the votes that leaseGuard
// drops.
type voteTracer struct {
	enabled atomic.Bool
	report  func(message.Vote)
	node    func(id message.CompanyID, replica uint64) (message.NodeID, bool) // Host.nodeOf
}

// TraceVotes turns the calls to Config.OnVote on or off.
func (h *Host) TraceVotes(on bool) { h.votes.enabled.Store(on && h.cfg.OnVote != nil) }

// trace reports the votes in a batch. Nearly all Raft traffic passes through it, so it returns at once while it is disabled.
func (v *voteTracer) trace(batch []pb.Message) {
	if !v.enabled.Load() {
		return
	}
	for i := range batch {
		if vote, ok := v.vote(&batch[i]); ok {
			v.report(vote)
		}
	}
}

// vote returns the vote in a message. ok is false if there is none, or if its nodes are not known yet.
func (v *voteTracer) vote(m *pb.Message) (_ message.Vote, ok bool) {
	voter := m.From
	candidate, yes := m.From, true // a request is the candidate's vote for itself
	switch m.Type {
	case pb.RequestVote, pb.RequestPreVote:
	case pb.RequestVoteResp, pb.RequestPreVoteResp:
		candidate, yes = m.To, !m.Reject
	default:
		return message.Vote{}, false
	}

	id, generation := splitShard(m.ShardID)
	candidateNode, candidateKnown := v.node(id, candidate)
	voterNode, voterKnown := v.node(id, voter)
	vote := message.Vote{
		Company: id,
		Term:    globalTerm(generation, m.Term),
		For:     candidateNode,
		By:      voterNode,
		Yes:     yes,
		Trial:   m.Type == pb.RequestPreVote || m.Type == pb.RequestPreVoteResp, // a pre-vote
	}
	return vote, candidateKnown && voterKnown
}

// record passes the messages that this node sends or receives to the election history and to each replica's observedState.
func (h *Host) record(batch []pb.Message, sent bool) {
	for i := range batch {
		m := &batch[i]
		local := m.To
		if sent {
			local = m.From
		}
		r := h.findReplica(m.ShardID, local)
		if r == nil {
			continue
		}

		// Votes go to the election history. Of the other messages, only those that are received are observed.
		if vote, ok := h.votes.vote(m); ok && h.cfg.OnBallot != nil {
			h.cfg.OnBallot(r.observed.Ballot(vote, m, sent, r.handingOver.Load()))
		} else if !sent {
			r.observed.Received(m)
		}
	}
}
