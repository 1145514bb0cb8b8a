package workload

import (
	"context"

	"dmalloc/client"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/lab/history"
	"dmalloc/message"
)

// access reads or changes the word at an address.
type access func(ctx context.Context, h *client.Heap, a message.Addr) error

// accesses lists every kind of request that can follow the lookup of a name.
func accesses() []access {
	word := encodeWord(1)
	return []access{
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			return h.ReadAt(ctx, make([]byte, len(word)), a)
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			_, err := h.WriteAt(ctx, word, a)
			return err
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			_, _, err := h.CompareAndSwap(ctx, a, 0, 1)
			return err
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			_, err := h.FetchAdd(ctx, a, 1)
			return err
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			return h.ReadBatch(ctx, []client.Range{{Address: a, Data: make([]byte, len(word))}})
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			return h.WriteBatch(ctx, []client.Range{{Address: a, Data: word}})
		},
		func(ctx context.Context, h *client.Heap, a message.Addr) error {
			return h.Atomically(ctx, func(tx *client.Tx) error { return tx.Add(a, 1) })
		},
	}
}

// lateAccess checks that a request by name cannot outlive the name. Such a request first looks up the address, and then accesses
// it. The scenario makes the lookup, removes the name or frees its block, and only then makes the access. That must fail,
// whichever allocation has the address by then.
func lateAccess(s *scenario) {
	const size = 64
	named := block{content: letters(s.value(), size)}
	named.address = s.step(newHTTP("POST /v1/malloc").withBody(`{"size":%d,"name":%q}`, size, s.id)).Address
	s.step(newHTTP("POST /v1/transactions").withBody(`{"do":[{"write":{"address":%q,"value":%q}}]}`, s.id, named.content))
	s.expectBody(newHTTP("GET /v1/memory/%s", s.id), string(named.content))

	var reference message.Reference // the result of the lookup, which the later access carries
	s.throughGo(history.Read, "look up", func(ctx context.Context, h *client.Heap) error {
		ctx = client.WithRestoreFence(ctx) // this context remembers its lookups of names, and byname.From returns them
		a, err := h.Named(ctx, s.id)
		reference, _ = byname.From(ctx).At(a)
		return err
	})

	// successor is the block that the late access must not damage. If only the name is removed, it certainly has the same
	// address. After a free, a new allocation gets that address only by chance.
	successor := named
	if s.rng.IntN(2) == 0 {
		s.step(newHTTP("DELETE /v1/names/%s", s.id))
	} else {
		s.free(named)
		successor.address = s.step(newHTTP("POST /v1/malloc").withBody(`{"size":%d}`, size)).Address
		s.fill(successor)
	}
	defer s.free(successor)

	all := accesses()
	late := all[s.rng.IntN(len(all))]
	refused := false
	s.throughGo(history.Write, "late access by name", func(ctx context.Context, h *client.Heap) error {
		// Access a word within the block, with a context that has made the earlier lookup.
		err := late(byname.Begin(ctx, reference), h, reference.Address+8)
		refused = message.CodeOf(err) == message.NotAllocated
		if refused {
			return nil
		}
		return err
	})
	s.expect(refused, "a request by name reached %s after the name had ended", reference.Address)
	s.expectBody(successor.read(), string(successor.content))
}
