package matrix

import (
	"context"
	"crypto/rand"

	"dmalloc/message"
)

// slowReturn has a node catch up over a slow link, with or without its disk, while the workloads keep writing.
func slowReturn(r *run) {
	id := r.victims()[0]
	missed := make([]byte, 2<<20)
	_, _ = rand.Read(missed) // it cannot fail
	r.calm()                 // ends the background faults
	r.fault("kill node %s, which returns over a slow link", id)
	r.Kill(id)

	var block message.Allocation
	r.await("write what the node misses", func(ctx context.Context) (err error) {
		block, err = r.admin.Malloc(ctx, uint64(len(missed)))
		if err == nil {
			_, err = r.admin.WriteAt(ctx, missed, block.Address)
		}
		return err
	})
	defer r.free(block.Address)

	if r.dice.IntN(2) == 0 && r.tolerated() > 0 { // `status` must say that the cluster can afford to lose a node
		r.operate("replace the disk of node "+id.String(), func(ctx context.Context) error { return r.Wipe(ctx, id) })
	}
	r.Host(id).Throttle(1 << 20) // bytes a second, on each connection to the node
	defer r.Host(id).Throttle(0) // no limit
	r.restart(id)
	r.awaitHealth()
}

// shortLogs makes leaders take Raft snapshots so often that they want to truncate their logs while a node is still catching up.
func shortLogs(s *message.Settings) { s.Thresholds.RaftSnapshotEntries = 60 }
