package client

import (
	"context"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/message"
)

// Every attempt at a keyed allocation asks the same companies in the same order, so that it finds the reply to an earlier one. To
// spread such allocations, an attempt that prefers another company has the one that it asks store a referral as its reply. The first
// attempt to arrive thus decides for all, and only stored replies determine which messages follow.

// probeTimeout limits the time that a keyed allocation spends on choosing a company.
const probeTimeout = time.Second

// sendFunc sends a message to a company and returns the reply, as Heap.do does.
type sendFunc func(context.Context, message.CompanyID, *message.Message) (*message.Message, error)

// fenceIfKeyed stops a keyed allocation at a restore. That discards the stored replies which have led it to a company, so a retry
// would not find what it allocates there afterwards.
func fenceIfKeyed(ctx context.Context, h *Heap) context.Context {
	if h.seqs.Keyed {
		return multistep.Begin(ctx)
	}
	return ctx
}

// sendReferable sends m, which allocates size bytes, to company c. Under a key, another company may serve it, but OutOfMemory is
// always the reply of c.
func (h *Heap) sendReferable(
	ctx context.Context,
	c message.CompanyID,
	m *message.Message,
	size uint64,
	send sendFunc,
) (*message.Message, error) {
	if !h.seqs.Keyed {
		return send(ctx, c, m)
	}

	base := h.unkeyed() // it has the real estimates of free space
	ask := func(c message.CompanyID, referral []message.Block) (*message.Message, error) {
		step := *m
		step.Blocks = referral
		if m.Op == message.RESERVE {
			step.Value = uint64(c) // the reservation's home
		}
		reply, err := send(ctx, c, &step)
		if err != nil {
			return reply, err
		}

		switch {
		case reply.Status == message.Done:
			base.noteAllocated(c, reply.Size)
			base.noteReply(ctx, c, reply, 0)
			if m.Op == message.BATCH && reply.Size < size { // a full company skips elements instead of refusing
				base.setFreeSpace(c, 0)
			}
		case lacksSpace(reply):
			base.setFreeSpace(c, reply.AllocReply().Largest)
		case reply.Status == message.TooOld && m.Op != message.BATCH:
			if multistep.From(ctx).Check(h.directory()) != nil {
				return nil, message.Errorf(message.Unavailable, "the heap was restored, or a company recovered, during the allocation; try again with the same key")
			}
		}
		return reply, nil
	}

	reply, err := ask(c, base.referral(ctx, c, size))
	if err != nil || reply.Status != message.Elsewhere {
		return reply, err
	}

	// Follow the referral that c has stored. If that company is full, ask c itself after all.
	referred, _ := reply.Address.Company()
	reply, err = ask(referred, nil)
	if err != nil || !lacksSpace(reply) {
		return reply, err
	}
	return ask(c, nil)
}

// lacksSpace reports whether a company has refused an allocation for its size. With a tag, it was the name that was refused.
func lacksSpace(a *message.Message) bool {
	return a.Status == message.OutOfMemory && a.AllocReply().Tag == 0
}

// referral returns the blocks of a request that c should refer to a better company, or nil if there is none. Older formats ignore
// them, so a client need not have heard of an upgrade.
func (h *Heap) referral(ctx context.Context, c message.CompanyID, size uint64) []message.Block {
	to, ok := h.chooseCompany(size, nil)
	if to == c {
		return nil
	}

	ctx, cancel := rpc.WithTimeout(ctx, caller{h}, probeTimeout)
	defer cancel()
	if !ok && c == 1 { // one refresh is enough for a request that tries all companies
		if err := h.refreshFreeSpace(ctx); err == nil {
			to, ok = h.chooseCompany(size, nil)
		}
	}
	if !ok || to == c {
		return nil
	}

	// A referral is final, even during an outage, so check that the company is available.
	if _, err := rpc.Ask(ctx, caller{h}, to, message.New(message.LOOK)); err != nil {
		h.avoid(to, avoidAfterDoubt)
		return nil
	}
	return []message.Block{{Address: to.Base()}}
}
