package client

import (
	"context"
	"math/rand/v2"
	"slices"

	"dmalloc/client/batches"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// ReadBatchTogether is ReadBatch, but returns one state if all addresses come from the same name or handle and no element fails.
// Like a large read, it then ends the write-back leases between its ranges, unless one reply has served them all. Conflict means
// that the memory kept changing. The guarantee holds from message.CatchUpFormat on.
func (f ForNodes) ReadBatchTogether(ctx context.Context, reads []Range) error {
	h := f.h
	if scope.Active(ctx) || len(reads) < 2 { // these are one state anyway
		return h.ReadBatch(ctx, reads)
	}

	ctx = multistep.Begin(ctx) // a restore between the requests must fail the read
	requests, err := batches.Read(ctx, h.BatchClient, reads)
	if err != nil || requests == 1 || h.directory().Format() < message.CatchUpFormat {
		return err
	}

	from, to := reads[0].Address, reads[0].Address
	for _, r := range reads {
		from = min(from, r.Address)
		to = max(to, r.Address+message.Addr(len(r.Data)))
	}
	if named, ok := byname.From(ctx).At(from); !ok || uint64(to-named.Address) > named.Size {
		return nil
	}

	delay := txBackoff.First
	for range maxSmallReads {
		if err := h.tryReadRanges(ctx, reads, from, uint64(to-from)); err != errTorn {
			return err
		}
		if !wait.Sleep(ctx, rand.N(delay)) {
			break
		}
		delay = txBackoff.Next(delay)
	}
	return tornError(from, uint64(to-from))
}

// tryReadRanges is tryReadLarge for some ranges within the size bytes at a.
func (h *Heap) tryReadRanges(ctx context.Context, reads []Range, a message.Addr, size uint64) error {
	r, err := h.newRangeRead(ctx, a, size)
	if err != nil {
		return err
	}
	r.layout = slices.DeleteFunc(r.layout, func(x extent) bool { // do not depend on a company that has none of the ranges
		return !slices.ContainsFunc(reads, func(read Range) bool { return len(overlap(read, x.Address, x.Size)) > 0 })
	})

	if err := r.begin(ctx); err != nil {
		return err
	}
	if err := h.ReadBatch(ctx, reads); err != nil {
		return err
	}
	return r.validate(ctx, func(changed []byte, at message.Addr) bool {
		for _, read := range reads {
			if p := overlap(read, at, uint64(len(changed))); len(p) > 0 {
				copy(p, changed[max(read.Address, at)-at:])
			}
		}
		return true
	})
}

// overlap returns the part of r.Data that is among the n bytes at a.
func overlap(r Range, a message.Addr, n uint64) []byte {
	from := max(r.Address, a)
	to := min(r.Address+message.Addr(len(r.Data)), a+message.Addr(n))
	if from >= to {
		return nil
	}
	return r.Data[from-r.Address : to-r.Address]
}
