package client

import (
	"context"
	"time"

	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// decided is the directory as its company has it now: one consistent read of it.
func (h *Heap) decided(ctx context.Context) (*message.Directory, error) {
	m := message.New(message.DIRECTORY)
	m.Value = 1
	a, err := h.do(ctx, 0, m)
	if err == nil {
		err = a.Err()
	}
	if err != nil {
		return nil, err
	}
	d, err := decodeDirectory(a.Data)
	if err == nil {
		h.setDirectory(d)
	}
	return d, err
}

// Decided is the directory as a majority of its owners has it.
func (f ForNodes) Decided(ctx context.Context) (*message.Directory, error) { return f.h.decided(ctx) }

// current takes in the directory before a view of all companies is put together: which of them there are is part of the
// answer. Where its company cannot say so soon, the newest that any node has must do: the others may serve.
func (h *Heap) current(ctx context.Context) *message.Directory {
	soon, cancel := context.WithTimeout(ctx, statusWait)
	defer cancel()
	if _, err := h.decided(soon); err != nil {
		h.newest(ctx)
	}
	return h.directory()
}

// publish waits until the nodes that answer know this client's directory. A node that is asked for a newer one fetches it.
func (h *Heap) publish(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	d := h.directory()
	_ = wait.Each(d.Nodes, func(n message.Node) error { // the others hear of it later
		for !n.Gone {
			m := message.New(message.DIRECTORY)
			m.Epoch = d.Epoch
			if a, err := h.call(ctx, n.ID, m, statusWait); err != nil || a.Status != message.Done || a.Epoch >= d.Epoch || !wait.Sleep(ctx, 2*time.Millisecond) {
				break
			}
		}
		return nil
	})
}
