package client

import (
	"context"
	"time"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/client/proofs"
	"dmalloc/message"
)

// This file lets a program retry a change whose outcome is unknown. The Heap stores the last such message in h.inDoubt, and
// h.seqs keeps its sequence number reserved for a while. A retry is safe only as long as h.seqs.Keeps reports that number.

// inDoubtRequest is a change whose outcome is unknown and that must not be applied twice. It keeps its sequence number, so that the
// company can deduplicate a retry.
type inDoubtRequest struct {
	company message.CompanyID
	m       message.Message
	since   time.Time // when the age in m.Attempt was measured
}

// Repeated is the result of a change that Again has retried. Op determines which fields are set.
type Repeated struct {
	Op         message.Op         // MALLOC, ADD or CAS
	Allocation message.Allocation // of MALLOC
	Value      uint64             // the value of the 8 bytes before ADD or CAS
	Swapped    bool               // by CAS
}

// InDoubt returns the sequence number of the last Malloc, FetchAdd or CompareAndSwap that failed with an unknown outcome, or 0 if
// there is none.
func (h *Heap) InDoubt() uint64 {
	if d := h.inDoubt.Load(); d != nil && h.seqs.Keeps(d.m.Seq) {
		return d.m.Seq
	}
	return 0
}

// Again retries the change that InDoubt reports. The change is applied at most once, however often it is retried. The client
// forgets it after a few hundred other changes. InvalidArgument means that no change is in doubt.
func (h *Heap) Again(ctx context.Context) (Repeated, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Repeated{}, err
	}

	doubt := h.inDoubt.Swap(nil)
	if doubt == nil || !h.seqs.Keeps(doubt.m.Seq) {
		return Repeated{}, message.Errorf(message.InvalidArgument, "nothing to retry: no request has an unknown outcome")
	}

	// Send the same message under the same sequence number. Only its age has changed.
	m := doubt.m
	m.Attempt = m.Attempt.After(time.Since(doubt.since))
	const mayBeApplied = true
	got := h.resume(ctx, doubt.company, &m, mayBeApplied)
	h.releaseSeq(doubt.company, &m, got.err != nil) // without a final reply, the change stays in doubt
	if got.err != nil {
		return Repeated{}, got.err
	}

	// Build the result that the original call would have returned.
	reply := got.m
	r := Repeated{Op: m.Op, Value: reply.WordReply().Old, Swapped: reply.WordReply().Changed}
	switch {
	case reply.Status == message.Elsewhere: // another company stores the bytes, and the request was never sent there
		return r, message.Errorf(message.Unavailable, "the original request was not applied; run the command again")
	case reply.Status != message.Done:
		return r, reply.Err()
	case m.Op == message.MALLOC || m.Op == message.COMMIT: // COMMIT creates a spanning allocation
		return Repeated{Op: message.MALLOC, Allocation: h.allocationIn(reply)}, nil
	}
	return r, nil
}

// resume sends a message that already has a sequence number. mayBeApplied is what is known about the earlier attempts.
func (h *Heap) resume(ctx context.Context, company message.CompanyID, m *message.Message, mayBeApplied bool) result {
	receipts := proofs.Request(ctx, m) // nil unless ctx asks for a receipt
	r := h.request(ctx, company, m)
	defer r.close()
	if mayBeApplied {
		r.outcome.record(endUnfinished) // the new request inherits the doubt about the earlier attempts
	}

	end := r.run(ctx)
	proofs.Collect(receipts, company, end.m)
	return end
}

// releaseSeq releases the sequence number of m. If the outcome is unknown and Again can retry m, it keeps m as in doubt instead.
func (h *Heap) releaseSeq(company message.CompanyID, m *message.Message, unknown bool) {
	// Spec().InDoubt marks the operations that Again supports. A keyed request is retried with its key instead.
	retriable := unknown && m.Op.Spec().InDoubt && !h.seqs.Keyed
	if !retriable {
		h.seqs.End(m.Seq)
		return
	}
	h.seqs.Keep(m.Seq)
	h.inDoubt.Store(&inDoubtRequest{company: company, m: *m, since: time.Now()})
}

// resolveInDoubt cleans up after a transaction whose commit message m got no reply, although a later OUTCOME has shown that the
// home company applied it. If ctx asks for a receipt, m is sent again, because only the stored reply to m identifies the receipt
// (RECEIPT1). That request has its own timeout, so it is made even if ctx has ended.
func (h *Heap) resolveInDoubt(ctx context.Context, home message.CompanyID, m *message.Message) error {
	if wantsReceipt := proofs.Request(ctx, m) != nil; wantsReceipt {
		ctx, cancel := rpc.WithTimeout(context.WithoutCancel(ctx), caller{h}, abortTimeout)
		defer cancel()
		send := h.doNumbered
		if m.Seq == 0 { // this call never numbered m: an earlier call with the same idempotency key has committed it
			send = h.do
		}
		reply, err := send(ctx, home, m)
		if err != nil || reply.Status != message.Done {
			return message.Errorf(message.Timeout, "the change was applied, but company %s did not return its receipt", home)
		}
	}

	// The outcome is known now, so Again has nothing to retry.
	doubt := h.inDoubt.Load()
	if doubt == nil || doubt.m.Seq != m.Seq {
		return nil
	}
	if h.inDoubt.CompareAndSwap(doubt, nil) {
		h.seqs.End(m.Seq)
	}
	return nil
}
