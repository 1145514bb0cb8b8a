package client

import (
	"context"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// intent is what the caller has asked for, apart from the message itself. Most of it comes from the values of the caller's context.
//
//	INTENT1  An intent is complete before the first attempt, and does not change afterwards.
//
// The request still reads from the context whatever can change: the deadline, cancellation, and whether a remote caller still
// waits. Two other values of the context are not part of the intent, because they only mark the message and do not affect the
// retries: whether the caller wants a receipt, and the user for whom a node sends the request.
type intent struct {
	scopeErr    error            // not nil if the context carries a transaction or a snapshot; nothing is sent then (SCOPE1)
	lookups     *byname.Lookups  // the names from which the request's addresses may have come; may be nil
	command     *multistep.Fence // nil unless the request is a step of a longer command, which a restore must stop
	listing     *listing.Listing // nil unless the request belongs to a listing, which skips unavailable companies
	confinement rpc.Confinement  // the node that the user has chosen for the request, if any
	trace       func(Event)      // nil unless the Heap is traced

	// forwarded is set if a lease holder sends the request (ForNodes.Forward). The holder handles a Leased reply itself.
	forwarded bool
}

// read fills in the empty intent of a request that h sends with ctx.
func (in *intent) read(ctx context.Context, h *Heap) {
	in.scopeErr = scope.Refuse(ctx)
	in.lookups = byname.From(ctx)
	in.command = multistep.From(ctx)
	in.listing = listing.From(ctx)
	in.confinement = rpc.ConfinementOf(ctx)
	in.trace = h.tracer()
}

// commandFence returns the fence of the caller's command if it applies to the request, and otherwise nil. It does not apply to
// the directory, because a command depends only on the companies that store the heap. It does not apply to ABORT either, because
// a command that the fence has stopped must still release its locks.
func (r *request) commandFence() *multistep.Fence {
	if r.route.company == directoryCompany || r.m.Op == message.ABORT {
		return nil
	}
	return r.intent.command
}
