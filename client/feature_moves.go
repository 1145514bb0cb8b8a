package client

import (
	"context"

	"dmalloc/message"
)

// BeginMove records a planned move of a table's slots in the directory.
func (f ForNodes) BeginMove(ctx context.Context, t *message.Table, slots []int, to message.CompanyID) error {
	return f.h.keys.BeginMove(ctx, t, slots, to)
}

// FinishMove completes the move that a table has in progress, if any.
func (f ForNodes) FinishMove(ctx context.Context, table string) error {
	return f.h.keys.FinishMove(ctx, table)
}

// RepairTable makes the companies agree again on who owns a table's keys, after one of them was recovered.
func (f ForNodes) RepairTable(ctx context.Context, table string) error {
	return f.h.keys.RepairTable(ctx, table)
}
