package rpc

import (
	"context"
	"time"

	"dmalloc/internal/client/scope"
	"dmalloc/message"
)

// This file lets a program retry a change whose outcome is unknown. The Client stores the last such message in cl.inDoubt, and
// cl.seqs keeps its sequence number reserved for a while. A retry is safe only as long as cl.seqs.Keeps reports that number.

// inDoubtRequest is a change whose outcome is unknown and that must not be applied twice. It keeps its sequence number, so that the
// company can deduplicate a retry.
type inDoubtRequest struct {
	company message.CompanyID
	m       message.Message
	since   time.Time // when the age in m.Attempt was measured
}

// noDoubt is a nil that an atomic.Value can hold.
var noDoubt *inDoubtRequest

// InDoubt returns the sequence number of the change that Again would retry, or 0 if there is none.
func (cl *Client) InDoubt() uint64 {
	if d, _ := cl.inDoubt.Load().(*inDoubtRequest); d != nil && cl.seqs.Keeps(d.m.Seq) {
		return d.m.Seq
	}
	return 0
}

// Again retries the change that InDoubt reports, and returns its operation and the reply.
func (cl *Client) Again(ctx context.Context) (message.Op, *message.Message, error) {
	if err := scope.Refuse(ctx); err != nil {
		return 0, nil, err
	}

	doubt, _ := cl.inDoubt.Swap(noDoubt).(*inDoubtRequest)
	if doubt == nil || !cl.seqs.Keeps(doubt.m.Seq) {
		return 0, nil, message.Errorf(message.InvalidArgument, "nothing to retry: no request has an unknown outcome")
	}

	// Send the same message under the same sequence number. Only its age has changed.
	m := doubt.m
	m.Attempt = m.Attempt.After(time.Since(doubt.since))
	end := cl.resume(ctx, doubt.company, &m, result{mayBeApplied: true})
	cl.releaseSeq(doubt.company, &m, end)
	return m.Op, end.m, end.err
}

// resume continues a request that has ended without a reply. The message keeps its sequence number.
func (cl *Client) resume(ctx context.Context, company message.CompanyID, m *message.Message, earlier result) result {
	receipts := requestReceipt(ctx, m)
	r := cl.request(ctx, company, m)
	defer r.close()
	if earlier.mayBeApplied {
		r.outcome.record(endUnfinished)
	}

	end := r.run(ctx)
	receipts.collect(company, end.m)
	return end
}

// releaseSeq releases the sequence number of m. If the outcome is unknown and Again can retry m, it keeps m as in doubt instead.
func (cl *Client) releaseSeq(company message.CompanyID, m *message.Message, end result) {
	// Spec().InDoubt marks the operations that Again supports. A keyed request is retried with its key instead.
	retriable := end.inDoubt() && m.Op.Spec().InDoubt && !cl.seqs.Keyed
	if !retriable {
		cl.seqs.End(m.Seq)
		return
	}
	cl.seqs.Keep(m.Seq)
	cl.inDoubt.Store(&inDoubtRequest{company: company, m: *m, since: time.Now()})
}

// ResolveInDoubt cleans up after a transaction whose commit message m got no reply, although a later OUTCOME has shown that the
// home company applied it. If ctx asks for a receipt, m is sent again, because only the stored reply to m identifies the receipt
// (RECEIPT1). That request has its own timeout, so it is made even if ctx has ended.
func (cl *Client) ResolveInDoubt(ctx context.Context, home message.CompanyID, m *message.Message) error {
	if wantsReceipt := requestReceipt(ctx, m) != nil; wantsReceipt {
		ctx, cancel := cl.WithTimeout(context.WithoutCancel(ctx), CleanupTimeout)
		defer cancel()
		send := cl.DoNumbered
		if m.Seq == 0 { // this call never numbered m: an earlier call with the same idempotency key has committed it
			send = cl.Do
		}
		reply, err := send(ctx, home, m)
		if err != nil || reply.Status != message.Done {
			return message.Errorf(message.Timeout, "the change was applied, but company %s did not return its receipt", home)
		}
	}

	// The outcome is known now, so Again has nothing to retry.
	doubt, _ := cl.inDoubt.Load().(*inDoubtRequest)
	if doubt == nil || doubt.m.Seq != m.Seq {
		return nil
	}
	if cl.inDoubt.CompareAndSwap(doubt, noDoubt) {
		cl.seqs.End(m.Seq)
	}
	return nil
}
