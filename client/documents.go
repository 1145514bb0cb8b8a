package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	dice "math/rand/v2"
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/text"
	"dmalloc/message"
)

// A namespace is a table whose values are documents, and a document's name is NAMESPACE/ID. What follows stands on table.go.

// Edited is what has become of a change of a document.
type Edited struct {
	Rev      uint64           `json:"rev,string"`         // the document's version, which grows with each change; 0 in a transaction
	Hash     string           `json:"hash"`               // the document's
	Met      []DocumentMet    `json:"met,omitempty"`      // what it has replaced or removed without its writer having seen it
	Dropped  []DocumentChange `json:"dropped,omitempty"`  // could not be done: the entry was not there, or was there already
	Repeated bool             `json:"repeated,omitempty"` // it was done before, and nothing was changed now
}

// DocumentRow is a document in a list.
type DocumentRow struct {
	ID   string `json:"id"`
	Rev  uint64 `json:"rev,string"`
	Size uint64 `json:"size"` // in bytes, as it is stored
}

// MakeNamespace makes a namespace, if there is none of its name, and else gives that one another pager. Taken means that a table with
// other values has the name. The documents of a namespace with the pager readonly cannot be changed until it gets another one.
func (h *Heap) MakeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error) {
	return h.defineOnce(ctx, func(h *Heap) (message.Table, error) { return h.makeNamespace(ctx, name, p) })
}

func (h *Heap) makeNamespace(ctx context.Context, name string, p message.Pager) (message.Table, error) {
	if !message.IsName(name) {
		return message.Table{}, message.Errorf(message.InvalidArgument, "%s cannot be the name of a namespace: use up to %d letters a to z, digits, - and _, and begin with a letter", message.Quote(name), message.MaxNameLen)
	}
	if len(p.Options) > 0 {
		if err := text.CheckJSON(p.Options); err != nil {
			return message.Table{}, fmt.Errorf("the options of the pager: %w", err)
		}
	}
	if p.Kind == "" {
		p.Kind = message.PagerKinds()[0]
	}
	switch p.Kind {
	case pagerRemote:
		if _, _, err := ParseRemote(p.Options); err != nil {
			return message.Table{}, err
		}
	case pagerSim:
		if err := h.makeFar(ctx, name, &p); err != nil {
			return message.Table{}, err
		}
	}
	if p.Kind != pagerReadonly && txOf(ctx) == nil {
		if err := h.unseal(ctx, name); err != nil {
			return message.Table{}, err
		}
	}
	t, err := h.MakeTable(ctx, message.Table{Name: name, Key: "text", Types: []json.RawMessage{json.RawMessage(`"` + message.TypeDocument + `"`)}, Pager: &p})
	if err == nil && p.Kind == message.PagerLive {
		h.publish(ctx) // a leader gives new revs when it hears of it, and that should be before the first edit
	}
	if err != nil || p.Kind != pagerReadonly {
		return t, err
	}
	s, err := h.namespaced(h.directory(), name)
	if err == nil {
		err = h.seal(ctx, s)
	}
	return t, err
}

// DropNamespace removes a namespace with all its documents. If it fails on its way, the namespace takes no more changes, and DropNamespace
// goes on.
func (h *Heap) DropNamespace(ctx context.Context, name string) error {
	return h.drop(ctx, name, h.namespaced)
}

// Namespaces lists the namespaces in alphabetical order.
func (h *Heap) Namespaces(ctx context.Context) ([]message.Table, error) {
	d, err := h.catalog(ctx)
	if err != nil {
		return nil, err
	}
	return d.Namespaces(), nil
}

// namespaced is a namespace of a directory.
func (h *Heap) namespaced(d *message.Directory, name string) (*shelf, error) {
	switch t := d.Table(name); {
	case t == nil:
		return nil, message.Errorf(message.Missing, "there is no namespace %s; ns ls lists them, and ns add makes one", message.Quote(name))
	case t.Pager == nil:
		return nil, message.Errorf(message.InvalidArgument, "%s is a table with other values than documents; use kv for it", name)
	}
	return h.shelved(d, name)
}

// samePager compares what two copies of the directory say.
func samePager(a, b *message.Pager) bool {
	return a == b || a != nil && b != nil && a.Kind == b.Kind && bytes.Equal(a.Options, b.Options)
}

// aDocument is a document's place.
type aDocument struct {
	*shelf
	id   string
	key  []byte // as companies have it
	in   message.CompanyID
	name string
}

// onDocument has f work with a document, which need not be there.
func (h *Heap) onDocument(ctx context.Context, name string, f func(x *aDocument) error) error {
	ns, id, err := document.SplitName(name)
	if err != nil {
		return err
	}
	return h.onShelf(ctx, ns, h.namespaced, func(s *shelf) error {
		x, err := s.document(name, id)
		if err != nil {
			return err
		}
		return f(x)
	})
}

// document is the place of a document in its namespace.
func (s *shelf) document(name, id string) (*aDocument, error) {
	key, err := s.key.Encode(id)
	if err != nil {
		return nil, err
	}
	if key, err = s.full(spaceKeys, key); err != nil {
		return nil, err
	}
	return &aDocument{s, id, key, s.place(key), name}, nil
}

// Document reads a document, and its version. Missing means that it is not there. NAMESPACE/ID is its name.
//
// This and the other methods for documents are a part of a transaction if ctx is its Tx, and read a snapshot after WithPast.
func (h *Heap) Document(ctx context.Context, name string) (d *Document, rev uint64, err error) {
	err = h.onDocument(ctx, name, func(x *aDocument) error {
		k, s, err := h.stored(ctx, x)
		if err != nil {
			return err
		}
		if s == nil {
			return x.missing()
		}
		d, rev = &s.Document, k.version
		return nil
	})
	return d, rev, err
}

// stored reads a document with what it remembers, nil if it is not there.
func (h *Heap) stored(ctx context.Context, x *aDocument) (k keyed, s *document.Stored, err error) {
	k, err = h.fetch(ctx, x.shelf, x.key)
	if err == nil && (k.version != 0 || k.pending) {
		s, err = document.ParseStored(k.value)
	}
	return k, s, err
}

func (x *aDocument) missing() error {
	return message.Errorf(message.Missing, "there is no document %s; doc ls %s lists those of the namespace", message.Quote(x.name), x.Name)
}

// conflict says what a condition has found.
func (x *aDocument) conflict(is, when uint64) error {
	switch {
	case when == ExistingVersion:
		return message.Errorf(message.Conflict, "the document %s does not exist, and the change requires that it does; nothing was done", message.Quote(x.name))
	case is == NoVersion:
		return message.Errorf(message.Conflict, "the document %s is not there, and version %d was expected; nothing was done", message.Quote(x.name), when)
	case when == NoVersion:
		return message.Errorf(message.Conflict, "the document %s is there already, at version %d; nothing was done, edit it or choose another id", message.Quote(x.name), is)
	}
	return message.Errorf(message.Conflict, "the document %s is at version %d, not %d; nothing was done, read it again", message.Quote(x.name), is, when)
}

// PutDocument replaces a document, or makes it, if it has the version when: AnyVersion, NoVersion, ExistingVersion, or one that was read.
// Entries without an id or a sig get one, and so do those whose body has changed under the old sig. A document that is as it should
// be keeps its version.
func (h *Heap) PutDocument(ctx context.Context, name string, d *Document, when uint64) (e Edited, err error) {
	err = h.onDocument(ctx, name, func(x *aDocument) error {
		if d.ID != "" && d.ID != x.id {
			return message.Errorf(message.InvalidArgument, "the document has the _id %s, and is to be put as %s; leave _id out, or change one of them", message.Quote(d.ID), message.Quote(name))
		}
		if pastOf(ctx) != nil {
			return errPast
		}
		if err := x.writable(); err != nil {
			return err
		}
		for {
			e, err = h.replace(ctx, x, d, when)
			retry := when == AnyVersion && message.CodeOf(err) == message.Conflict || errors.Is(err, errOvertaken)
			if !retry || txOf(ctx) != nil {
				return err
			}
			if ctx.Err() != nil { // not a conflict: the caller's condition holds
				return expired(ctx, "other writers kept changing the document "+message.Quote(name), "nothing was changed")
			}
		}
	})
	return e, err
}

func (h *Heap) replace(ctx context.Context, x *aDocument, d *Document, when uint64) (Edited, error) {
	k, was, err := h.stored(ctx, x)
	if err != nil {
		return Edited{}, err
	}
	again := h.mayRepeat(ctx)
	if !k.meets(when) && !again {
		return Edited{Rev: k.version}, x.conflict(k.version, when)
	}
	var old *Document
	if was != nil {
		old = &was.Document
	} else {
		k.value = nil
	}
	next := d.Copy()
	next.ID = x.id
	draw := NewDocumentID
	if again {
		draw = h.idsOfKey()
	}
	next = document.Sign(next, old, draw)
	if err := next.Check(); err != nil {
		return Edited{}, err
	}
	value, err := document.Put(k.value, next)
	if err != nil {
		return Edited{}, err
	}
	e := Edited{Rev: k.version, Hash: document.Hash(next)}
	if was != nil && bytes.Equal(value, k.value) && !again {
		return e, nil
	}
	switch {
	case txOf(ctx) != nil: // which has the version that was read
		when = AnyVersion
	case when == AnyVersion:
		when = k.version
	}
	if when == ExistingVersion { // value keeps the edit history of the version that was read
		e.Rev, _, err = h.swapExisting(ctx, x.in, x.shelf, k.version, message.Item{Kind: message.SetKey, Key: x.key, Value: 1, Data: value})
	} else {
		e.Rev, err = h.put(ctx, x.shelf, x.key, value, 1, when)
	}
	if message.CodeOf(err) == message.Conflict && txOf(ctx) == nil && !errors.Is(err, errOvertaken) {
		err = x.conflict(e.Rev, when)
	}
	if err == nil && was != nil && again && e.Rev <= k.version { // it was done before it was read
		if e.Repeated = true; e.Rev == k.version {
			e.Hash = document.Hash(old)
		}
	}
	return e, err
}

// mayRepeat says that a request may have been done already, so its condition is for the company to judge: it remembers the answer.
func (h *Heap) mayRepeat(ctx context.Context) bool { return h.seqs.pinned && txOf(ctx) == nil }

// EditDocument merges changes into a document, if it has the version when. It makes the document if it is not there and the edit has no
// Rev. An edit with an ID is recognized while it is among the last 64 of its document. On a Heap from Idempotent it is
// recognized however many edits came between.
func (h *Heap) EditDocument(ctx context.Context, name string, e *DocumentEdit, when uint64) (done Edited, err error) {
	if e.ID == "" {
		named := *e
		named.ID, named.Fresh = NewDocumentID(), true
		if h.mayRepeat(ctx) { // a repetition finds the first report under this id
			named.ID = h.idsOfKey()()
		}
		e = &named
	}
	err = h.onDocument(ctx, name, func(x *aDocument) error {
		if pastOf(ctx) != nil {
			return errPast
		}
		if err := x.writable(); err != nil {
			return err
		}
		done, err = h.edit(ctx, x, e, when)
		return err
	})
	return done, err
}

func (h *Heap) edit(ctx context.Context, x *aDocument, asked *DocumentEdit, when uint64) (Edited, error) {
	e := *asked
	e.Of = x.id
	var old *Document
	if unsigned(e.Changes) {
		_, was, err := h.stored(ctx, x)
		if err != nil {
			return Edited{}, err
		}
		if was != nil {
			old = &was.Document
		}
	}
	e.Changes = document.SignChanges(e.Changes, old, idsOfEdit(&e))
	if err := e.Check(); err != nil {
		return Edited{}, err
	}
	edit := document.AppendEdit(nil, &e)
	if tx := txOf(ctx); tx != nil {
		return tx.edit(x, &e, edit, when)
	}
	version, said, err := h.changeKey(ctx, x.in, x.shelf, when, message.Item{Kind: message.EditKey, Key: x.key, Value: 1, Data: edit})
	if message.CodeOf(err) == message.Conflict && when != AnyVersion && version != when {
		err = x.conflict(version, when)
	}
	if err != nil {
		return Edited{Rev: version}, err
	}
	if len(said) == 0 { // it was asked for before, and the document has forgotten what became of it
		d, rev, err := h.Document(ctx, x.name)
		if message.CodeOf(err) == message.Missing { // it was removed since, which does not undo the edit's success
			return Edited{Rev: version, Repeated: true}, nil
		}
		if err != nil {
			return Edited{}, err
		}
		return Edited{Rev: rev, Hash: document.Hash(d), Repeated: true}, nil
	}
	if x.live() {
		h.watched.acked(x, version)
	}
	return edited(version, said, &e)
}

func edited(version uint64, report []byte, e *DocumentEdit) (Edited, error) {
	r, err := document.ParseReport(report, e)
	if err != nil {
		return Edited{}, err
	}
	return Edited{Rev: version, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped, Repeated: r.Repeated}, nil
}

// unsigned says whether changes may have the sig of the entry that they replace, as when people edit JSON by hand.
func unsigned(changes []DocumentChange) bool {
	return slices.ContainsFunc(changes, func(c DocumentChange) bool {
		return c.Kind == document.Modify && c.Entry.Sig != "" && (c.Was == "" || c.Was == c.Entry.Sig)
	})
}

// edit merges an edit in this transaction.
func (tx *Tx) edit(x *aDocument, e *DocumentEdit, edit []byte, when uint64) (Edited, error) {
	k, err := tx.h.fetch(tx, x.shelf, x.key)
	if err != nil {
		return Edited{}, err
	}
	if !k.meets(when) {
		return Edited{Rev: k.version}, x.conflict(k.version, when)
	}
	if k.version == 0 && !k.pending {
		k.value = nil
	}
	next, report, err := document.Merge(k.value, tx.read(x.in, x.key), edit)
	if err != nil {
		return Edited{}, err
	}
	if next != nil {
		tx.setKey(x.in, x.key, next, 1)
	}
	return edited(0, report, e)
}

// read is the version of a key when this transaction read it.
func (tx *Tx) read(c message.CompanyID, key []byte) uint64 {
	for _, y := range tx.items {
		if y.Kind == message.CheckKey && y.company == c && bytes.Equal(y.Key, key) {
			return y.Value
		}
	}
	return 0
}

// DropDocument removes a document, if it has the version when. Missing means that it is not there.
func (h *Heap) DropDocument(ctx context.Context, name string, when uint64) error {
	if when == ExistingVersion { // a removal always requires that
		when = AnyVersion
	}
	return h.onDocument(ctx, name, func(x *aDocument) error {
		if err := x.writable(); err != nil {
			return err
		}
		if h.mayRepeat(ctx) && pastOf(ctx) == nil {
			_, err := h.removeKeyOnce(ctx, x.shelf, x.key, when, x.missing())
			return err
		}
		for {
			k, err := h.fetch(ctx, x.shelf, x.key)
			gone, is := k.version == 0 && !k.pending, k.version
			switch {
			case err != nil:
				return err
			case gone:
				return x.missing()
			case when != AnyVersion && (k.version != when || k.pending):
				return x.conflict(k.version, when)
			case k.pending:
				is = AnyVersion
			}
			_, err = h.put(ctx, x.shelf, x.key, nil, 0, is)
			switch {
			case message.CodeOf(err) != message.Conflict || ctx.Err() != nil:
				return err
			case when != AnyVersion:
				return x.conflict(k.version, when)
			}
		}
	})
}

// Documents lists documents of a namespace in the order of their ids, from one on or from where it would be. next is the id after the last
// one, empty at the end. The page shows the namespace as it was at one instant.
func (h *Heap) Documents(ctx context.Context, ns, from string, most int) (rows []DocumentRow, next string, err error) {
	if most < 1 || most > MaxTableList {
		return nil, "", message.Errorf(message.InvalidArgument, "a list has 1 to %d documents, not %d", MaxTableList, most)
	}
	err = h.onShelf(ctx, ns, h.namespaced, func(s *shelf) error {
		begin, err := s.key.From(from)
		if err != nil {
			return err
		}
		if begin, err = s.full(spaceKeys, begin); err != nil {
			return err
		}
		all, after, err := h.listPage(ctx, s, begin, most)
		if err != nil {
			return err
		}
		rows, next = make([]DocumentRow, len(all)), ""
		for i, r := range all {
			id, err := s.key.Text(r.Key[len(s.id)+1:])
			if err != nil {
				return err
			}
			rows[i] = DocumentRow{ID: id, Rev: r.Version, Size: r.Size}
		}
		if after != nil {
			next, err = s.key.Text(after[len(s.id)+1:])
		}
		return err
	})
	return rows, next, err
}

// NewDocumentID draws an id for a document, an entry or an edit, and also what an entry has as its sig: 60 random bits. It is no secret.
func NewDocumentID() string { return documentID(dice.Uint64()) }
