package paging

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// A stored document is a document in the cluster's encoding, which includes the history of its last edits. Each entry of a
// document has an ID and a sig, a short text that changes whenever the entry does. document.KeepSigs(d, was) gives the unchanged
// entries of d the sigs that they have in was, so that two documents with the same content compare as equal.

// Cached is a document as the cluster stores it. The zero value is a document that is not cached.
type Cached struct {
	Data []byte
	Rev  uint64
}

// Parse returns the content of a stored document, or nil if stored is nil.
func Parse(stored []byte) (*document.Document, error) {
	if stored == nil {
		return nil, nil
	}
	s, err := document.ParseStored(stored)
	if err != nil {
		return nil, err
	}
	return &s.Document, nil
}

// Hash returns the hash of a valid stored document, or "" if stored is nil.
func Hash(stored []byte) string {
	if d, _ := Parse(stored); d != nil {
		return document.Hash(d)
	}
	return ""
}

// SameContent reports whether a pager has pushed the same document that it accepted, with or without the IDs of its entries.
// Both arguments are stored documents, or nil.
//
// The broker calls it when a push has changed the document before the broker could store an accepted write. If the content is the
// same, that push was the result of the write, and the broker need not ask the pager again.
func SameContent(accepted, pushed []byte) bool {
	x, _ := Parse(accepted)
	y, _ := Parse(pushed)
	if x == nil || y == nil { // one is absent or cannot be parsed; they are the same only if both are absent
		return accepted == nil && pushed == nil
	}
	if document.Equal(document.KeepSigs(x, y), y) {
		return true
	}

	// If the pager pushed the entries without IDs, Supply has derived their IDs from their content. Derive the IDs of the
	// accepted entries in the same way, and compare again.
	for i := range x.Entries {
		x.Entries[i].ID = ""
		x.Entries[i].Sig = ""
	}
	return document.Equal(document.KeepSigs(document.SignByContent(x), y), y)
}

// CallID returns the ID under which the pager sees a write, and by which it can recognize a repetition. That is normally the
// request's ID. But offline copies repeat an edit in new requests, so the ID of an edit is derived from the edit's own ID.
func (r *Request) CallID() string {
	if r.Kind == Edit {
		if e, err := document.ParseEdit(r.Body); err == nil {
			sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", r.Namespace, r.Document, e.ID))
			return hex.EncodeToString(sum[:len(r.ID)])
		}
	}
	return hex.EncodeToString(r.ID[:])
}

// Proposal is the result of a write if the pager accepts it unchanged.
type Proposal struct {
	Data     []byte // the stored document; nil if the write deletes it
	Report   []byte // for an edit: its new hash and its conflicts, encoded
	Repeated bool   // the document remembers the edit, so there is nothing to decide
}

// Propose applies a write to a cached document. It ignores the write's condition, IfVersion.
func (r *Request) Propose(c Cached) (p Proposal, err error) {
	switch r.Kind {
	case Delete:
		return p, nil
	case Edit:
		p.Data, p.Report, err = document.Merge(c.Data, c.Rev, r.Body)
		if err == nil && p.Data == nil { // Merge has found the edit in the document's history
			p.Data = c.Data
			p.Repeated = true
		}
		return p, err
	case Put:
		p.Data, err = Replace(r.Body, r.Document, c.Data, nil)
		return p, err
	}
	return p, message.Errorf(message.InvalidArgument, "%s is not a kind of write", message.Quote(string(r.Kind)))
}

// Supply validates and encodes a document that a pager supplies, and generates the IDs and sigs that its entries lack. The
// document's own ID may be empty, because Replace sets it.
func Supply(d *document.Document) ([]byte, error) {
	d = document.SignByContent(d) // the same content always gets the same IDs and sigs
	named := *d
	if named.ID == "" {
		named.ID = "(unnamed)" // only for Check, which requires an ID
	}
	if err := named.Check(); err != nil {
		return nil, err
	}
	return (&document.Stored{Document: *d}).Append(nil), nil
}

// Replace returns the bytes to store for the document id, given its new content in body. cached is its current stored state. If
// body is a pager's replacement for a client's write, proposed is the state that this write would have produced. Both may be
// nil.
//
// An unchanged entry keeps the sig that it has in cached or proposed. A browser that has already applied its own write therefore
// sees no change if the pager kept that write.
func Replace(body []byte, id string, cached, proposed []byte) ([]byte, error) {
	s, err := document.ParseStored(body)
	if err != nil {
		return nil, errMalformed
	}
	d := &s.Document
	if d.ID != "" && d.ID != id {
		return nil, message.Errorf(message.InvalidArgument, "the document's _id is %s, but it is to be stored as %s; omit _id, or make the two match", message.Quote(d.ID), message.Quote(id))
	}
	d.ID = id
	if err := d.Check(); err != nil {
		return nil, err
	}

	// Besides its content, the result needs a history of edits, by which a retried edit is recognized. The history comes from
	// proposed, which already includes the client's edit (PAGING2). Without a proposal it comes from cached. The loop visits
	// proposed last for that reason.
	var history []byte // the stored document that supplies the history
	for _, stored := range [][]byte{cached, proposed} {
		was, err := Parse(stored)
		if err != nil {
			return nil, err
		}
		if was != nil {
			d = document.KeepSigs(d, was)
			history = stored
		}
	}
	return document.Put(history, d) // the content of d, with that history
}

// Result returns the stored bytes of the call's document after the pager's answer, or nil if the document is not to exist.
func (c *Call) Result(v Verdict, body []byte) ([]byte, error) {
	switch {
	case v == Store:
		return Replace(body, c.Document, c.Cached, c.Proposed)
	case v == Accept && c.Kind.IsWrite(): // for a delete, Proposed is nil
		return c.Proposed, nil
	case v == Remove && c.Proposed != nil: // only a put or an edit proposes a document
		return nil, message.Errorf(message.InvalidArgument, "the answer to a put or an edit cannot remove the document; accept, change or reject the write")
	case v == Remove:
		return nil, nil
	case v > Fail: // not a known verdict
		return nil, errMalformed
	}
	return c.Cached, nil // Reject, Fail, and Accept of a call that is not a write change nothing
}
