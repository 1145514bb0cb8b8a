package owner

import (
	"sync/atomic"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

// votes tells of the votes that Raft sends and receives, while somebody looks. It sees what has left and what has arrived, not
// what was wished: ballots hold some back.
type voteTracer struct {
	enabled atomic.Bool
	report  func(message.Vote)
	node    func(id message.CompanyID, replica uint64) (message.NodeID, bool)
}

// LookAtVotes has Config.Voted hear of votes from now on, or not.
func (h *Host) LookAtVotes(on bool) { h.votes.enabled.Store(on && h.cfg.Voted != nil) }

// note looks through messages that pass. It is nearly all of what Raft sends, so it does nothing while nobody looks.
func (v *voteTracer) trace(batch []pb.Message) {
	if !v.enabled.Load() {
		return
	}
	for i := range batch {
		m := &batch[i]
		candidate, voter, yes := m.From, m.From, true
		switch m.Type {
		case pb.RequestVote, pb.RequestPreVote:
		case pb.RequestVoteResp, pb.RequestPreVoteResp:
			candidate, yes = m.To, !m.Reject
		default:
			continue
		}
		id, generation := splitShard(m.ShardID)
		candidateNode, candidateKnown := v.node(id, candidate)
		voterNode, voterKnown := v.node(id, voter)
		if candidateKnown && voterKnown {
			v.report(message.Vote{Company: id, Term: globalTerm(generation, m.Term), For: candidateNode, By: voterNode, Yes: yes,
				Trial: m.Type == pb.RequestPreVote || m.Type == pb.RequestPreVoteResp})
		}
	}
}
