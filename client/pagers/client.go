package pagers

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"
	"unicode"

	"dmalloc/client/documents"
	"dmalloc/client/locks"
	"dmalloc/internal/client/broker"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// PagerClient has the methods for custom pagers. client.Heap embeds it.
//
// A token is that of the lock that message.PagerLock names. A method fails with Fenced if the token does not hold the lock, and
// with Missing if the namespace does not exist or has another pager.
type PagerClient struct {
	store *kv.Store
	locks locks.LockClient
}

// New returns the PagerClient of a Heap. It is for package client.
func New(store *kv.Store, lc locks.LockClient) PagerClient {
	return PagerClient{store: store, locks: lc}
}

// checkNamespace fails unless a namespace has a custom pager. It reads the current directory if the cached one says that it has
// none.
func (pc PagerClient) checkNamespace(ctx context.Context, namespace string) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	if t := pc.store.Directory().Table(namespace); t != nil && t.Pager.IsCustom() {
		return nil
	}
	d, err := pc.store.Decided(ctx)
	if err != nil {
		return err
	}
	if t := d.Table(namespace); t == nil || !t.Pager.IsCustom() {
		return userError(paging.NotCustom(namespace))
	}
	return nil
}

// userError turns the error paging.NotCustom into Missing. Its original code, Stale, tells a client that reads or writes
// documents to do so without the pager. A pager itself has no such alternative.
func userError(err error) error {
	if message.CodeOf(err) == message.Stale {
		return message.Errorf(message.Missing, "%v", err)
	}
	return err
}

// ask sends one step of the protocol to the broker.
func (pc PagerClient) ask(ctx context.Context, step uint64, q paging.Request) (*paging.Reply, error) {
	if err := pc.checkNamespace(ctx, q.Namespace); err != nil {
		return nil, err
	}
	r, err := broker.Client{RPC: pc.store.Client}.Ask(ctx, step, q)
	return r, userError(err)
}

// Poll is a request for calls.
type Poll struct {
	// Cursor is that of the last Batch. Without one, all open calls are returned: those that still wait for an answer.
	Cursor string
	// Wait is how long to wait if there is no call.
	Wait time.Duration
	// Watched has up to 1,000 documents that have had a Watch call and no Unwatch call. Send them after Batch.Reset, so that
	// those whose watchers left during the failover get their Unwatch call.
	Watched []string
}

// Batch is the result of a Poll.
type Batch struct {
	Calls   []*Call
	Cursor  string          // for the next Poll
	Options json.RawMessage // the namespace's options, as a JSON object
	Reset   bool            // the cluster has lost track of which documents the pager considers watched
}

// PollPager returns the open calls after a cursor. It removes none, so a poll can be repeated after a lost reply.
func (pc PagerClient) PollPager(ctx context.Context, namespace string, token uint64, p Poll) (Batch, error) {
	q := paging.Request{Namespace: namespace, Token: token, Cursor: p.Cursor, Add: p.Watched} // Add carries the watched documents
	deadline := time.Now().Add(p.Wait)
	for {
		q.Wait = time.Until(deadline)
		r, err := pc.ask(ctx, message.PagerPoll, q)
		if err != nil {
			return Batch{}, err
		}

		// The broker holds one poll for at most MaxWait, so a longer wait takes several.
		q.Cursor = r.Cursor
		empty := len(r.Calls) == 0 && !r.Reset
		if empty && q.Wait > paging.MaxWait {
			q.Add = nil // the broker has them now
			continue
		}

		b := Batch{Cursor: r.Cursor, Options: json.RawMessage(cmp.Or(r.Options, "{}")), Reset: r.Reset}
		for _, c := range r.Calls {
			call, err := pc.complete(ctx, namespace, token, c)
			if message.CodeOf(err) == message.TooOld { // the call has ended meanwhile
				continue
			}
			if err != nil {
				return Batch{}, err
			}
			call.Options = b.Options
			b.Calls = append(b.Calls, call)
		}
		return b, nil
	}
}

// complete decodes a call, and fetches what did not fit into the poll's reply.
func (pc PagerClient) complete(
	ctx context.Context,
	namespace string,
	token uint64,
	c paging.Call,
) (call *Call, err error) {
	call = &Call{
		ID:       c.ID,
		Handle:   c.Handle,
		Kind:     c.Kind,
		Document: c.Document,
		Deadline: time.Now().Add(c.Left),
	}
	if c.Partial { // the reply had no room for the cached document
		r, err := pc.ask(ctx, message.PagerCached, paging.Request{Namespace: namespace, Token: token, Handle: c.Handle})
		if err != nil {
			return nil, err
		}
		c.Cached = r.Body
	}

	call.Cached, err = paging.Parse(c.Cached)
	if err != nil {
		return call, err
	}
	call.Proposed, err = paging.Parse(c.Proposed)
	return call, err
}

// AnswerPager answers the call with the given Call.Handle. d and refusal are the results of a [Handler]. If both are nil, the
// answer accepts the write or keeps what is cached.
//
// An answer may be repeated, and the first one counts. The error TooOld means that the call ended without an answer. After
// InvalidArgument, the call is still open.
func (pc PagerClient) AnswerPager(
	ctx context.Context,
	namespace string,
	token uint64,
	handle string,
	d *document.Document,
	refusal error,
) (err error) {
	q := paging.Request{Namespace: namespace, Token: token, Handle: handle} // without a Verdict, it accepts the call
	switch {
	case errors.Is(refusal, ErrNoDocument):
		q.Verdict = paging.Remove
	case errors.As(refusal, new(rejection)):
		q.Verdict = paging.Reject
		q.Reason = clip(refusal.Error())
	case refusal != nil:
		q.Verdict = paging.Fail
		q.Reason = clip(refusal.Error())
	case d != nil:
		q.Verdict = paging.Store
		q.Body, err = paging.Supply(d)
		if err != nil {
			return err
		}
	}
	_, err = pc.ask(ctx, message.PagerAnswer, q)
	return err
}

// clip makes one line of limited length out of a reason, which ends up in other people's terminals and logs.
func clip(reason string) string {
	if len(reason) > paging.MaxReason {
		reason = reason[:paging.MaxReason] + "…"
	}
	lines := strings.FieldsFunc(strings.ToValidUTF8(reason, ""), unicode.IsControl)
	return strings.Join(lines, " ")
}

// PushDocument stores a pager's version of the document NAMESPACE/ID, or removes it from the cache if d is nil. It causes no call.
// If the content is what the cluster has, the version stays the same and watchers get no event.
func (pc PagerClient) PushDocument(
	ctx context.Context,
	name string,
	token uint64,
	d *document.Document,
) (documents.Edited, error) {
	namespace, id, err := document.SplitName(name)
	err = cmp.Or(scope.Refuse(ctx), err) // Refuse fails inside a transaction or a snapshot
	var body []byte
	if err == nil && d != nil {
		body, err = paging.Supply(d)
	}
	if err == nil {
		err = pc.checkNamespace(ctx, namespace)
	}
	if err != nil {
		return documents.Edited{}, err
	}

	// If the request has an idempotency key, the directory stores its outcome. A retry therefore gets the first outcome even if the pager has lost its lock since.
	pc.store = pc.store.Subkey("push")
	first, found, err := idempotency.EarlierResult[documents.Edited](ctx, pc.store.Client)
	if found || err != nil {
		return first, err
	}

	return idempotency.StoreResult(ctx, pc.store.Client, func() (documents.Edited, error) {
		done, err := pc.push(ctx, namespace, id, token, body)
		if message.CodeOf(err) == message.Missing { // the namespace may have been removed and created again
			_, err = pc.store.Decided(ctx) // updates the cached directory, which push reads
			if err == nil {
				done, err = pc.push(ctx, namespace, id, token, body)
			}
		}
		return done, err
	})
}

// push replaces the cached document with body, or removes it if body is nil, in a compare-and-swap loop.
func (pc PagerClient) push(
	ctx context.Context,
	namespace, id string,
	token uint64,
	body []byte,
) (documents.Edited, error) {
	target, err := documents.OpenCached(pc.store, pc.store.Directory(), namespace, id) // the cluster's copy, without the pager
	if err != nil {
		return documents.Edited{}, userError(err)
	}

	for {
		old, err := target.Read(ctx)
		if err != nil {
			return documents.Edited{}, err
		}

		// Verify the token between the read and the swap, so that the swap fails if a successor has written the document.
		_, err = pc.ask(ctx, message.PagerVerify, paging.Request{Namespace: namespace, Document: id, Token: token})
		if err != nil {
			return documents.Edited{}, err
		}

		var next []byte // the document to store, with its ID set; nil removes it
		if body != nil {
			next, err = paging.Replace(body, id, old.Data, nil) // nil: a push replaces no write of a client
			if err != nil {
				return documents.Edited{}, err
			}
		}
		rev, swapped, err := target.Swap(ctx, old, next)
		if swapped || err != nil {
			return documents.Edited{Rev: rev, Hash: paging.Hash(next)}, err
		}
	}
}
