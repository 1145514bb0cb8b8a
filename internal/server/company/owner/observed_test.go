package owner

import (
	"testing"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

func TestRejectedCampaign(t *testing.T) {
	r, c := new(Replica), &message.Company{Owners: []message.Owner{{Replica: 1}, {Replica: 2}, {Replica: 3}, {Replica: 4, Joining: true}}}
	for i, from := range []uint64{2, 2, 4, 3} {
		r.observed.Ballot(message.Vote{For: 1, By: message.NodeID(from)}, &pb.Message{Type: pb.RequestVoteResp, From: from, To: 1, Reject: true}, false, false)
		if got := r.Rejected(c); got != (from == 3) {
			t.Errorf("rejected after refusal %d: %t", i, got)
		}
	}
	r.observed.Ballot(message.Vote{For: 1, By: 1, Yes: true}, &pb.Message{Type: pb.RequestPreVote, From: 1, To: 2}, true, false)
	if r.Rejected(c) {
		t.Error("the next campaign counts as rejected")
	}
}
