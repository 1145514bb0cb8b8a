package node_test

import (
	"context"
	"slices"
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// raftTraffic sums a Raft traffic counter over all nodes.
func raftTraffic(h *testcluster.Cluster, name string) (sum uint64) {
	for _, n := range h.Nodes {
		for _, c := range n.Owners().Traffic() {
			if c.Name == name {
				sum += c.Value
			}
		}
	}
	return sum
}

// A joining node receives the current state of its replicas, not the log with all the overwritten data.
func TestJoiningReplicaReceivesSnapshot(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		const nodes, overwrites, size = 3, 12, message.MaxData
		h := testcluster.New(t, nodes, func(s *message.Settings) { s.Election = 100 }) // avoids elections, because a new leader has a long log
		ctx, heap := context.Background(), h.Heap()
		d, err := heap.Directory(ctx)
		if err != nil {
			t.Fatal(err)
		}
		data := make([]byte, size)
		for i := range data {
			data[i] = byte(i*7 + i>>8)
		}
		written := map[message.CompanyID]bool{}
		for try := 0; len(written) < len(d.Companies)-1; try++ {
			if try == 64 {
				t.Fatalf("after %d allocations only companies %v have one", try, written)
			}
			a, err := heap.Malloc(ctx, size)
			if err != nil {
				t.Fatal(err)
			}
			at := slices.IndexFunc(d.Companies, func(c message.Company) bool { return c.ID != 0 && c.Base <= a.Address && a.Address < c.Limit })
			if at < 0 || written[d.Companies[at].ID] {
				continue
			}
			for range overwrites {
				if _, err := heap.WriteAt(ctx, data, a.Address); err != nil {
					t.Fatal(err)
				}
			}
			written[d.Companies[at].ID] = true
		}
		log, snapshots := raftTraffic(h, "raft_log_bytes_out"), raftTraffic(h, "raft_snapshot_bytes_out")
		h.Join(7)
		d = h.WaitDirectory("balance", func(d *message.Directory) bool { return len(d.Companies) == nodes+2 && placementStable(d, noneDead) })
		log, snapshots = raftTraffic(h, "raft_log_bytes_out")-log, raftTraffic(h, "raft_snapshot_bytes_out")-snapshots
		moved := uint64(0)
		for _, c := range d.Companies {
			if written[c.ID] && slices.ContainsFunc(c.Owners, func(o message.Owner) bool { return o.Node == nodes }) {
				moved++
			}
		}
		t.Logf("%d replicas moved, %d bytes of snapshots and %d of entries were sent", moved, snapshots, log)
		if moved == 0 || snapshots < moved*size || log > moved*overwrites*size/2 {
			t.Errorf("the moved replicas hold %d bytes of state and %d bytes of log; want only the state to be sent", moved*size, moved*overwrites*size)
		}
	})
}
