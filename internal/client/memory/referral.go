package memory

import (
	"context"
	"time"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/command/scatter"
	"dmalloc/message"
)

// Every repetition of a keyed allocation asks the same companies in the same order, so that it finds the stored reply to an
// earlier one. On its own, that would put all keyed allocations into the first company. Referrals spread them:
//
//  1. The client sends the request to the company whose turn it is, and names the company that it would prefer.
//  2. The company that was asked allocates nothing. It stores and returns a referral: a reply Elsewhere that names the other
//     company.
//  3. The client sends the request to the company in the referral.
//
// A repetition may prefer yet another company, but it gets the stored referral, and so follows the first call.

// probeTimeout limits the time that a keyed allocation spends on choosing a company.
const probeTimeout = time.Second

// fenceIfKeyed returns a context in which a keyed allocation fails if the heap is restored meanwhile. A restore discards the
// stored referrals. If the allocation went on in the referred company, a repetition would not find it there.
func (mc *Client) fenceIfKeyed(ctx context.Context) context.Context {
	if mc.Repeatable() {
		return multistep.Begin(ctx)
	}
	return ctx
}

// sendReferable sends m, which allocates size bytes, to company c. Under an idempotency key, c may refer it to another company.
// If the result is OutOfMemory, it is always the reply of c.
func (mc *Client) sendReferable(
	ctx context.Context,
	c message.CompanyID,
	m *message.Message,
	size uint64,
	send rpc.SendFunc,
) (*message.Message, error) {
	if !mc.Repeatable() {
		return send(ctx, c, m)
	}

	base := mc.Unkeyed() // it has the real estimates of free space

	// ask sends a copy of m to one company, and updates the estimates from the reply. referral is the company that the client
	// would prefer, encoded for Message.Blocks, or nil.
	ask := func(c message.CompanyID, referral []message.Block) (*message.Message, error) {
		step := *m
		step.Blocks = referral
		if m.Op == message.RESERVE {
			q := m.ReserveRequest()
			q.Home = uint64(c)
			message.Set(&step, q)
		}
		reply, err := send(ctx, c, &step)
		if err != nil {
			return reply, err
		}

		switch {
		case reply.Status == message.Done:
			base.NoteAllocated(c, reply.Size)
			base.noteReply(ctx, c, reply, 0)                // 0: no allocation is still to be subtracted from the estimate
			if m.Op == message.BATCH && reply.Size < size { // a full company skips elements instead of refusing
				base.SetFreeSpace(c, 0)
			}
		case lacksSpace(reply):
			base.SetFreeSpace(c, reply.AllocReply().Largest)
		case reply.Status == message.TooOld && m.Op != message.BATCH: // package batches documents TooOld for a restore
			// If the refusal comes from the fence of fenceIfKeyed, the caller may try again, which TooOld would rule out.
			if multistep.From(ctx).Check(mc.Directory()) != nil {
				return nil, message.Errorf(message.Unavailable, "the heap was restored, or a company recovered, during the allocation; try again with the same key")
			}
		}
		return reply, nil
	}

	reply, err := ask(c, base.referral(ctx, c, size))
	if err != nil || reply.Status != message.Elsewhere {
		return reply, err
	}

	// Follow the referral that c has stored. If that company is full, ask c itself after all. That is a new request, with its own
	// sequence number and no preference, so c does not answer it with the referral.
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

// referral returns the value of Message.Blocks that asks c to refer a request to a better company, or nil if there is no better
// one.
func (mc *Client) referral(ctx context.Context, c message.CompanyID, size uint64) []message.Block {
	to, ok := mc.chooseCompany(scatter.Grouping(ctx), size, nil) // ok is false if no company seems to have the space
	if to == c {
		return nil
	}

	ctx, cancel := mc.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if !ok && c == 1 { // company 1 is asked first, so a request that tries all companies refreshes the estimates only once
		if err := mc.refreshFreeSpace(ctx); err == nil {
			to, ok = mc.chooseCompany(scatter.Grouping(ctx), size, nil)
		}
	}
	if !ok || to == c {
		return nil
	}

	// A stored referral cannot be changed, even if its company is down. So check first, with a read, that the company is
	// available.
	if _, err := mc.Ask(ctx, to, message.New(message.LOOK)); err != nil {
		mc.avoid(to, avoidAfterDoubt)
		return nil
	}
	return []message.Block{{Address: to.Base()}} // a referral names a company by its first address
}
