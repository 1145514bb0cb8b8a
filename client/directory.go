package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// decided is the directory as its company has it now: one consistent read of it.
func (h *Heap) readDirectory(ctx context.Context) (*message.Directory, error) {
	m := message.New(message.DIRECTORY)
	m.Value = 1
	a, err := rpc.Ask(ctx, caller{h}, 0, m)
	if err != nil {
		return nil, err
	}
	d, err := rpc.DecodeDirectory(a.Data)
	if err == nil {
		h.setDirectory(d)
	}
	return d, err
}

// Decided is the directory as a majority of its owners has it.
func (f ForNodes) Decided(ctx context.Context) (*message.Directory, error) {
	return f.h.readDirectory(ctx)
}
