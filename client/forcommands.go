package client

import (
	"context"

	"dmalloc/client/admin"
	"dmalloc/client/batches"
	"dmalloc/client/mapped"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/membership"
	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// ForCommands has the methods that commands of the shell and routes of the HTTP API need besides those that programs use. Heap embeds
// it. They change between releases.
type ForCommands struct{ h *Heap }

// Ask sends a node a message about the node itself, such as STATUS, and waits for the reply until ctx ends. Unavailable means that
// the node does not respond.
func (f ForCommands) Ask(ctx context.Context, n message.NodeID, m *message.Message) (*message.Message, error) {
	return f.h.RPC.AskNode(ctx, n, m)
}

// Decided returns the current directory, as committed by a majority of its owners.
func (f ForCommands) Decided(ctx context.Context) (*message.Directory, error) {
	return f.h.RPC.Decided(ctx)
}

// Survey reports what survives of a company that has lost its majority. See [admin.Survey].
func (f ForCommands) Survey(ctx context.Context, company message.CompanyID) (Recovery, error) {
	return admin.Survey(ctx, f.h.AdminClient, company)
}

// CheckUpgrade checks that every node supports the newest format. See [admin.CheckUpgrade].
func (f ForCommands) CheckUpgrade(ctx context.Context) error {
	return admin.CheckUpgrade(ctx, f.h.AdminClient)
}

// Raise gives the cluster the latest data format, and returns that format. It fails if a running member lacks it.
func (f ForCommands) Raise(ctx context.Context) (format int, err error) {
	return membership.Raise(ctx, f.h.RPC)
}

// Mapds returns the report of each reachable node that runs a mapd.
func (f ForCommands) Mapds(ctx context.Context) map[message.NodeID]message.MapdReport {
	return mapped.Mapds(ctx, f.h.MapClient)
}

// MallocIn is MallocNamed in a given company. It does not try another one, even if that company is full or unavailable.
func (f ForCommands) MallocIn(ctx context.Context, c message.CompanyID, size uint64, name string) (message.Allocation, error) {
	return f.h.Memory.MallocIn(ctx, c, size, name)
}

// ReadBatchTogether is ReadBatch, but returns one state if it can. See [batches.ReadTogether].
func (f ForCommands) ReadBatchTogether(ctx context.Context, reads []Range) error {
	return batches.ReadTogether(ctx, f.h.BatchClient, reads)
}

// PinAllocation is Lookup. On a Heap from Idempotent it returns the first result that any repetition of the request had.
func (f ForCommands) PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error) {
	return f.h.Memory.PinAllocation(ctx, a)
}

// Pin calls lookUp and returns its result. On a Heap from Idempotent it returns the first result, or final refusal, that any
// repetition of the request had under this label. The result outlasts a restore, so it must not describe the heap.
func (f ForCommands) Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	value, err := lookUp()
	return idempotency.Pin(ctx, f.h.RPC, "caller: "+label, idempotency.Lookup[[]byte]{Value: value, Err: err})
}
