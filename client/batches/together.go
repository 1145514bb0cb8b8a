package batches

import (
	"context"
	"slices"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/byname"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// ReadTogether is ReadBatch, but returns one state if all addresses come from the same name or handle and no element fails.
// Like a large read, it then ends the write-back leases between its ranges, unless one reply has served them all. Conflict means
// that the memory kept changing. The guarantee holds from message.CatchUpFormat on.
func ReadTogether(ctx context.Context, bc BatchClient, reads []Range) error {
	if scope.Active(ctx) || len(reads) < 2 { // these are one state anyway
		return bc.ReadBatch(ctx, reads)
	}

	ctx = multistep.Begin(ctx) // a restore between the requests must fail the read
	requests, err := bc.read(ctx, reads)
	if err != nil || requests == 1 || bc.memory.Directory().Format() < message.CatchUpFormat {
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

	return bc.memory.ReadTogether(ctx, memory.Ranges{
		Address: from,
		Size:    uint64(to - from),
		Overlaps: func(a message.Addr, n uint64) bool {
			return slices.ContainsFunc(reads, func(r Range) bool { return len(overlap(r, a, n)) > 0 })
		},
		Read: func() error { return bc.ReadBatch(ctx, reads) },
		Update: func(changed []byte, at message.Addr) {
			for _, r := range reads {
				if p := overlap(r, at, uint64(len(changed))); len(p) > 0 {
					copy(p, changed[max(r.Address, at)-at:])
				}
			}
		},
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
