package documents

import (
	"bytes"
	"cmp"
	"context"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// This file changes the cached documents of a namespace with a custom pager. A write ends with Swap if the pager accepts it, and
// with Abandon if it does not.
//
// The problem is that a write may be attempted several times, even by two brokers at once, and the pager may accept one attempt
// and refuse another. All attempts must still have the same outcome.
//
// So all attempts under one idempotency key use the same request numbers, and the company answers each number with its first
// reply. Swap and Abandon both send a CHANGE. Whichever the company gets first decides the outcome, and the other one receives
// the stored reply to the first. That reply has the position of the check that failed, which tells the receiver what happened:
//
//	failed check         the request that came first was
//	none (0)             a Swap, which was applied
//	1, 2 (checkRev)      a Swap or an Abandon that found the marker or the document changed; nothing is decided yet
//	3 (checkAbandoned)   an Abandon, so the write is refused for good
//
// While nothing is decided, the caller sends another CHANGE. That takes the next request number, to which the same rule applies.
//
// The reason for a refusal is stored separately, in the directory (RecordRefusal).

// CachedDocument is a document in a namespace with a custom pager, as the broker and the pager's pushes see it: they change it
// without asking the pager. Under an idempotency key, all attempts together change it at most once.
type CachedDocument struct {
	store *kv.Store
	at    *location
}

// CachedState is the stored bytes and the version of a CachedDocument.
type CachedState = paging.Cached

// OpenCached locates a document in a directory. It is for packages client and pagers, and sends nothing.
func OpenCached(st *kv.Store, d *message.Directory, namespace, id string) (*CachedDocument, error) {
	s, err := st.FindNamespace(d, namespace)
	if err != nil || !s.Pager.IsCustom() {
		return nil, paging.NotCustom(namespace)
	}
	x, err := locate(s, namespace+"/"+id, id) // the document's full name, and its ID
	return &CachedDocument{store: st, at: x}, err
}

// Read returns the document as it is stored.
func (d *CachedDocument) Read(ctx context.Context) (paging.Cached, error) {
	k, err := d.store.ReadKey(ctx, d.at.company, d.at.key)
	if k.Version == 0 { // the document is not cached, or the read has failed
		return paging.Cached{}, err
	}
	return paging.Cached{Data: k.Data, Rev: k.Version}, err
}

// Check returns the error that a write of the given kind gets if the state c does not meet its condition, and otherwise nil.
func (d *CachedDocument) Check(c paging.Cached, kind paging.Kind, ifVersion uint64) error {
	if kind == paging.Delete && c.Rev == 0 {
		return d.at.missingError()
	}
	stored := kv.Value{Version: c.Rev}
	if !stored.Meets(ifVersion) {
		return d.at.conflictError(c.Rev, ifVersion)
	}
	return nil
}

// Swap stores next, or removes the document if next is nil, unless it has changed since was. It returns the document's version,
// which stays the same if the bytes do. If swapped is false and there is no error, the document has changed since was.
func (d *CachedDocument) Swap(ctx context.Context, was paging.Cached, next []byte) (rev uint64, swapped bool, err error) {
	var change []message.Item
	switch {
	case bytes.Equal(was.Data, next): // only the checks are needed
	case next == nil:
		change = []message.Item{{Kind: message.DropKey, Key: d.at.key}}
	default:
		change = []message.Item{{Kind: message.SetKey, Key: d.at.key, Value: documentType, Data: next}}
	}

	// The change has two checks. The first holds while the namespace's marker is unchanged, and so fails if its pager has been
	// replaced. The second holds while the document is at was.Rev.
	company := d.at.company
	for {
		marker, err := d.store.ExpectMarker(ctx, d.at.Schema, company)
		if err != nil {
			return 0, false, err
		}
		// With nothing to store, and no other attempt that needs a stored reply, a read is enough to check the version.
		if change == nil && !d.store.MayRepeat(ctx) {
			now, err := d.Read(ctx)
			return was.Rev, err == nil && now.Rev == was.Rev, err
		}

		items := append([]message.Item{marker, d.hasRev(was.Rev)}, change...)
		reply, failedCheck, err := d.store.ChangeGuarded(ctx, d.at.Schema, d.at.key, items...)
		if err != nil {
			return 0, false, err
		}
		switch failedCheck {
		case 0: // all checks have held
			if next == nil {
				return 0, true, nil
			}
			return cmp.Or(reply.ChangeReply().Version, was.Rev), true, nil // the reply has no version if no key was set
		case checkAbandoned: // the stored reply to an Abandon
			return 0, false, ErrAbandoned
		case checkRev: // the reply may be the stored one of an earlier attempt, so see whether the document has really changed
			now, err := d.Read(ctx)
			if err != nil || now.Rev != was.Rev {
				return 0, false, err
			}
		}
		// The marker has changed (check 1), or the document is still at was.Rev although a stored reply said otherwise. Try
		// again in the company that answered, because each company's marker has its own version.
		company = reply.Company
	}
}

// refusalLabel is the label under which the directory pins a refusal: it stores the first reason that any attempt gives, and
// returns it to all others. The company's stored reply to Abandon has no space for a reason.
const refusalLabel = "refusal"

// CachedRefusal is the reason why a write to a CachedDocument was refused.
type CachedRefusal = paging.Refusal

// RecordRefusal stores why the write under this idempotency key is refused, and returns the first reason that any attempt stored.
func (d *CachedDocument) RecordRefusal(ctx context.Context, why paging.Refusal) (paging.Refusal, error) {
	if err := scope.Refuse(ctx); err != nil {
		return why, err
	}
	return idempotency.Pin(ctx, d.store.Client, refusalLabel, idempotency.Lookup[paging.Refusal]{Value: why})
}

// RecordedRefusal returns the reason that RecordRefusal has stored, if there is one.
func (d *CachedDocument) RecordedRefusal(ctx context.Context) (why paging.Refusal, found bool, err error) {
	if err := scope.Refuse(ctx); err != nil {
		return why, false, err
	}
	if d.store.Key() == nil {
		return why, false, nil
	}
	return idempotency.Recall[paging.Refusal](ctx, d.store.Client, refusalLabel)
}

// Abandon makes sure that no attempt under this idempotency key changes the document from now on. If an earlier one has, it
// returns true and the version that the attempt stored.
func (d *CachedDocument) Abandon(ctx context.Context) (rev uint64, applied bool, err error) {
	for {
		now, err := d.Read(ctx)
		if err != nil {
			return 0, false, err
		}

		// Send a CHANGE that is sure to be refused, so that the company stores the refusal for all other attempts. It must fail
		// at check 3, which no Swap has. The first two checks only fill the positions before it, and hold if the document is
		// unchanged.
		holds, fails := d.hasRev(now.Rev), d.hasRev(now.Rev+1)
		reply, failedCheck, err := d.store.ChangeGuarded(ctx, d.at.Schema, d.at.key, holds, holds, fails)
		switch {
		case err != nil || failedCheck == checkAbandoned:
			return 0, false, err
		case failedCheck == 0: // the stored reply to an earlier Swap
			return reply.ChangeReply().Version, true, nil
		}
		// Another check has failed: the document has changed, or the reply is the stored refusal of a Swap. Try again.
	}
}

// The checks of Swap and Abandon have fixed numbers, because either may get the stored reply to the other. Check 1 is Swap's marker.
const (
	checkRev       = 2
	checkAbandoned = 3 // never holds
)

// ErrAbandoned is the error of a Swap after an Abandon under the same idempotency key.
var ErrAbandoned = message.Errorf(message.Conflict,
	"this write was refused when it was first received; nothing was changed; to try again, use a new idempotency key")

// hasRev returns the check that the document is at version rev.
func (d *CachedDocument) hasRev(rev uint64) message.Item {
	return message.Item{Kind: message.CheckKey, Key: d.at.key, Value: rev}
}
