package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/message"
)

// readDirectory returns the current directory, with a linearizable read from its company.
func (h *Heap) readDirectory(ctx context.Context) (*message.Directory, error) {
	m := message.New(message.DIRECTORY)
	known := h.directory()
	m.Value = message.DirectoryLinearizable
	a, err := rpc.Ask(ctx, caller{h}, 0, m)
	if err != nil {
		return nil, err
	}

	d, err := rpc.DecodeDirectory(a.Data)
	if err == nil && d.Epoch < known.Epoch { // the cluster has been rolled back to copies of its data directories
		for x := h; x != nil; x = x.parent {
			x.dir.CompareAndSwap(known, d)
		}
		for c := range h.leaders { // their terms have gone back too
			h.leaders[c].Store(nil)
		}
	}
	h.setDirectory(d)
	return d, err
}

// Decided returns the current directory, as committed by a majority of its owners.
func (f ForNodes) Decided(ctx context.Context) (*message.Directory, error) {
	return f.h.readDirectory(ctx)
}
