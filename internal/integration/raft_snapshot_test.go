package integration_test

import (
	"testing"
	"time"

	"github.com/lni/dragonboat/v4"

	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/company/owner/raftpeek"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A Raft snapshot costs no batch of messages, and leaves no status in Dragonboat that would be delivered ten days later.
func TestSnapshotTransferLeavesNothingBehind(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const entries, size = 20, 64 << 10
		c := testcluster.New(t, 3, testcluster.Companies(1), func(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = entries })
		h := c.Dial(0)
		at := testcluster.Must[message.Allocation](t)(h.Malloc(t.Context(), size)).Address
		c.Kill(2)
		for range 10 * entries {
			testcluster.Must[uint64](t)(h.WriteAt(t.Context(), randomBytes(size), at))
			time.Sleep(50 * time.Millisecond)
		}
		c.Restart(2)
		time.Sleep(10 * time.Second)

		var snapshotBytes uint64
		for id, n := range c.Nodes {
			host := testcluster.Private[*owner.Host](n)
			for _, counter := range host.Traffic() {
				if counter.Name == "raft_snapshot_bytes_out" {
					snapshotBytes += counter.Value
				}
			}
			if refused := testcluster.Field[owner.Inbox](n, "inbox").Refused.Load(); refused != 0 {
				t.Errorf("node %s has refused %d batches, want none", id, refused)
			}
			const shard = 1 // of company 1
			if left := raftpeek.DropDelayed(*testcluster.Field[*dragonboat.NodeHost](host, "nh"), shard); left != 0 {
				t.Errorf("node %s has %d delayed statuses, want none", id, left)
			}
		}
		if snapshotBytes < size {
			t.Errorf("the nodes have sent %d bytes of snapshots, want at least %d", snapshotBytes, size)
		}
	})
}
