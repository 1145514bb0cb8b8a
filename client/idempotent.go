package client

import (
	"context"

	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// Idempotent returns a Heap for a single request that changes something, with id as its idempotency key. If the request is repeated
// with the same id, even by another process, it is applied once and has the same outcome. Choose the id at random and keep it until
// the request has succeeded.
//
// docs/reference/retries.md lists the changes that this covers, and how long the cluster remembers an id. Other changes fail
// with InvalidArgument, unless they are safe to repeat.
func (h *Heap) Idempotent(id message.ClientID) *Heap { return h.IdempotentAttempt(id, Attempt{}) }

// Attempt describes one attempt at a request with an idempotency key. It has these fields:
//
//   - Timed declares that every attempt at the request sets Age. The cluster then never applies it twice, however late a retry
//     comes and however busy the cluster is: a retry whose result may have been evicted fails with TooOld.
//   - Age is the time since the first attempt began, and 0 in the first attempt.
//   - Caller identifies the user for whom a server sends the request. The cluster forgets the busiest caller's keys first.
type Attempt = rpc.Attempt

// IdempotentAttempt is Idempotent for a caller that knows when it first sent the request, or that serves several users.
func (h *Heap) IdempotentAttempt(id message.ClientID, a Attempt) *Heap {
	return h.derive(h.RPC.WithAttempt(id, a))
}

// Repeated is the result of a change that Again has retried. Op determines which fields are set.
type Repeated struct {
	Op         message.Op         // MALLOC, ADD or CAS
	Allocation message.Allocation // of MALLOC
	Value      uint64             // the value of the 8 bytes before ADD or CAS
	Swapped    bool               // by CAS
}

// InDoubt returns the sequence number of the last Malloc, FetchAdd or CompareAndSwap that failed with an unknown outcome, or 0 if
// there is none.
func (h *Heap) InDoubt() uint64 { return h.RPC.InDoubt() }

// Again retries the change that InDoubt reports. The change is applied at most once, however often it is retried. The client
// forgets it after a few hundred other changes. InvalidArgument means that no change is in doubt.
func (h *Heap) Again(ctx context.Context) (Repeated, error) {
	op, reply, err := h.RPC.Again(ctx)
	if err != nil {
		return Repeated{}, err
	}

	// Build the result that the original call would have returned.
	r := Repeated{Op: op, Value: reply.WordReply().Old, Swapped: reply.WordReply().Changed}
	switch {
	case reply.Status == message.Elsewhere: // another company stores the bytes, and the request was never sent there
		return r, message.Errorf(message.Unavailable, "the original request was not applied; run the command again")
	case reply.Status != message.Done:
		return r, reply.Err()
	case op == message.MALLOC || op == message.COMMIT: // COMMIT creates a spanning allocation
		return Repeated{Op: message.MALLOC, Allocation: h.Memory.Complete(reply.Allocation())}, nil
	}
	return r, nil
}
