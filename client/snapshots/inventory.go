package snapshots

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// inventory returns each node's copies of all snapshots.
func (sc SnapshotClient) inventory(ctx context.Context, d *message.Directory, timeout time.Duration) [][]message.Copy {
	return askKept[[]message.Copy](ctx, sc.rpc, d, nil, timeout)
}

// copiesOf returns each node's copy of one snapshot. Its cost does not depend on the number or the size of the snapshots.
func (sc SnapshotClient) copiesOf(ctx context.Context, d *message.Directory, id string) []*message.Copy {
	return askKept[*message.Copy](ctx, sc.rpc, d, []byte(id), rpc.StatusTimeout)
}

// askKept asks every node for its copy of the snapshot id, or for all its copies if id is nil. The result is indexed by node, and
// nil for nodes that do not answer within timeout.
func askKept[T []message.Copy | *message.Copy](
	ctx context.Context,
	cl *rpc.Client,
	d *message.Directory,
	id []byte,
	timeout time.Duration,
) []T {
	replies := make([]T, len(d.Nodes))
	var wg sync.WaitGroup
	for _, n := range d.Present() {
		wg.Go(func() {
			m := message.New(message.KEPT)
			m.Data = id
			a, err := cl.Call(ctx, n.ID, m, timeout)
			if err != nil || a.Status != message.Done {
				return
			}
			if err := json.Unmarshal(a.Data, &replies[n.ID]); err != nil {
				replies[n.ID] = nil
			}
		})
	}
	wg.Wait()
	return replies
}
