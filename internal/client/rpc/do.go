package rpc

import (
	"context"
	"slices"
	"time"

	"dmalloc/message"
)

// This file has the ways to send a message to a company. Each numbers the message, and runs a request for it (request.go).

// Do sends m to the company's leader, and retries until it has a final reply or ctx ends. A logged message gets its sequence number
// here and keeps it in all attempts. The reply may be a refusal.
func (cl *Client) Do(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	if !m.Op.Logged() {
		return cl.DoNumbered(ctx, company, m)
	}
	if m.Op == message.BOOT || m.Op == message.ADMIT { // a node that starts or joins announces the newest format that it knows
		m.Value = message.LatestFormat
	}
	if cl.numbering != nil {
		return cl.numbering(ctx, company, m)
	}

	cl = cl.sender(m.Op) // under an idempotency key, operations that are safe to repeat are sent without the key
	cl.AssignSeq(m)
	end := cl.run(ctx, company, m)
	cl.releaseSeq(company, m, end)
	// If a restore has stopped the request, give its number back. A repetition of a keyed request begins after the restore and
	// does not send this message, but its later messages must get the same numbers as those of this call.
	if end.outdated {
		cl.seqs.Reuse(m.Seq)
	}
	return end.answer()
}

// Ask is [Client.Do], but also returns a refusal as an error. The reply is nil only if there was none.
func (cl *Client) Ask(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	a, err := cl.Do(ctx, company, m)
	if err == nil {
		err = a.Err()
	}
	return a, err
}

// DoMovable is Do for a request that any company could serve, such as an allocation. It first gives company c only a part of the
// caller's time, so that time remains for another company if c has no leader. If the request has failed and cannot have been
// applied, the error is [Definite], and the caller may try another company. Otherwise it stays with c for the rest of the time.
func (cl *Client) DoMovable(ctx context.Context, c message.CompanyID, m *message.Message) (*message.Message, error) {
	short, cancel := ctx, context.CancelFunc(func() {})
	if len(cl.Directory().Companies) > 2 { // there is another company besides the directory and c
		if deadline, ok := ctx.Deadline(); ok {
			short, cancel = cl.WithTimeout(ctx, max(time.Second, time.Until(deadline)*2/5))
		}
	}
	defer cancel()

	cl.AssignSeq(m)
	end := cl.run(short, c, m)
	code := message.CodeOf(end.err)
	companyFailed := code == message.Unavailable || (code == message.Timeout && ctx.Err() == nil)
	_, fixed := FixedNode(ctx)
	switch {
	case end.err == nil || fixed: // the answer of a node that the user has chosen is final
	case companyFailed && !end.mayBeApplied:
		end.err = Definite(end.err)
	case ctx.Err() == nil && code != message.Canceled: // only the shortened timeout has expired
		end = cl.resume(ctx, c, m, end)
	}
	cl.releaseSeq(c, m, end)
	return end.answer()
}

// DoNumbered is do for a message that already has a sequence number, or needs none.
func (cl *Client) DoNumbered(ctx context.Context, company message.CompanyID, m *message.Message) (*message.Message, error) {
	return cl.run(ctx, company, m).answer()
}

// Try is DoNumbered, but also reports whether a request that has failed may have been applied.
func (cl *Client) Try(ctx context.Context, c message.CompanyID, m *message.Message) (_ *message.Message, mayBeApplied bool, _ error) {
	end := cl.run(ctx, c, m)
	return end.m, end.mayBeApplied || IsLagging(end.err), end.err
}

// SendTxnOp sends a company an operation whose only argument is a transaction.
func (cl *Client) SendTxnOp(ctx context.Context, c message.CompanyID, op message.Op, txn message.Txn) error {
	m := message.New(op)
	m.Txn = txn
	_, err := cl.Ask(ctx, c, m)
	return err
}

// run sends m until it has a final reply or ctx ends. If a lease covers its bytes, the holder is asked before the leader.
func (cl *Client) run(ctx context.Context, company message.CompanyID, m *message.Message) (end result) {
	if receipts := requestReceipt(ctx, m); receipts != nil { // ctx asks for a receipt
		defer func() { receipts.collect(company, end.m) }()
	}

	r := cl.request(ctx, company, m)
	defer r.close()
	addNameChecks(r.intent.lookups, m) // if an address came from a name, the company must check that name
	if cl.Config.Near && m.Op == message.READ && cl.homeOwns(company) {
		r.route.nearby = cl.Config.Home
	}

	if end, over := r.runAtHolder(ctx); over {
		return end
	}
	if r.intent.listing != nil && !m.Op.Logged() {
		return r.runListed(ctx) // r.run for a listing, which can do without an unavailable company
	}
	return r.run(ctx)
}

// homeOwns reports whether the user's node is an owner of a company.
func (cl *Client) homeOwns(company message.CompanyID) bool {
	c := cl.Directory().Company(company)
	isHome := func(o message.Owner) bool { return o.Node == cl.Config.Home }
	return c != nil && slices.ContainsFunc(c.Owners, isHome)
}
