package client

import (
	"context"
	"maps"
	"slices"

	"dmalloc/client/internal/scope"
	"dmalloc/client/jobs"
	"dmalloc/client/registers"
	"dmalloc/message"
)

// FindJob returns the job module that has the given name. NoSuchJob means that there is none.
func (f ForNodes) FindJob(ctx context.Context, name string) (message.Job, error) {
	return jobs.Find(ctx, f.h.JobClient, name)
}

// JobModule reads the bytes of a module and checks their SHA-256. NoSuchJob means that they differ from what was added.
func (f ForNodes) JobModule(ctx context.Context, job message.Job) ([]byte, error) {
	return jobs.Module(ctx, f.h.JobClient, job)
}

// UnlistedJobPieces returns the registers that seem to hold a piece of a module which d does not list. Modules are stored in
// registers, one piece in each.
func (f ForNodes) UnlistedJobPieces(ctx context.Context, d *message.Directory) ([]message.RegisterID, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	pieces := registers.StoredPieces(ctx, f.h.RegisterClient)
	for _, job := range d.Jobs {
		for _, id := range jobs.Pieces(job) {
			delete(pieces, id)
		}
	}
	return slices.Collect(maps.Keys(pieces)), ctx.Err()
}

// EmptyJobPiece empties a register that UnlistedJobPieces has returned. It reads the register first, because a lying replica may
// have reported one that does not exist, and the write would create it.
func (f ForNodes) EmptyJobPiece(ctx context.Context, id message.RegisterID) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	piece, err := caller(f).ReadModulePiece(ctx, id)
	if message.CodeOf(err) == message.NotWritten {
		return nil
	}
	if err != nil || len(piece) == 0 {
		return err
	}
	return caller(f).WriteModulePiece(ctx, id, nil)
}

// The methods of caller below implement jobs.Backend, which documents them.

func (c caller) FirstNode() message.NodeID { return c.h.startNode() }

func (c caller) ReadModulePiece(ctx context.Context, id message.RegisterID) ([]byte, error) {
	r, err := registers.Read(ctx, c.h.RegisterClient, id)
	return r.Value, err
}

func (c caller) WriteModulePiece(ctx context.Context, id message.RegisterID, piece []byte) error {
	_, err := registers.Write(ctx, c.h.RegisterClient, id, piece)
	return err
}
