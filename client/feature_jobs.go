package client

import (
	"context"

	"dmalloc/client/jobs"
	"dmalloc/client/registers"
	"dmalloc/message"
)

// FindJob returns the module of a name. NoSuchJob means that there is none.
func (f ForNodes) FindJob(ctx context.Context, name string) (message.Job, error) {
	return jobs.Find(ctx, f.h.JobClient, name)
}

// JobModule reads the bytes of a module and checks their SHA-256. NoSuchJob means that they differ from what was added.
func (f ForNodes) JobModule(ctx context.Context, job message.Job) ([]byte, error) {
	return jobs.Module(ctx, f.h.JobClient, job)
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
