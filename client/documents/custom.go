package documents

import (
	"context"

	"dmalloc/internal/client/broker"
	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// This file sends the reads and writes of a namespace with a custom pager to the broker. In such a namespace, the cluster is a
// cache in front of the pager. A read needs the broker only if the document is not cached (loadThrough). A write always does,
// because the pager must accept it (write, submit). The "paged" functions are those that take this route.
//
// To pin a result is to store it in the directory under the request's idempotency key, where a retry finds it.

// maxPinnedReport is the size up to which the report of an edit is pinned.
const maxPinnedReport = 16 << 10

func (cf *changeFeed) broker() broker.Client {
	return broker.Client{RPC: cf.store.Client}
}

// loadThrough reads a document. If its namespace has a custom pager and the document is not cached, it first has the pager supply
// it. The *document.Stored is nil if the document does not exist.
//
// The broker stores the pager's answer in the namespace, and its reply says only whether the document exists. So loadThrough
// alternates between reading and asking the broker, until a read finds the document or the broker says that there is none. A last
// read, in the view of ctx, then gives the result. It is left out if the document was found outside a transaction.
func (dc *DocumentClient) loadThrough(ctx context.Context, x *location) (kv.Value, *document.Stored, error) {
	// plain is ctx without its transaction. A transaction must not record that the document was missing, because it would then
	// conflict with the pager's answer, which stores the document.
	plain := scope.Without(ctx)

	// One request to the broker may not be enough, because the pager can evict the document before the next read. A read of a
	// snapshot does not ask the pager, which could only add the document to the present state.
	pagerMayHaveIt := x.Pager.IsCustom() && scope.Snapshot(ctx) == nil
	for pagerMayHaveIt {
		value, stored, err := load(plain, dc.store, x)
		if err != nil {
			return value, stored, err
		}
		if stored != nil {
			if dc.store.InTx(ctx) {
				break // read it again below, so that the transaction records the read
			}
			return value, stored, nil
		}

		reply, err := dc.feed.broker().Ask(plain, message.PagerRead, paging.Request{Namespace: x.Name, Document: x.id})
		if err != nil && message.CodeOf(err) != message.Stale { // Stale: the namespace no longer has a custom pager
			return value, nil, err
		}
		pagerMayHaveIt = reply.Exists // Ask returns a reply even with an error
	}
	return load(ctx, dc.store, x)
}

// write changes the document name. It calls paged if the namespace has a custom pager, and otherwise direct.
func (dc *DocumentClient) write(
	ctx context.Context, name string, direct, paged func(*location) (Edited, error),
) (e Edited, err error) {
	for {
		var custom *location // set if the write must go through a custom pager
		err = withDocument(ctx, dc.store, name, func(x *location) error {
			if scope.Snapshot(ctx) != nil {
				return scope.ErrSnapshot
			}
			if x.Pager.IsCustom() && !dc.store.InTx(ctx) {
				// Call paged outside withDocument, which may run this callback again after a refusal. The pager would take the
				// second call for a new write.
				custom = x
				return nil
			}
			if err := x.CheckDirectWrite(); err != nil { // refuses a read-only namespace, and a custom pager in a transaction
				return err
			}
			e, err = direct(x)
			return err
		})
		if custom == nil {
			return e, err
		}

		e, err = paged(custom)
		if message.CodeOf(err) != message.Stale {
			return e, err
		}

		// The namespace has changed. Fetch the current directory, and start again.
		if _, err := dc.store.Decided(ctx); err != nil {
			return Edited{}, err
		}
	}
}

// putPaged is PutDocument for a namespace with a custom pager.
func (dc *DocumentClient) putPaged(ctx context.Context, x *location, d *document.Document, ifVersion uint64) (Edited, error) {
	next, err := signed(ctx, dc.store, x, d, nil) // adds the missing IDs and sigs; the old document is not known here
	if err != nil {
		return Edited{}, err
	}
	body, err := document.Put(nil, next) // encodes it as a new document
	if err != nil {
		return Edited{}, err
	}
	out, err := dc.submit(ctx, x, paging.Put, body, ifVersion)
	return out.Edited, err
}

// editPaged is EditDocument for a namespace with a custom pager.
func (dc *DocumentClient) editPaged(ctx context.Context, x *location, asked *document.Edit, ifVersion uint64) (Edited, error) {
	e, err := dc.signedEdit(ctx, x, asked)
	if err != nil {
		return Edited{}, err
	}
	out, err := dc.submit(ctx, x, paging.Edit, document.AppendEdit(nil, e), ifVersion)
	if err != nil || out.Report == nil {
		return out.Edited, err
	}

	done, err := parseEditReport(out.Rev, out.Report, e)
	// The pager may have altered the edit's result. The report describes the document before that, so take these fields from the
	// broker's reply.
	done.Hash = out.Hash
	done.Repeated = out.Repeated
	return done, err
}

// submitted is the result of a write, as the directory stores it for a request with an idempotency key.
type submitted struct {
	Edited
	Report   []byte   `json:"report,omitempty"`
	Receipts []string `json:"receipts,omitempty"`
}

// submit has the broker call the pager and store the result. Under an idempotency key, the document's company makes sure that
// all attempts change the document only once. submit also pins the outcome in the directory, so that a retry need not call the
// pager again, and gets its answer even if the pager is gone.
func (dc *DocumentClient) submit(
	ctx context.Context, x *location, kind paging.Kind, body []byte, ifVersion uint64,
) (out submitted, err error) {
	q := paging.Request{
		Namespace: x.Name,
		Document:  x.id,
		ID:        rpc.NewID(),
		Kind:      kind,
		IfVersion: ifVersion,
		Receipt:   rpc.WantsReceipts(ctx),
		Body:      body,
	}

	// Under an idempotency key, look for an outcome that an earlier attempt has pinned. st then works under a key that is derived
	// from the caller's. That key's ID is the same in all attempts, so it replaces the random q.ID, and lets every broker
	// recognize the write. If the caller has no key, st is dc.store, and the random ID stays.
	st := dc.store.Subkey("pager")
	keyed := st.Key() != nil
	q.First = !keyed // tells the broker that no other request has had this ID
	found := false
	if keyed {
		q.ID = st.Key().ID
		out, found, err = idempotency.EarlierResult[submitted](ctx, st.Client)
		out.Repeated = found && err == nil
	}

	// If no outcome was pinned, ask the broker. StoreResult always calls the function, and Ask never returns a nil reply, so reply
	// is set even after an error.
	if !found && err == nil {
		var reply *paging.Reply
		out, err = idempotency.StoreResult(ctx, st.Client, func() (pinned submitted, err error) {
			reply, err = dc.feed.broker().Ask(ctx, message.PagerWrite, q)
			pinned = submitted{
				Edited:   Edited{Rev: reply.Rev, Hash: reply.Hash, Repeated: reply.Repeated},
				Receipts: reply.Receipts,
			}
			if len(reply.Body) <= maxPinnedReport {
				pinned.Report = reply.Body
			}
			return pinned, err
		})
		out.Report = reply.Body // this attempt has the report even if it was too large to pin
	}
	rpc.AdoptReceipts(ctx, out.Receipts) // the broker made the change, so pass its receipts on to the caller
	return out, err
}
