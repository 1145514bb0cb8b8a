package owner

import (
	"sync"
	"testing"

	"github.com/lni/dragonboat/v4/raftio"

	"dmalloc/internal/testing/memdir"
	"dmalloc/message"
)

// A node that has just started may hear of a leader while it learns from the directory where that replica is.
func TestLeaderIsKnownWhicheverArrivesFirst(t *testing.T) {
	h, r, _, err := openSingleNode(singleNodeConfig(memdir.New(t)))
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	awaitCaughtUp(t, r)
	for replica := uint64(100); replica < 20_000; replica++ {
		var both sync.WaitGroup
		both.Go(func() { h.SetReplicaNodes(r.ID, []message.Owner{{Node: 7, Replica: replica}}) })
		both.Go(func() {
			leaderListener{h}.LeaderUpdated(raftio.LeaderInfo{ShardID: r.shard(), ReplicaID: r.Replica, Term: replica, LeaderID: replica})
		})
		both.Wait()
		if node, term, known := r.Leader(); !known || node != 7 {
			t.Fatalf("the leader of term %d is node %s; want 7", term, node)
		}
	}
}
