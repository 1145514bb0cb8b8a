package rpc

import (
	"context"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/listing"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/caller"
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
	confinement Confinement      // the node that the user has chosen for the request, if any
	trace       func(Event)      // nil unless the Client is traced
	urgent      bool             // see Urgently

	// forwarded is set if a lease holder sends the request (Client.Forward). The holder handles a Leased reply itself.
	forwarded bool
}

// read fills in the empty intent of a request that cl sends with ctx.
func (in *intent) read(ctx context.Context, cl *Client) {
	in.scopeErr = scope.Refuse(ctx)
	in.lookups = byname.From(ctx)
	in.command = multistep.From(ctx)
	in.listing = listing.From(ctx)
	in.confinement = ConfinementOf(ctx)
	in.trace = cl.Tracer()
	in.urgent = ctx.Value(urgentKey{}) != nil
}

type urgentKey struct{}

// Urgently returns a context whose short requests overtake those that wait for a slow link. It is for renewals, which would
// otherwise wait for a large transfer until a lock or a reservation has expired.
func Urgently(ctx context.Context) context.Context { return context.WithValue(ctx, urgentKey{}, true) }

// commandFence returns the fence of the caller's command if it applies to the request, and otherwise nil. It does not apply to
// the directory, because a command depends only on the companies that store the heap. It does not apply to ABORT either, because
// a command that the fence has stopped must still release its locks.
func (r *request) commandFence() *multistep.Fence {
	if r.route.company == DirectoryCompany || r.m.Op == message.ABORT {
		return nil
	}
	return r.intent.command
}

// identifyUser records in m the user on whose behalf it is sent, which decides access to protected memory. Only the client inside
// a node does that, because it serves many users. Nodes identify all other clients by their connections.
func (cl *Client) identifyUser(ctx context.Context, m *message.Message) {
	if cl.Config.InNode {
		m.Caller = message.Caller(caller.From(ctx).Identity())
	}
}
