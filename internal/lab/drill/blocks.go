package drill

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"time"

	"dmalloc/client"
	"dmalloc/message"
)

// maxBlockRequests is how many mallocs or frees a blockSet has in progress. During faults, each may wait for a leader.
const maxBlockRequests = 16

// blockSet holds the allocations of the probes or the filler. It retries each request under one idempotency key until it is
// answered. So a retried malloc does not leak a block, and a retried free does not free an address that another client has been
// given since. One goroutine uses it.
type blockSet struct {
	heap    *client.Heap
	timeout time.Duration // of one attempt
	held    []message.Addr
}

// take allocates a block of each size, and skips the sizes for which there is no space. The caller cannot choose the company of
// a block, because that depends on the malloc's random idempotency key.
func (b *blockSet) take(ctx context.Context, sizes []uint64) error {
	got := make([]message.Addr, len(sizes))
	err := b.each(ctx, len(sizes), func(ctx context.Context, h *client.Heap, i int) error {
		a, err := h.Malloc(ctx, sizes[i])
		if err == nil {
			got[i] = a.Address
		} else if message.CodeOf(err) == message.OutOfMemory {
			return nil
		}
		return err
	})

	allocated := slices.DeleteFunc(got, func(a message.Addr) bool { return a == 0 })
	b.held = append(b.held, allocated...)
	return err
}

// release frees all blocks.
func (b *blockSet) release(ctx context.Context) error {
	held := b.held
	b.held = nil
	return b.each(ctx, len(held), func(ctx context.Context, h *client.Heap, i int) error {
		return h.Free(ctx, held[i])
	})
}

// blockRequest makes one attempt at request number i.
type blockRequest func(ctx context.Context, h *client.Heap, i int) error

// each sends n requests, and retries each until it succeeds or ctx ends.
func (b *blockSet) each(ctx context.Context, n int, request blockRequest) error {
	var wg sync.WaitGroup
	errs := make([]error, n)
	turns := make(chan struct{}, maxBlockRequests) // a semaphore
	for i := range n {
		turns <- struct{}{}
		wg.Go(func() {
			defer func() { <-turns }()
			key := message.ClientID([]byte(rand.Text()))
			errs[i] = retry(ctx, func() error {
				attempt, cancel := context.WithTimeout(ctx, b.timeout)
				defer cancel()
				return request(attempt, b.heap.Idempotent(key), i)
			})
		})
	}

	wg.Wait()
	return cmp.Or(errs...)
}
