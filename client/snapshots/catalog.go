package snapshots

import (
	"context"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/image"
	"dmalloc/internal/core/past"
	"dmalloc/message"
)

// Snapshots lists the cluster's snapshots, oldest first.
func (sc SnapshotClient) Snapshots(ctx context.Context) ([]message.Snapshot, error) {
	d, err := sc.backend.Decided(ctx)
	if err != nil {
		return nil, err
	}
	return d.Snapshots, nil
}

// FindSnapshot returns the one snapshot whose ID starts with prefix, or the newest one for message.LastSnapshot.
func (sc SnapshotClient) FindSnapshot(ctx context.Context, prefix string) (message.Snapshot, error) {
	all, err := sc.Snapshots(ctx)
	if err != nil {
		return message.Snapshot{}, err
	}
	return message.FindSnapshot(all, prefix)
}

// DropSnapshot removes a snapshot. The nodes then delete the chunks that no other snapshot needs.
func (sc SnapshotClient) DropSnapshot(ctx context.Context, id string) error {
	m := message.New(message.FORGET)
	m.Data = []byte(id)
	return idempotency.Once(ctx, sc.backend, message.FORGET, func(b Backend) error { return b.Commit(ctx, m) })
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
	d := sc.backend.Directory()
	var nodes []message.NodeID
	for _, n := range d.Present() {
		nodes = append(nodes, n.ID)
	}
	return past.Open(NewChunkReader(ctx, sc, nodes), name)
}
