package client

import (
	"cmp"
	"context"

	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// WithHandles returns a context in which the addresses of these allocations reach nothing else. Once such an allocation has been
// freed, a request for its addresses fails with NotAllocated, and Free with AlreadyFree, even if another allocation has them
// now. The context also does what that of [WithRestoreFence] does, and replaces the handles of ctx.
//
// Every message.Allocation has its handle. WithHandles fails with NotAllocated if two of the handles overlap.
func WithHandles(ctx context.Context, handles ...message.Handle) (context.Context, error) {
	ctx = byname.Begin(ctx)
	for _, h := range handles {
		if err := byname.From(ctx).Hold(h); err != nil {
			return nil, err
		}
	}
	return ctx, nil
}

// handleIn returns the handle of the allocation in a reply with a message.AllocatedReply. Its Txn is zero.
func (h *Heap) handleIn(reply *message.Message, a message.Addr, size uint64) message.Handle {
	serial := cmp.Or(reply.AllocatedReply().Serial, message.UnstampedSerial(reply.Index))
	return h.usable(message.Handle{Address: a, Size: size, Serial: serial})
}

// usable returns x, or the zero Handle while the cluster's format does not allow checks of serials.
func (h *Heap) usable(x message.Handle) message.Handle {
	if h.directory().Format() < message.SerialsFormat {
		return message.Handle{}
	}
	return x
}

// allocationIn returns the allocation in a successful reply to MALLOC, COMMIT, TAKE or DUMP.
func (h *Heap) allocationIn(reply *message.Message) message.Allocation {
	x := message.Allocation{
		Address: reply.Address,
		Size:    reply.Size,
		State:   message.Allocated,
		Blocks:  h.withNodes(reply.Blocks),
		Handle:  h.handleIn(reply, reply.Address, reply.Size),
	}
	if x.Handle.Serial != 0 {
		x.Handle.Txn = reply.Txn
	}
	return x
}
