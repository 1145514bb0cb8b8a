package pagers

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"strings"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/client/proofs"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file holds the tasks that read and write documents. They run without namespace.mu.
//
// A task works in rounds. A round reads the cluster's copy of the document, calls the pager, and stores the answer with a
// compare-and-swap (Swap). The pager may push a change of its own at any time. If a push overtakes a write, so that its swap
// fails, the write runs another round. A round of a write ends in one of these ways:
//
//	the pager accepts, and the swap succeeds    the write is done
//	the pager accepts, but the swap fails       another round follows, which remembers that the write was accepted
//	a definite refusal, such as Rejected        refuse records the reason, and abandons the write
//	a temporary error, such as a timeout        the client gets the error, and may try again
//
// An attempt is one call of namespace.write, with all its rounds. A client may make several, even on different brokers, and all
// must get the same outcome. That is why a refused write is abandoned: its ID is used up, so that no other attempt can store it
// (PAGERS4, PAGERS5).

// maxRounds is how often the pager is called for a write that its pushes keep overtaking.
const maxRounds = 8

// roundTimeout limits one round: a read, a call and a swap.
const roundTimeout = paging.CallTimeout + 2*clusterTimeout

// load makes a call that is not a write, stores the answer, and reports whether the document exists.
//
// If a push has changed the document's version in the meantime, the swap fails, and the push wins. But a push can also leave the
// version alone, as the eviction of a document that was not cached does. The answer may then be outdated although the swap
// succeeds, so load repeats the call if the count of pushes has changed.
func (n *namespace) load(id string, kind paging.Kind) (exists bool, err error) {
	ctx, cancel := wait.Within(n.ctx, roundTimeout)
	defer cancel()
	d, err := n.cluster.Open(n.name, id, message.ClientID{}) // without an idempotency key
	if err != nil {
		return false, err
	}

	for round := 1; ; round++ {
		pushes := n.pushes(id)
		was, err := d.Read(ctx)
		if err != nil {
			return false, err
		}
		// It is already cached; Rev is its version, or 0 if the cluster has no copy.
		if round == 1 && kind == paging.Read && was.Rev != 0 {
			return true, nil
		}

		var callID message.ClientID
		_, _ = rand.Read(callID[:]) // it never fails
		next, err := n.call(paging.Call{ID: hex.EncodeToString(callID[:]), Kind: kind, Document: id, Cached: was.Data})
		if err != nil || bytes.Equal(next, was.Data) { // the call has failed, or there is nothing new to store
			return next != nil, err
		}

		_, swapped, err := d.Swap(ctx, was, next)
		// Go on only if the answer was stored although a push has arrived since the round began.
		if !swapped || n.pushes(id) == pushes || round == maxRounds {
			return next != nil, err
		}
	}
}

// pushes returns how often the pager has pushed a document. The document must have a running task.
func (n *namespace) pushes(id string) uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.documents[id].pushes
}

// admitPush serves PagerVerify, which a pager sends before it pushes a document. It checks the pager's token, and counts the
// push.
func (n *namespace) admitPush(q *paging.Request) (paging.Reply, error) {
	err := n.verify(q.Token)
	n.mu.Lock()
	defer n.mu.Unlock()
	if d := n.documents[q.Document]; d != nil && err == nil {
		d.pushes++
	}
	return paging.Reply{}, err
}

// errOvertaken ends a write that has used up its rounds.
var errOvertaken = message.Errorf(message.Unavailable, "the pager's pushes kept changing the document; try again")

// writeTask is one attempt at a client's write. Its document is opened with the write's ID as the idempotency key. The task
// returns a final outcome only after a Swap or an Abandon, because both report the outcome of an earlier attempt if there was
// one (PAGERS4).
type writeTask struct {
	n        *namespace
	request  *paging.Request
	document cachedDocument
	refused  bool // set by abandon: no attempt can store the write

	// A round sets these when the pager accepts the write. They stay set in later rounds.
	accepted bool   // the pager may therefore have applied the write to its own data
	next     []byte // the content to store, according to the pager's answer; nil removes the document
	report   []byte // for an edit, the report for the client
}

// write runs a client's write, and repeats it while the pager's pushes overtake it.
func (n *namespace) write(q *paging.Request) (r paging.Reply, err error) {
	w := &writeTask{n: n, request: q}
	w.document, err = n.cluster.Open(n.name, q.Document, q.ID)
	if err != nil {
		return r, err
	}
	// If the client wants receipts (signed proofs of its change), the context collects them from the swap.
	ctx, receipts := n.ctx, new(proofs.Receipts)
	if q.Receipt {
		ctx, receipts = client.WithReceipts(ctx)
	}

	for range maxRounds {
		r, done, err := w.round(ctx)
		if done || err != nil {
			for _, l := range receipts.Leaves() {
				r.Receipts = append(r.Receipts, l.String())
			}
			return r, w.explain(err)
		}
	}
	return r, w.explain(errOvertaken)
}

// explain returns the error to report for a write. If the pager has accepted the write, it may have applied it to its own data,
// and the error must not claim that nothing was changed.
func (w *writeTask) explain(err error) error {
	if err == nil || !w.accepted || message.CodeOf(err) == message.Rejected {
		return err
	}

	// Most codes other than Unavailable promise that nothing was changed, so keep the cause's code only if a retry cannot
	// succeed.
	code := message.Unavailable
	cause := message.CodeOf(err)
	permanent := w.refused || cause == message.OutOfMemory || cause == message.TooOld
	if permanent {
		code = cause
	}
	return message.Errorf(code, "%s accepted the write, but storing it in the cluster failed: %s",
		paging.Describe(w.n.name, ""), strings.Replace(err.Error(), "; nothing was changed", "", 1))
}

// round reads the document, calls the pager and stores its answer. done is false if the document has changed while the pager
// decided (PAGERS2).
func (w *writeTask) round(ctx context.Context) (r paging.Reply, done bool, err error) {
	ctx, cancel := wait.Within(ctx, 2*roundTimeout) // twice, because w.read may first run a round of load
	defer cancel()
	q := w.request
	// Unless this is known to be the first attempt, an earlier one may have been refused, and this one must then be too
	// (PAGERS5). Only the first round has to look; w.accepted is set in all later ones.
	if !q.First && !w.accepted {
		why, found, err := w.document.RecordedRefusal(ctx)
		if err != nil {
			return r, true, err
		}
		if found {
			return w.abandon(ctx, why)
		}
	}

	was, err := w.read(ctx)
	if err != nil {
		return w.refuse(ctx, was, err)
	}
	// Compute the proposal p: what the write would make of the document. The switch then decides what to store (w.next). Only
	// its default case asks the pager and needs a valid proposal, so only that case examines Propose's error.
	p, err := q.Propose(was)
	switch {
	case p.Repeated: // the document shows that this edit has already been applied
		return paging.Reply{Rev: was.Rev, Hash: paging.Hash(was.Data), Repeated: true, Body: p.Report}, true, nil
	case w.accepted && paging.SameContent(w.next, was.Data):
		// The push that overtook the previous round was the result of this very write, so the pager need not be asked again.
		if q.Kind != paging.Edit { // the pushed document will do as it is
			w.next = was.Data
			break
		}
		// A retry of an edit is recognized by the edit's ID in the document's history, which the pushed document lacks. Replace
		// combines the pushed content with the history in w.next.
		w.next, err = paging.Replace(was.Data, q.Document, nil, w.next)
		if err != nil {
			return r, true, err
		}
	default: // check the write's condition, and ask the pager
		// An unmet condition is reported in preference to Propose's error.
		if unmet := w.document.Check(was, q.Kind, q.IfVersion); unmet != nil {
			err = unmet
		}
		if err == nil {
			w.next, err = w.n.call(paging.Call{
				ID:       q.CallID(),
				Kind:     q.Kind,
				Document: q.Document,
				Cached:   was.Data,
				Proposed: p.Data,
			})
		}
		if err != nil {
			return w.refuse(ctx, was, err)
		}
		w.accepted = true
		w.report = p.Report
	}

	// Store the answer, unless the document has changed since it was read.
	rev, done, err := w.document.Swap(ctx, was, w.next)
	if errors.Is(err, documents.ErrAbandoned) { // another broker has refused the write while the pager decided
		return w.refuse(ctx, was, err)
	}
	// If the version is the same, nothing has changed, or an earlier attempt stored what was read. Report the hash of that.
	if done && rev == was.Rev {
		w.next = was.Data
	}
	return paging.Reply{Rev: rev, Hash: paging.Hash(w.next), Body: w.report}, done, err
}

// read returns the document that the write applies to. If the cluster has no copy (Rev is 0), it first loads the document from
// the pager. Otherwise an edit would start from an empty document, and replace the pager's with its own changes alone.
func (w *writeTask) read(ctx context.Context) (paging.Cached, error) {
	// Load the document only if the pager may have it. It does not if its answer in an earlier round has removed it.
	mayExist := !w.accepted || w.next != nil
	for range maxRounds { // an eviction can follow the load
		was, err := w.document.Read(ctx)
		if err != nil || was.Rev != 0 || !mayExist {
			return was, err
		}
		mayExist, err = w.n.load(w.request.Document, paging.Read)
		if err != nil {
			return was, err
		}
	}
	return paging.Cached{}, errOvertaken
}

// refuse ends a write with the error why, and has the same results as round. If why is a definite refusal, refuse records it and
// abandons the write, so that all attempts get the same error.
//
// Abandoning may show that an earlier attempt has succeeded, and refuse then returns success. That attempt may even have caused
// the refusal, for example by changing the version that the write's condition requires.
func (w *writeTask) refuse(ctx context.Context, was paging.Cached, why error) (paging.Reply, bool, error) {
	// Once the pager has accepted the write, only its own rejection or another attempt's Abandon counts as a definite refusal.
	if w.accepted && message.CodeOf(why) != message.Rejected && !errors.Is(why, documents.ErrAbandoned) {
		// The pager may have applied the write, so explain turns this into a temporary error.
		return paging.Reply{}, true, why
	}
	switch message.CodeOf(why) {
	case message.Rejected, message.Conflict, message.Missing, message.InvalidArgument, message.OutOfMemory:
		// The reason is stored first, so that every attempt that finds the write abandoned also finds the reason.
		refusal := paging.Refusal{Code: message.CodeOf(why), Text: why.Error(), Rev: was.Rev}
		earliest, err := w.document.RecordRefusal(ctx, refusal)
		if err != nil {
			return paging.Reply{}, true, err
		}
		return w.abandon(ctx, earliest)
	}
	return paging.Reply{Rev: was.Rev}, true, why // a temporary error, which a later attempt need not share
}

// abandon makes a recorded refusal final, or returns the result of an attempt that was applied before that.
func (w *writeTask) abandon(ctx context.Context, why paging.Refusal) (paging.Reply, bool, error) {
	rev, applied, err := w.document.Abandon(ctx)
	if err != nil {
		return paging.Reply{}, true, err
	}
	w.refused = !applied
	if w.refused {
		return paging.Reply{Rev: why.Rev}, true, message.Errorf(why.Code, "%s", why.Text)
	}
	// An earlier attempt has stored the write, so report success. rev is 0 if that attempt set no key, and the version that
	// was read at the refusal then stands in for it.
	now, err := w.document.Read(ctx)
	return paging.Reply{Rev: cmp.Or(rev, why.Rev), Hash: paging.Hash(now.Data), Repeated: true}, true, err
}
