package client

import (
	"context"

	"dmalloc/internal/core/cluster/ring"
	"dmalloc/message"
)

// Deprecated: Use [DocumentRolledBack].
const DocumentFell = DocumentRolledBack

// Deprecated: Use [LauncherEvent].
type Happening = LauncherEvent

// Deprecated: Use [CreatedSnapshot].
type Snapped = CreatedSnapshot

// Deprecated: Use [ForNodes.StopBackground].
func (f ForNodes) Rest() { f.StopBackground() }

// Deprecated: Use [ForNodes.SetFreeSpace].
func (f ForNodes) Roomy(c message.CompanyID, bytes uint64) { f.SetFreeSpace(c, bytes) }

// Deprecated: Use [ForNodes.CommitPlanned].
func (f ForNodes) Carry(ctx context.Context, c ring.Change) error { return f.CommitPlanned(ctx, c) }

// Deprecated: Use [ForNodes.TakeScheduledSnapshot].
func (f ForNodes) SnapOnTime(ctx context.Context, s message.Schedule) error {
	return f.TakeScheduledSnapshot(ctx, s)
}

// Deprecated: Use [ForNodes.AbortRestore].
func (f ForNodes) Void(ctx context.Context, company message.CompanyID, generation, token uint64) error {
	return f.AbortRestore(ctx, company, generation, token)
}
