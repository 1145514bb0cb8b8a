package client

import (
	"cmp"
	"context"
	"time"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// Idempotent returns a Heap for a single request that changes something, with id as its idempotency key. If the request is repeated
// with the same id, even by another process, it is applied once and has the same outcome. Choose the id at random and keep it until
// the request has succeeded.
//
// docs/reference/retries.md lists the changes that this covers, and how long the cluster remembers an id. Other changes fail
// with InvalidArgument, unless they are safe to repeat.
func (h *Heap) Idempotent(id message.ClientID) *Heap { return h.IdempotentAttempt(id, Attempt{}) }

// Attempt describes one attempt at a request with an idempotency key.
type Attempt struct {
	// Timed declares that every attempt at the request sets Age. The cluster then never applies it twice, however late a retry
	// comes and however busy the cluster is: a retry whose result may have been evicted fails with TooOld.
	Timed bool
	// Age is the time since the first attempt began, and 0 in the first attempt.
	Age time.Duration
	// Caller identifies the user for whom a server sends the request. The cluster forgets the busiest caller's keys first.
	// By default, each client is one caller.
	Caller string
}

// IdempotentAttempt is Idempotent for a caller that knows when it first sent the request, or that serves several users.
func (h *Heap) IdempotentAttempt(id message.ClientID, a Attempt) *Heap {
	const repeatable = true
	k := h.derive(id, repeatable)
	k.key = &idempotency.Key{ID: id}
	// derive has copied h's attempt. If that has a key already, k serves one step of h's request, and keeps that attempt.
	if !k.attempt.Keyed() {
		user := cmp.Or(a.Caller, string(h.id[:])) // by default, the client itself
		k.attempt = idempotency.NewAttempt(id, user, a.Timed, a.Age)
	}
	return k
}

// derive returns a Heap with another client id that shares the connections and caches of h. If repeatable is set, companies keep
// all their replies to that Heap, because another process may send the same requests under the same id and sequence numbers.
func (h *Heap) derive(id message.ClientID, repeatable bool) *Heap {
	h.mu.Lock()
	defer h.mu.Unlock()

	k := &Heap{
		cfg:        h.cfg,
		id:         id,
		parent:     h.unkeyed(),
		leaders:    h.leaders,
		notice:     h.notice,
		latency:    h.latency,
		holds:      h.holds,
		leases:     h.leases,
		prealloc:   h.prealloc,
		background: h.background,
		requests:   h.requests,
		attempt:    h.attempt,
	}
	k.keys.ShareRoutes(&h.keys) // the cached locations of table keys
	k.bind(h)

	d := h.directory()
	k.dir.Store(d)
	k.trace.Store(h.trace.Load())
	k.seqs.Reset()
	k.seqs.Keyed = repeatable
	k.freeSpace.Repeatable = repeatable // every repetition must try the companies in the same order
	k.freeSpace.Learn(d)
	return k
}

// unkeyed returns the long-lived Heap that h is derived from, or h itself. It has no idempotency key, so each repetition of a
// request really executes the steps that go through it, instead of getting stored replies.
func (h *Heap) unkeyed() *Heap {
	if h.parent != nil {
		return h.parent
	}
	return h
}

// sender returns the Heap under whose client ID a logged operation is sent: h itself, or the unkeyed Heap.
//
// A repetition of a keyed request finds the stored replies by their sequence numbers, so it must number its messages exactly as
// the first call did. But one call may have to commit or abort a transaction, its own or one that blocks it, and another may
// not. Such operations therefore go through the unkeyed Heap. They are safe to repeat, because their transaction ID identifies
// them. These operations stay under the key:
//
//   - those that are not safe to apply twice (evicted.AtMostOnce), and changes of the directory;
//   - FINISH, which only ever follows the request's own change.
func (h *Heap) sender(op message.Op) *Heap {
	if h.key == nil || evicted.AtMostOnce(op) || op == message.FINISH || op.Spec().Target == message.ToDirectory {
		return h
	}
	return h.unkeyed()
}

// PinAllocation is Lookup. On a Heap from Idempotent it returns the first result that any repetition of the request had. TooOld
// means that the allocation's company has been restored or recovered since.
func (f ForNodes) PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Allocation{}, err
	}
	if f.h.key == nil {
		return f.h.unkeyed().Lookup(ctx, a)
	}

	// PinLookup also needs the allocation's company, as the directory described it before the lookup. With its generation, the
	// directory detects a later restore.
	lookUp := func() (x message.Allocation, _ *message.Company, err error) {
		d, err := f.h.readDirectory(ctx)
		if err != nil {
			return x, nil, err
		}
		x, err = f.h.unkeyed().Lookup(ctx, a)
		return x, rpc.CompanyIn(d, a), err
	}
	return idempotency.PinLookup(ctx, caller(f), "allocation "+a.String(), lookUp)
}

// Pin calls lookUp and returns its result. On a Heap from Idempotent it returns the first result, or final refusal, that any
// repetition of the request had under this label. The result outlasts a restore, so it must not describe the heap.
func (f ForNodes) Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	return idempotency.Pin(ctx, caller(f), "caller: "+label, lookUp)
}
