package workload

import (
	"cmp"
	"context"
	"time"

	"dmalloc/client"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// handleAccesses lists every kind of request that can carry a handle.
func handleAccesses() []access {
	return append(accesses(),
		func(ctx context.Context, h *client.Heap, a message.Addr) error { return h.Free(ctx, a) },
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return tx.Free(a) })
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			_, err := h.Lease(ctx, a, "r", 200*time.Millisecond)
			return err
		},
	)
}

// httpAccesses lists HTTP requests that carry a handle, in the path or in the body.
func httpAccesses(h message.Handle) []httpRequest {
	return []httpRequest{
		newHTTP("GET /v1/memory/%s", h),
		newHTTP("PUT /v1/memory/%s", h).withBody("stale"),
		newHTTP("POST /v1/memory/%s/add", h).withBody(`{"delta":1}`),
		newHTTP("POST /v1/memory/%s/cas", h).withBody(`{"old":0,"new":1}`),
		newHTTP("GET /v1/allocations/%s", h),
		newHTTP("DELETE /v1/allocations/%s", h),
		newHTTP("POST /v1/transactions").withBody(`{"do":[{"write":{"address":"%s+8","value":"stale"}}]}`, h),
		newHTTP("POST /v1/transactions").withBody(`{"do":[{"free":{"address":"%s"}}]}`, h),
	}
}

// UseStaleHandle sends a request with the handle of an allocation that has ended. choice selects the kind of request, and may be
// any number that is not negative. It reports whether the request has reached some allocation, which violates WORKLOAD13.
func UseStaleHandle(ctx context.Context, h *client.Heap, ended message.Allocation, choice int) (reached bool, err error) {
	ctx, err = client.WithHandles(ctx, ended.Handle)
	if err != nil {
		return false, err
	}
	all := handleAccesses()
	err = all[choice%len(all)](ctx, h, ended.Address)
	if code := message.CodeOf(err); code == message.NotAllocated || code == message.AlreadyFree {
		return false, nil
	}
	return err == nil, err
}

// staleHandle checks that a handle cannot outlive its allocation (WORKLOAD13). It ends an allocation, lets another one take its
// address, and then uses the handle. That must fail, and leave the successor intact.
func staleHandle(s *scenario) {
	if s.format < message.SerialsFormat {
		return
	}
	h := oneOf(s.rng, s.heaps[:]...) // one client makes all allocations, so that they tend to go to the same company
	size := oneOf[uint64](s.rng, 48, 3000, 3*message.PageSize)
	ended := oneOf(s.rng, s.allocateAndFree, s.allocateAndAbort)(h, size)

	// Only chance gives a new allocation the same address, so try a few.
	var successors []block
	for reused := false; !reused && len(successors) < 3 && s.running(); {
		b := block{s.allocateWith(h, size).Address, letters(s.value(), int(size))}
		defer s.free(b)
		s.fill(b)
		successors = append(successors, b)
		reused = b.address == ended.Address
	}

	s.step(oneOf(s.rng, httpAccesses(ended.Handle)...), message.NotAllocated, message.AlreadyFree)
	reached := false
	s.throughGo(history.Write, "use a stale handle", func(ctx context.Context, h *client.Heap) (err error) {
		reached, err = UseStaleHandle(ctx, h, ended, s.rng.Int())
		return err
	})
	s.expect(!reached, "a handle reached %s after its allocation had ended", ended.Address)
	for _, b := range successors {
		s.expectBody(b.read(), string(b.content))
	}
}

// allocateWith allocates a block through the client h. The result is zero if that has ended the scenario.
func (s *scenario) allocateWith(h *client.Heap, size uint64) (a message.Allocation) {
	s.throughGo(history.Write, "malloc", func(ctx context.Context, _ *client.Heap) (err error) {
		a, err = h.Malloc(ctx, size)
		return err
	})
	return a
}

// allocateAndFree returns an allocation that it has freed. Until then, its handle must work.
func (s *scenario) allocateAndFree(h *client.Heap, size uint64) message.Allocation {
	a := s.allocateWith(h, size)
	s.throughGo(history.Read, "read by handle", func(ctx context.Context, h *client.Heap) error {
		ctx, err := client.WithHandles(ctx, a.Handle)
		if err != nil {
			return err
		}
		return h.ReadAt(ctx, make([]byte, size), a.Address)
	})
	s.free(block{address: a.Address})
	return a
}

// allocateAndAbort returns the allocation of a transaction that it has aborted.
func (s *scenario) allocateAndAbort(h *client.Heap, size uint64) (a message.Allocation) {
	s.throughGo(history.Write, "malloc and abort", func(ctx context.Context, _ *client.Heap) error {
		session, err := h.Begin(ctx)
		if err != nil {
			return err
		}
		a, err = session.Malloc(ctx, size, client.MallocOptions{})
		return cmp.Or(err, ofLaterCall(session.Abort(ctx)))
	})
	return a
}
