package client

import (
	"context"

	"dmalloc/client/internal/scope"
	"dmalloc/client/snapshots"
)

// VerifySnapshots has the nodes read their copies of a snapshot, or of message.AllSnapshots. Call it before a step that relies on
// the copies that KeptSnapshots or Status count.
func (f ForNodes) VerifySnapshots(ctx context.Context, id string) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return snapshots.VerifyCopies(ctx, f.h.SnapshotClient, id)
}
