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

type sendFunc func(context.Context, message.CompanyID, *message.Message) (*message.Message, error)

// fenceIfKeyed stops a keyed allocation at a restore. That discards the stored replies which have led it to a company, so a retry
// would not find what it allocates there afterwards.
func fenceIfKeyed(ctx context.Context, h *Heap) context.Context {
	if h.seqs.Pinned {
		return multistep.Begin(ctx)
	}
	return ctx
}

// sendReferable sends m, which allocates size bytes, to company c. Under a key, another company may serve it, but OutOfMemory is
// always the reply of c.
func (h *Heap) sendReferable(ctx context.Context, c message.CompanyID, m *message.Message, size uint64, send sendFunc) (*message.Message, error) {
	if !h.seqs.Pinned {
		return send(ctx, c, m)
	}
	base := h.unkeyed() // it has the real estimates of free space
	ask := func(c message.CompanyID, referral []message.Block) (*message.Message, error) {
		step := *m
		if step.Blocks = referral; m.Op == message.RESERVE {
			step.Value = uint64(c) // the reservation's home
		}
		a, err := send(ctx, c, &step)
		if err == nil && a.Status == message.Done {
			base.noteAllocated(c, a.Size)
			base.noteReply(ctx, c, a, 0)
			if m.Op == message.BATCH && a.Size < size { // a full company skips elements instead of refusing
				base.setFreeSpace(c, 0)
			}
		} else if err == nil && lacksSpace(a) {
			base.setFreeSpace(c, a.AllocReply().Largest)
		} else if err == nil && a.Status == message.TooOld && m.Op != message.BATCH && multistep.From(ctx).Check(h.directory()) != nil {
			return nil, message.Errorf(message.Unavailable, "the heap was restored, or a company recovered, during the allocation; try again with the same key")
		}
		return a, err
	}
	a, err := ask(c, base.referral(ctx, c, size))
	if err != nil || a.Status != message.Elsewhere {
		return a, err
	}
	to, _ := a.Address.Company()
	if a, err = ask(to, nil); err != nil || !lacksSpace(a) {
		return a, err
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
	if !ok && c == 1 && h.refreshFreeSpace(ctx) == nil { // once is enough for a request that tries all companies
		to, ok = h.chooseCompany(size, nil)
	}
	if !ok || to == c {
		return nil
	}
	if _, err := rpc.Ask(ctx, caller{h}, to, message.New(message.LOOK)); err != nil { // a referral is final, even during an outage
		h.avoid(to, avoidAfterDoubt)
		return nil
	}
	return []message.Block{{Address: to.Base()}}
}
