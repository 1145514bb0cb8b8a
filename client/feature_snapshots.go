package client

import (
	"context"

	"dmalloc/client/mapped"
	"dmalloc/client/names"
	"dmalloc/client/registers"
	"dmalloc/client/snapshots"
	"dmalloc/message"
)

// Aliases for the types of package [snapshots], which documents them. They keep the names under which this package released them.
type (
	CreatedSnapshot = snapshots.CreateResult
	Restored        = snapshots.RestoreResult
	SnapFile        = snapshots.File
	SnapshotCheck   = snapshots.CheckResult
	KeptSnapshot    = snapshots.Status      // a snapshot and the state of its stored copies
	Pieces          = snapshots.ChunkReader // reads the chunks of snapshots from nodes
)

// bindSnapshots connects the snapshot methods to h. Like every bind method it receives the Heap that h is derived from, but
// snapshots share no state with that Heap.
func (h *Heap) bindSnapshots(*Heap) { h.SnapshotClient = snapshots.New(caller{h}) }

// The methods of caller below implement snapshots.Backend and the optional interfaces beside it, which document them.

func (c caller) Settle(ctx context.Context, company, home message.CompanyID, txn message.Txn) error {
	return c.h.Settle(ctx, company, home, txn)
}

func (c caller) SaveMapped(ctx context.Context, companies []message.Company) bool {
	return mapped.Save(ctx, c.h.MapClient, companies)
}

func (c caller) HeldNames(ctx context.Context, d *message.Directory, companies []message.Company) ([]message.Name, error) {
	return names.InSnapshot(ctx, c.h.NameClient, d, companies)
}

func (c caller) HeldLocks(ctx context.Context) (held []message.HeldLock, err error) {
	for from := ""; ; {
		page, next, err := c.h.unkeyed().Locks(ctx, from, 0)
		for _, l := range page {
			held = append(held, message.HeldLock{Name: l.Name, Holder: l.Holder, LeftMS: uint64(l.Left.Milliseconds())})
		}
		if err != nil || next == "" {
			return held, err
		}
		from = next
	}
}

func (c caller) RegisterAddresses(ctx context.Context, pause uint64) ([]uint64, error) {
	return registers.Addresses(ctx, c.h.RegisterClient, pause)
}

func (c caller) ReadQuorum(ctx context.Context, address, pause uint64) ([]byte, message.Tag, error) {
	r, err := registers.ReadQuorum(ctx, c.h.RegisterClient, address, pause)
	return r.Value, r.Tag, err
}

func (c caller) Overwrite(ctx context.Context, address uint64, tag message.Tag, value []byte) error {
	return registers.Overwrite(ctx, c.h.RegisterClient, address, tag, value)
}

func (c caller) ReadNote(ctx context.Context, number uint32) ([]byte, error) {
	return registers.ReadNote(ctx, c.h.RegisterClient, number)
}

func (c caller) EraseNote(ctx context.Context, number uint32) error {
	return registers.EraseNote(ctx, c.h.RegisterClient, number)
}

func (c caller) WholeTables(ctx context.Context, all []message.Table) []message.Table {
	return c.h.keys.WithoutDropped(ctx, all...)
}

// Every returns the interval between the snapshots of a schedule as text, such as "1h", "1h30m" or "20s".
func Every(s message.Schedule) string { return snapshots.FormatInterval(s) }

// Pieces returns a reader that fetches the chunks of snapshots from these nodes, in order of preference.
func (f ForNodes) Pieces(ctx context.Context, nodes []message.NodeID) *Pieces {
	return snapshots.NewChunkReader(ctx, f.h.SnapshotClient, nodes)
}

// KeptElsewhere reports the stored copies of each snapshot as KeptSnapshots does, but ignores the copies on the node except.
func (f ForNodes) KeptElsewhere(ctx context.Context, except message.NodeID) ([]KeptSnapshot, error) {
	return snapshots.StatusExcept(ctx, f.h.SnapshotClient, except)
}

// TakeScheduledSnapshot takes a scheduled snapshot, and removes the scheduled ones that exceed the retention count.
func (f ForNodes) TakeScheduledSnapshot(ctx context.Context, s message.Schedule) error {
	return snapshots.TakeScheduled(ctx, f.h.SnapshotClient, s)
}

// CancelRestores makes the directory refuse every restore that has been planned so far.
func (f ForNodes) CancelRestores(ctx context.Context) error {
	return snapshots.CancelRestores(ctx, f.h.SnapshotClient)
}

// AbortRestore aborts an abandoned restore and releases its freeze on a company, unless the restore has committed.
func (f ForNodes) AbortRestore(ctx context.Context, company message.CompanyID, generation, token uint64) error {
	return snapshots.AbortRestore(ctx, f.h.SnapshotClient, company, generation, token)
}
