package owner

import (
	"reflect"
	"testing"

	pb "github.com/lni/dragonboat/v4/raftpb"

	"dmalloc/message"
)

func TestVoteTracerReportsVotes(t *testing.T) {
	var told []message.Vote
	v := &voteTracer{report: func(x message.Vote) { told = append(told, x) },
		node: func(id message.CompanyID, replica uint64) (message.NodeID, bool) {
			return message.NodeID(10*uint64(id) + replica), replica < 4
		}}
	shard := shardOf(3, 0)
	batch := []pb.Message{
		{Type: pb.Heartbeat, ShardID: shard, From: 1, To: 2, Term: 5},
		{Type: pb.RequestPreVote, ShardID: shard, From: 1, To: 2, Term: 6},
		{Type: pb.RequestVote, ShardID: shard, From: 1, To: 2, Term: 6},
		{Type: pb.RequestVoteResp, ShardID: shard, From: 2, To: 1, Term: 6},
		{Type: pb.RequestVoteResp, ShardID: shard, From: 3, To: 1, Term: 6, Reject: true},
		{Type: pb.RequestVoteResp, ShardID: shard, From: 4, To: 1, Term: 6}, // from a replica whose node is not known yet
	}
	if n := testing.AllocsPerRun(100, func() { v.trace(batch) }); n != 0 || told != nil {
		t.Errorf("while nobody looks, %v allocations and %v", n, told)
	}
	v.enabled.Store(true)
	v.trace(batch)
	want := []message.Vote{{Company: 3, Term: 6, For: 31, By: 31, Yes: true, Trial: true}, {Company: 3, Term: 6, For: 31, By: 31, Yes: true},
		{Company: 3, Term: 6, For: 31, By: 32, Yes: true}, {Company: 3, Term: 6, For: 31, By: 33}}
	if !reflect.DeepEqual(told, want) {
		t.Errorf("%+v\nwant %+v", told, want)
	}
}
