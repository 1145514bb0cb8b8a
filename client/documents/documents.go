package documents

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"dmalloc/internal/client/kv"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/paging"
	"dmalloc/message"
)

// Edited is the result of a change of a document.
type Edited struct {
	Rev      uint64            `json:"rev,string"`         // the document's version, which grows with each change; 0 in a transaction
	Hash     string            `json:"hash"`               // the hash of the resulting document
	Met      []document.Met    `json:"met,omitempty"`      // conflicts: what the edit replaced or removed although its writer had not seen it
	Dropped  []document.Change `json:"dropped,omitempty"`  // changes that were skipped, because their entry was missing or already existed
	Repeated bool              `json:"repeated,omitempty"` // an earlier attempt had applied the change, so this one changed nothing
}

// DocumentRow describes one document in a listing.
type DocumentRow struct {
	ID   string `json:"id"`
	Rev  uint64 `json:"rev,string"`
	Size uint64 `json:"size"` // stored size in bytes
}

// documentType is the type number of a stored document. A namespace is a table with this one value type.
const documentType = 1

// location says where a document is stored, or would be.
type location struct {
	*kv.Schema // of the namespace
	id         string
	key        []byte // the stored key
	company    message.CompanyID
	name       string // NAMESPACE/ID
}

// withDocument calls f with the location of a document, which need not exist. f may run again: see kv.Store.WithTable.
func withDocument(ctx context.Context, st *kv.Store, name string, f func(x *location) error) error {
	ns, id, err := document.SplitName(name)
	if err != nil {
		return err
	}
	return st.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		x, err := locate(s, name, id)
		if err != nil {
			return err
		}
		return f(x)
	})
}

// locate computes the location of a document in its namespace.
func locate(s *kv.Schema, name, id string) (*location, error) {
	key, err := storedKey(s, id)
	if err != nil {
		return nil, err
	}
	return &location{Schema: s, id: id, key: key, company: s.CompanyOf(key), name: name}, nil
}

func storedKey(s *kv.Schema, id string) ([]byte, error) {
	key, err := s.KeyCodec.Encode(id)
	if err != nil {
		return nil, err
	}
	return s.StoredKey(kv.SpaceKeys, key)
}

// Document reads the document NAMESPACE/ID and its version. It fails with Missing if the document does not exist. If the
// namespace has a custom pager and the document is not cached, the pager is asked for it.
//
// Like the other methods that read or change documents, it takes part in a transaction if ctx is a client.Tx, and reads a
// snapshot if ctx comes from client.WithPast.
func (dc *DocumentClient) Document(ctx context.Context, name string) (d *document.Document, rev uint64, err error) {
	err = withDocument(ctx, dc.store, name, func(x *location) error {
		value, stored, err := dc.loadThrough(ctx, x)
		if err != nil {
			return err
		}
		if stored == nil {
			return x.missingError()
		}
		d, rev = &stored.Document, value.Version
		return nil
	})
	return d, rev, err
}

// load reads a document together with its history of recent edits. stored is nil if the document does not exist.
func load(ctx context.Context, st *kv.Store, x *location) (value kv.Value, stored *document.Stored, err error) {
	value, err = st.Get(ctx, x.Schema, x.key)
	if err == nil && exists(value) {
		stored, err = document.ParseStored(value.Data)
	}
	return value, stored, err
}

// exists reports whether a key has a value. One that the current transaction has written is pending, and has no version yet.
func exists(v kv.Value) bool {
	return v.Version != 0 || v.Pending
}

func (x *location) missingError() error {
	if x.Pager.IsCustom() {
		return message.Errorf(message.Missing,
			"document %s does not exist: it is not cached, and the namespace's pager has not supplied it; check the id",
			message.Quote(x.name))
	}
	return message.Errorf(message.Missing,
		"document %s does not exist; run `doc ls %s` to list the documents", message.Quote(x.name), x.Name)
}

// conflictError describes a failed version condition.
func (x *location) conflictError(actual, ifVersion uint64) error {
	name := message.Quote(x.name)
	switch {
	case ifVersion == kv.ExistingVersion:
		return message.Errorf(message.Conflict,
			"document %s does not exist, but the change requires an existing document; nothing was changed", name)
	case actual == kv.NoVersion:
		return message.Errorf(message.Conflict,
			"document %s does not exist, but version %s was expected; nothing was changed", name, message.IndexText(ifVersion))
	case ifVersion == kv.NoVersion:
		return message.Errorf(message.Conflict,
			"document %s already exists, at version %s; nothing was changed; edit it or choose another id", name, message.IndexText(actual))
	}
	return message.Errorf(message.Conflict, "document %s is at version %s, not %s; nothing was changed; read it again",
		name, message.IndexText(actual), message.IndexText(ifVersion))
}

// PutDocument creates or replaces a document if it meets the condition ifVersion: client.AnyVersion, client.NoVersion,
// client.ExistingVersion, or a version that was read. Entries that lack an ID or a sig get one, and an entry whose body has
// changed gets a new sig. A put that changes nothing keeps the document's version.
func (dc *DocumentClient) PutDocument(ctx context.Context, name string, d *document.Document, ifVersion uint64) (Edited, error) {
	_, id, err := document.SplitName(name) // write reports an invalid name
	if err == nil && d.ID != "" && d.ID != id {
		return Edited{}, message.Errorf(message.InvalidArgument,
			"the document's _id %s does not match the name %s; omit _id, or make the two match", message.Quote(d.ID), message.Quote(name))
	}

	// write calls the second function if the namespace has a custom pager, and otherwise the first.
	return dc.write(ctx, name,
		func(x *location) (Edited, error) { return dc.put(ctx, x, d, ifVersion) },
		func(x *location) (Edited, error) { return dc.putPaged(ctx, x, d, ifVersion) })
}

// put calls replace until no other writer has come between its read and its write.
func (dc *DocumentClient) put(ctx context.Context, x *location, d *document.Document, ifVersion uint64) (Edited, error) {
	for {
		e, err := replace(ctx, dc.store, x, d, ifVersion)
		// Without a condition, any conflict is a lost race. With ExistingVersion, a lost race gives ErrConcurrentChange.
		lostRace := ifVersion == kv.AnyVersion && message.CodeOf(err) == message.Conflict
		retry := lostRace || errors.Is(err, kv.ErrConcurrentChange)
		if !retry || dc.store.InTx(ctx) { // a transaction is retried as a whole
			return e, err
		}
		if ctx.Err() != nil { // not a conflict: the caller's condition holds
			return e, rpc.Expired(ctx, "other writers kept changing document "+message.Quote(x.name), "nothing was changed")
		}
	}
}

// signed returns a validated copy of d with all IDs and sigs. old is the document that it replaces, or nil.
func signed(ctx context.Context, st *kv.Store, x *location, d, old *document.Document) (*document.Document, error) {
	next := d.Copy()
	next.ID = x.id
	newID := NewDocumentID
	if st.MayRepeat(ctx) { // the request is keyed, so its retries must generate the same IDs
		newID = idsForKeyedRequest(st)
	}
	next = document.Sign(next, old, newID)
	return next, next.Check()
}

// replace makes one attempt to put a document: it reads the current version, and replaces it by compare-and-swap.
func replace(ctx context.Context, st *kv.Store, x *location, d *document.Document, ifVersion uint64) (Edited, error) {
	current, stored, err := load(ctx, st, x)
	if err != nil {
		return Edited{}, err
	}
	// A request that may be a retry is always sent, because an earlier attempt may have produced the current version.
	mayRepeat := st.MayRepeat(ctx)
	if !current.Meets(ifVersion) && !mayRepeat {
		return Edited{Rev: current.Version}, x.conflictError(current.Version, ifVersion)
	}

	// Encode the new value.
	existed := stored != nil
	var old *document.Document
	if existed {
		old = &stored.Document
	} else {
		current.Data = nil
	}
	next, err := signed(ctx, st, x, d, old)
	if err != nil {
		return Edited{}, err
	}
	value, err := document.Put(current.Data, next) // keeps the stored history of recent edits
	if err != nil {
		return Edited{}, err
	}
	e := Edited{Rev: current.Version, Hash: document.Hash(next)}
	unchanged := existed && bytes.Equal(value, current.Data)
	if unchanged && !mayRepeat {
		return e, nil
	}

	// value was derived from the version that was read, so it may replace only that version, even if the caller has set no
	// condition. If another writer came between, put repeats the attempt, unless the caller has asked for a specific version.
	condition := ifVersion
	switch {
	case st.InTx(ctx): // the transaction already checks the version that it has read
		condition = kv.AnyVersion
	case ifVersion == kv.AnyVersion:
		condition = current.Version
	}
	if condition == kv.ExistingVersion {
		// Not any version will do, because the new value contains the edit history of the version that was read.
		set := message.Item{Kind: message.SetKey, Key: x.key, Value: documentType, Data: value}
		e.Rev, _, err = st.SwapExisting(ctx, x.company, x.Schema, current.Version, set)
	} else {
		e.Rev, err = st.Put(ctx, x.Schema, x.key, value, documentType, condition)
	}
	if message.CodeOf(err) == message.Conflict && !st.InTx(ctx) && !errors.Is(err, kv.ErrConcurrentChange) {
		err = x.conflictError(e.Rev, condition) // after a conflict, e.Rev is the current version
	}
	if err != nil {
		return e, err
	}

	// A new write gets a newer version than the one that was read. So any other version is the stored reply to an earlier attempt.
	// If it is the very version that was read, then old is what that attempt has stored, and its hash is the exact answer. If it
	// is older, that content has been overwritten, and the hash of next is the best that is known.
	if mayRepeat && existed && e.Rev <= current.Version {
		e.Repeated = true
		if e.Rev == current.Version {
			e.Hash = document.Hash(old)
		}
	}
	return e, nil
}

// EditDocument merges changes into a document if it meets the condition ifVersion. It creates the document if that does not exist and
// the edit has no Rev.
//
// A retry of an edit with an ID is deduplicated while the edit is among the document's last 64. Under an idempotency key
// (client.Heap.Idempotent), it is deduplicated however many edits came in between.
func (dc *DocumentClient) EditDocument(
	ctx context.Context, name string, e *document.Edit, ifVersion uint64,
) (done Edited, err error) {
	if e.ID == "" {
		named := *e
		named.ID = NewDocumentID()
		if dc.store.MayRepeat(ctx) { // a retry finds the first attempt's report under this ID
			named.ID = idsForKeyedRequest(dc.store)()
		}
		// The document's history need not rule out a duplicate. A random ID has never been used, and the retry of a keyed
		// request is recognized by its key before the edit is merged.
		named.Fresh = true
		e = &named
	}
	return dc.write(ctx, name,
		func(x *location) (Edited, error) { return dc.applyEdit(ctx, x, e, ifVersion) },
		func(x *location) (Edited, error) { return dc.editPaged(ctx, x, e, ifVersion) })
}

// signedEdit returns a validated copy of an edit with all IDs and sigs.
func (dc *DocumentClient) signedEdit(ctx context.Context, x *location, asked *document.Edit) (*document.Edit, error) {
	e := *asked
	e.Of = x.id // in case the edit creates the document

	// The current document is needed only to recognize a changed entry that still has its old sig.
	var old *document.Document
	if mayHaveStaleSigs(e.Changes) {
		_, was, err := dc.loadThrough(ctx, x)
		if err != nil {
			return nil, err
		}
		if was != nil {
			old = &was.Document
		}
	}
	e.Changes = document.SignChanges(e.Changes, old, idsForEdit(&e))
	return &e, e.Check()
}

// applyEdit has the document's company merge an edit or, in a transaction, merges it on the client.
func (dc *DocumentClient) applyEdit(ctx context.Context, x *location, asked *document.Edit, ifVersion uint64) (Edited, error) {
	e, err := dc.signedEdit(ctx, x, asked)
	if err != nil {
		return Edited{}, err
	}
	st := dc.store
	edit := document.AppendEdit(nil, e)
	if tx := st.Tx(ctx); tx != nil {
		return editInTx(ctx, st, tx, x, e, edit, ifVersion)
	}

	item := message.Item{Kind: message.EditKey, Key: x.key, Value: documentType, Data: edit}
	version, report, err := st.ChangeKey(ctx, x.company, x.Schema, ifVersion, item)
	if message.CodeOf(err) == message.Conflict && ifVersion != kv.AnyVersion && version != ifVersion { // the condition has failed
		err = x.conflictError(version, ifVersion)
	}
	if err != nil {
		return Edited{Rev: version}, err
	}

	if len(report) == 0 { // this is a retry, and the document no longer remembers the edit's report
		d, rev, err := dc.Document(ctx, x.name)
		if message.CodeOf(err) == message.Missing { // it was removed since, which does not undo the edit's success
			return Edited{Rev: version, Repeated: true}, nil
		}
		if err != nil {
			return Edited{}, err
		}
		return Edited{Rev: rev, Hash: document.Hash(d), Repeated: true}, nil
	}

	if isLiveNamespace(x.Schema) {
		dc.feed.recordAck(x, version) // so that this client's watchers are told if the version is lost with its leader
	}
	return parseEditReport(version, report, e)
}

func parseEditReport(version uint64, report []byte, e *document.Edit) (Edited, error) {
	r, err := document.ParseReport(report, e)
	if err != nil {
		return Edited{}, err
	}
	return Edited{Rev: version, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped, Repeated: r.Repeated}, nil
}

// mayHaveStaleSigs reports whether a change may still carry the sig of the entry that it replaces, as it does when a user edits
// the JSON by hand. Was is the sig that the writer saw, or empty if that is unknown.
func mayHaveStaleSigs(changes []document.Change) bool {
	return slices.ContainsFunc(changes, func(c document.Change) bool {
		return c.Kind == document.Modify && c.Entry.Sig != "" && (c.Was == "" || c.Was == c.Entry.Sig)
	})
}

// editInTx merges an edit on the client, and buffers the result in the transaction.
func editInTx(
	ctx context.Context, st *kv.Store, tx *kv.Tx, x *location, e *document.Edit, edit []byte, ifVersion uint64,
) (Edited, error) {
	current, err := st.Get(ctx, x.Schema, x.key)
	if err != nil {
		return Edited{}, err
	}
	if !current.Meets(ifVersion) {
		return Edited{Rev: current.Version}, x.conflictError(current.Version, ifVersion)
	}
	if !exists(current) {
		current.Data = nil
	}

	next, report, err := document.Merge(current.Data, tx.ReadVersion(x.company, x.key), edit)
	if err != nil {
		return Edited{}, err
	}
	if next != nil { // otherwise the document's history already has the edit
		tx.SetKey(x.company, x.key, next, documentType)
	}
	return parseEditReport(0, report, e) // the document gets its version only at the commit
}

// DropDocument deletes a document if it meets the condition ifVersion. It fails with Missing if the document does not exist.
func (dc *DocumentClient) DropDocument(ctx context.Context, name string, ifVersion uint64) error {
	if ifVersion == kv.ExistingVersion { // a removal always requires that
		ifVersion = kv.AnyVersion
	}
	_, err := dc.write(ctx, name,
		func(x *location) (Edited, error) { return Edited{}, dc.drop(ctx, x, ifVersion) },
		func(x *location) (Edited, error) {
			out, err := dc.submit(ctx, x, paging.Delete, nil, ifVersion)
			return out.Edited, err
		})
	return err
}

// drop deletes a document by compare-and-swap. Without a condition, it retries if another writer comes in between.
func (dc *DocumentClient) drop(ctx context.Context, x *location, ifVersion uint64) error {
	if dc.store.MayRepeat(ctx) { // a retry must get the first attempt's outcome, although the document is gone by then
		_, err := dc.store.RemoveIdempotent(ctx, x.Schema, x.key, ifVersion, x.missingError())
		return err
	}

	conditional := ifVersion != kv.AnyVersion
	for {
		current, err := dc.store.Get(ctx, x.Schema, x.key)
		if err != nil {
			return err
		}
		if !exists(current) {
			return x.missingError()
		}
		if conditional && (current.Version != ifVersion || current.Pending) { // a pending value matches no version
			return x.conflictError(current.Version, ifVersion)
		}

		expected := current.Version
		if current.Pending { // this transaction has written it, so it has no version to compare
			expected = kv.AnyVersion
		}
		_, err = dc.store.Put(ctx, x.Schema, x.key, nil, 0, expected) // a nil value deletes the key
		if message.CodeOf(err) != message.Conflict || ctx.Err() != nil {
			return err
		}
		if conditional {
			return x.conflictError(current.Version, ifVersion)
		}
	}
}

// Documents lists up to limit documents of a namespace in ID order, starting at the first ID that is not less than from. next is
// the ID that follows the page, or empty at the end. Each page shows the namespace as it was at one instant.
func (dc *DocumentClient) Documents(ctx context.Context, ns, from string, limit int) (rows []DocumentRow, next string, err error) {
	if limit < 1 || limit > kv.MaxPage {
		return nil, "", message.Errorf(message.InvalidArgument,
			"the number of documents to list must be from 1 to %d, not %d", kv.MaxPage, limit)
	}

	err = dc.store.WithNamespace(ctx, ns, func(s *kv.Schema) error {
		begin, err := s.StoredBound(from)
		if err != nil {
			return err
		}
		keys := s.SpaceRange(kv.SpaceKeys).StartingAt(begin)
		// Partial lets a caller that accepts incomplete results skip the companies that are down.
		page, err := dc.store.ListRange(ctx, s, keys, kv.ListOptions{Limit: limit, Partial: true})
		if err != nil {
			return err
		}
		rows = make([]DocumentRow, len(page.Rows))
		next = ""
		for i, r := range page.Rows {
			id, err := s.KeyText(r.Key)
			if err != nil {
				return err
			}
			rows[i] = DocumentRow{ID: id, Rev: r.Version, Size: r.Size}
		}
		if page.Next != nil {
			next, err = s.KeyText(page.Next)
		}
		return err
	})
	return rows, next, err
}
