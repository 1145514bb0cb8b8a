package ring

import (
	"testing"

	"dmalloc/internal/testing/allocs"
	"dmalloc/message"
)

// hot returns the frequent operations: looking up a register's replicas, and computing a placement.
func hot(testing.TB) []allocs.Operation {
	var members []message.Member
	for _, n := range ids(20) {
		members = append(members, message.Member{Node: n})
	}
	p, nodes, key := Place(message.Registers{Epoch: 1, Replicas: 3, Members: members}), ids(20), uint64(0)
	return []allocs.Operation{
		{Name: "who keeps a register", MaxAllocs: 0, Do: func() { key++; p.Groups(Shard(message.RegisterID{Address: key})) }},
		{Name: "weigh 20 nodes", MaxAllocs: 1, Do: func() { key++; Owners(key, nodes, 3) }},
		{Name: "replicas of a shard among 20", MaxAllocs: 6, Do: func() { key++; Replicas(int(key%Shards), members, message.RegisterLayout{Replicas: 3}) }},
	}
}

// The frequent operations stay within their allocation budgets.
func TestAllocations(t *testing.T) { allocs.Test(t, hot(t)...) }

func BenchmarkHot(b *testing.B) { allocs.Bench(b, hot(b)...) }
