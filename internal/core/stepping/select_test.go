package stepping

import (
	"slices"
	"testing"

	"dmalloc/internal/core/observe/raftlog"
	"dmalloc/internal/core/observe/trace"
	"dmalloc/message"
)

func TestSelection(t *testing.T) {
	pending := []raftlog.Message{{ID: 1, From: 0, To: 1}, {ID: 2, From: 0, To: 2}, {ID: 5, From: 1, To: 0}, {ID: 6, From: 3, To: 2}}
	for _, c := range []struct {
		Selection
		want []uint64
	}{
		{Selection{}, []uint64{1, 2, 5, 6}},
		{Selection{From: []message.NodeID{1, 0}}, []uint64{1, 2, 5}},
		{Selection{To: []message.NodeID{2}}, []uint64{2, 6}},
		{Selection{From: []message.NodeID{0}, To: []message.NodeID{2, 3}}, []uint64{2}},
		{Selection{From: []message.NodeID{2}}, nil},
	} {
		if got := c.Of(pending); !slices.Equal(got, c.want) {
			t.Errorf("%+v selects %v, want %v", c.Selection, got, c.want)
		}
	}
}

func TestObsolete(t *testing.T) {
	const leader, candidate, preCandidate, follower, paused = 0, 1, 2, 3, 4
	v := raftlog.View{Replicas: []raftlog.Replica{
		{Node: leader, Role: raftlog.Leader, Term: 5},
		{Node: candidate, Role: raftlog.Candidate, Term: 6},
		{Node: preCandidate, Role: raftlog.PreCandidate, Term: 5},
		{Node: follower, Role: raftlog.Follower, Term: 6},
		{Node: paused, Role: raftlog.Follower, Term: 4, State: "paused"},
	}}
	for _, c := range []struct {
		what     string
		kind     trace.Kind
		from, to message.NodeID
		term     uint64
		rejected bool
		want     bool
	}{
		{"the request of a pre-candidate", trace.PreVote, preCandidate, follower, 6, false, false},
		{"its request of an earlier round", trace.PreVote, preCandidate, follower, 5, false, true},
		{"the pre-vote request of a candidate", trace.PreVote, candidate, follower, 6, false, true},
		{"the request of a candidate", trace.Vote, candidate, follower, 6, false, false},
		{"the vote request of the winner", trace.Vote, leader, follower, 5, false, true},
		{"the append of a leader that does not know that it is deposed", trace.Append, leader, follower, 5, false, false},
		{"the append of a former leader", trace.Append, follower, leader, 4, false, true},
		{"an awaited pre-vote", trace.PreVoteReply, follower, preCandidate, 6, false, false},
		{"a surplus pre-vote", trace.PreVoteReply, follower, candidate, 6, false, true},
		{"a refusal that brings a newer term", trace.PreVoteReply, follower, preCandidate, 6, true, false},
		{"a refusal of an earlier round", trace.PreVoteReply, follower, preCandidate, 4, true, true},
		{"an awaited vote", trace.VoteReply, follower, candidate, 6, false, false},
		{"a surplus vote", trace.VoteReply, follower, leader, 5, false, true},
		{"an acknowledgment", trace.Ack, follower, leader, 5, false, false},
		{"an acknowledgment to a former leader", trace.Ack, leader, follower, 4, false, true},
		{"a reply to a node whose state is unknown", trace.Ack, follower, paused, 4, false, false},
		{"a newer term", trace.NewerTerm, follower, leader, 6, false, false},
		{"a term that the receiver has reached", trace.NewerTerm, follower, candidate, 6, false, true},
	} {
		m := raftlog.Message{Kind: string(c.kind), From: c.from, To: c.to, Term: c.term, Rejected: c.rejected}
		if got := Obsolete(m, v); got != c.want {
			t.Errorf("%s: Obsolete = %t, want %t", c.what, got, c.want)
		}
	}
}
