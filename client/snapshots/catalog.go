package snapshots

import (
	"context"
	"time"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/image"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// Snapshots lists the cluster's snapshots in the order in which they were taken or loaded.
func (sc SnapshotClient) Snapshots(ctx context.Context) ([]message.Snapshot, error) {
	d, err := sc.rpc.Decided(ctx)
	if err != nil {
		return nil, err
	}
	return d.Snapshots, nil
}

// FindSnapshot returns the one snapshot whose ID starts with prefix, or the last one in the list for message.LastSnapshot.
func (sc SnapshotClient) FindSnapshot(ctx context.Context, prefix string) (message.Snapshot, error) {
	all, err := sc.Snapshots(ctx)
	if err != nil {
		return message.Snapshot{}, err
	}
	return message.FindSnapshot(all, prefix)
}

// listTimeout is half the time for which the nodes keep a snapshot that the directory does not list.
const listTimeout = time.Minute

// addToList commits a change of the directory that lists a snapshot which was just stored. It gives up after
// listTimeout, because a later success could list a snapshot that the nodes have already deleted.
func (sc SnapshotClient) addToList(ctx context.Context, op message.Op, change any) error {
	ctx, done := wait.Step(ctx)
	defer done()
	limited, cancel := sc.rpc.WithTimeout(ctx, listTimeout)
	defer cancel()

	err := sc.rpc.Change(limited, op, change)
	hitFixedLimit := err != nil && limited.Err() != nil && ctx.Err() == nil
	if hitFixedLimit {
		return message.Errorf(message.Timeout, "the directory did not confirm the snapshot within the fixed limit of %.0f s; "+
			"run `status` to check the cluster, and `snap ls` to see whether the snapshot exists", listTimeout.Seconds())
	}
	return err
}

// DropSnapshot removes a snapshot. The nodes then delete the chunks that no other snapshot needs. Busy means that it is the
// undo snapshot of a restore that has not finished.
func (sc SnapshotClient) DropSnapshot(ctx context.Context, id string) error {
	m := message.New(message.FORGET) // removes the snapshot from the directory's list
	m.Data = []byte(id)
	return idempotency.Once(ctx, sc.rpc, message.FORGET, func(cl *rpc.Client) error {
		d, err := cl.Decided(ctx)
		if err != nil {
			return err
		}
		if r := d.Restoring; r != nil && r.Undo.ID == id {
			return message.Errorf(message.Busy, "snapshot %.8s is needed until the registers of snapshot %.8s are restored; "+
				"nothing was changed; run `status` to check on that restore", id, r.Undo.Undoes)
		}
		return cl.ChangeDirectory(ctx, m)
	})
}

// Past opens a snapshot for reading. The reader fetches chunks from the nodes on demand, until ctx ends.
func (sc SnapshotClient) Past(ctx context.Context, id string) (*past.Heap, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	var name image.Name
	if err := name.UnmarshalText([]byte(id)); err != nil {
		return nil, err
	}

	d := sc.rpc.Directory()
	var nodes []message.NodeID
	for _, n := range d.Present() {
		nodes = append(nodes, n.ID)
	}
	return past.Open(NewChunkReader(ctx, sc, nodes), name)
}
