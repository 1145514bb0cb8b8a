package client

import (
	"context"
	"time"

	"dmalloc/client/internal/scope"
	"dmalloc/client/names"
	"dmalloc/client/proofs"
	"dmalloc/message"
)

// doubt is a change of which nobody knows yet whether it happened, and that must not be done twice. It keeps its number, under
// which it can be asked again.
type inDoubtRequest struct {
	company message.CompanyID
	m       message.Message
	since   time.Time // when m had its age
}

// Repeated is the answer to a change that was asked again. Which fields count depends on Op.
type Repeated struct {
	Op         message.Op         // MALLOC, ADD or CAS
	Allocation message.Allocation // of MALLOC
	Value      uint64             // what the 8 bytes were before ADD or CAS
	Swapped    bool               // by CAS
}

// InDoubt is the number of the last Malloc, FetchAdd or CompareAndSwap that failed without it being known whether it happened;
// 0 if there is none.
func (h *Heap) InDoubt() uint64 {
	if d := h.inDoubt.Load(); d != nil && h.seqs.Keeps(d.m.Seq) {
		return d.m.Seq
	}
	return 0
}

// Again asks again for the change that InDoubt tells of. However often it is asked, it is done once. The client forgets it
// after some hundred other changes. InvalidArgument means that there is none.
func (h *Heap) Again(ctx context.Context) (Repeated, error) {
	if err := scope.Refuse(ctx); err != nil {
		return Repeated{}, err
	}
	d := h.inDoubt.Swap(nil)
	if d == nil || !h.seqs.Keeps(d.m.Seq) {
		return Repeated{}, message.Errorf(message.InvalidArgument, "nothing to retry: no request has an unknown outcome")
	}
	m := d.m
	if h.directory().Format() >= message.AttemptFormat {
		m.Attempt = m.Attempt.After(time.Since(d.since))
	}
	got := h.resume(ctx, d.company, &m, true)
	h.releaseSeq(d.company, &m, got.err != nil)
	if got.err != nil {
		return Repeated{}, got.err
	}
	a := got.m
	r := Repeated{Op: m.Op, Value: a.Value, Swapped: a.Size == 1}
	switch {
	case a.Status == message.Elsewhere: // the bytes lie in another company, to which it was never sent
		return r, message.Errorf(message.Unavailable, "the original request was not applied; run the command again")
	case a.Status != message.Done:
		return r, a.Err()
	case m.Op == message.MALLOC || m.Op == message.COMMIT:
		r = Repeated{Op: message.MALLOC, Allocation: message.Allocation{Address: a.Address, Size: m.Size, State: message.Allocated, Blocks: h.withNodes(a.Blocks)}}
		var err error
		r.Allocation, err = names.Finish(ctx, h.NameClient, r.Allocation, string(m.Data), a)
		return r, err
	}
	return r, nil
}

// goOn sends a message that has its number, and that may have been sent before.
func (h *Heap) resume(ctx context.Context, company message.CompanyID, m *message.Message, sent bool) result {
	x := proofs.Request(ctx, m)
	r := h.request(company, m)
	defer r.close()
	r.sent = sent
	end := r.run(ctx)
	proofs.Collect(x, company, end.m)
	return end
}

// ended gives back the number of a message, unless it may have to be asked again.
func (h *Heap) releaseSeq(company message.CompanyID, m *message.Message, unknown bool) {
	if !unknown || !m.Op.Spec().InDoubt || h.seqs.Pinned {
		h.seqs.End(m.Seq)
		return
	}
	h.seqs.Keep(m.Seq)
	h.inDoubt.Store(&inDoubtRequest{company, *m, time.Now()})
}

// resolved forgets a change that has turned out to be done.
func (h *Heap) resolveInDoubt(seq uint64) {
	if d := h.inDoubt.Load(); d != nil && d.m.Seq == seq && h.inDoubt.CompareAndSwap(d, nil) {
		h.seqs.End(seq)
	}
}
