package client

import (
	"context"

	"dmalloc/client/internal/kv"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// This file has the methods with which nodes move the slots of tables, and finish changes of tables that a client has left half
// done.

// BeginMove records a move of a table's slots that was planned with the directory d.
func (f ForNodes) BeginMove(ctx context.Context, d *message.Directory, t *message.Table, slots []int, to message.CompanyID) error {
	return kv.BeginMove(ctx, &f.h.keys, d, t, slots, to)
}

// FinishMove completes the move that a table has in progress, if any.
func (f ForNodes) FinishMove(ctx context.Context, table string) error {
	return kv.FinishMove(ctx, &f.h.keys, table)
}

// FinishDrop completes the drop of a table that some company has already marked as dropped. d must have the generation in which
// that company marked it.
func (f ForNodes) FinishDrop(ctx context.Context, d *message.Directory, t *message.Table) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return f.h.keys.FinishDrop(ctx, d, t.Name, t.ID, d.Fence())
}

// FinishSwitch completes a change of a namespace's pager in the company c: it makes c refuse or accept changes of the
// namespace's documents, as the pager now demands. d must have the current generation of c.
func (f ForNodes) FinishSwitch(ctx context.Context, d *message.Directory, namespace string, c message.CompanyID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return f.h.keys.FinishSwitchIn(multistep.At(ctx, d), d, namespace, c)
}

// RepairTable makes the companies agree again on who owns a table's keys, after one of them was recovered.
func (f ForNodes) RepairTable(ctx context.Context, table string) error {
	return kv.RepairSlots(ctx, &f.h.keys, table)
}

// RepairCompany removes the keys of a table that a recovered company has given away. It does not need the other companies.
func (f ForNodes) RepairCompany(ctx context.Context, t *message.Table, c message.CompanyID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	return f.h.keys.RepairIn(ctx, t, c)
}
