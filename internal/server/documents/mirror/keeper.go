package mirror

import (
	"context"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/client/documents"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// keeper implements copy.Keeper, the storage of package client/copy. That package replicates a document by applying steps to its
// replication state, an offline.Copy, which this file calls the copy. A copy has the document's last known remote state, and the
// local edits that the remote side has yet to get. The keeper stores it in a note, next to the document that users edit.
//
// Users edit the document directly, and do not update the note. The note has the hash that the document had at the last step, so
// a different hash shows such an edit. Each step is therefore one transaction that does the following:
//
//  1. It reads the document and its note.
//  2. If users have changed the document, it adds the difference to the copy as a local edit.
//  3. It applies the requested step to the copy, such as a change from the remote side.
//  4. It stores the document as the copy now shows it, and the new note.
type keeper struct {
	ctx     context.Context //nolint:containedctx // it lives as long as the mirror
	heap    *client.Heap
	ns      string // the local namespace
	company message.CompanyID
}

const txnTimeout = 10 * time.Second // for one transaction

// noteVersion is the first byte of a note. It is followed by a byte with the length of a hash, the document's hash when the
// note was written, and an offline.Copy. The copy omits the bodies of the entries that the document has.
const noteVersion = 1

// appendNote encodes the note for the document d and its copy x.
func appendNote(d *client.Document, x *offline.Copy) []byte {
	h := hashOf(d)
	return x.Append(append([]byte{noteVersion, byte(len(h))}, h...))
}

// parseNote decodes a note. An empty one gives a new copy.
func parseNote(id string, note []byte) (x *offline.Copy, hash string, err error) {
	if len(note) == 0 {
		return offline.New(id), "", nil
	}
	if len(note) < 2 || note[0] != noteVersion || len(note) < 2+int(note[1]) {
		return nil, "", message.Errorf(message.Corrupt,
			"cannot read the mirror state of document %s; a newer dmalloc version may have written it", message.Quote(id))
	}
	n := 2 + int(note[1])
	x, err = offline.ParseCopy(note[n:])
	return x, string(note[2:n]), err
}

// hashOf returns the hash of a document, or "" for nil.
func hashOf(d *client.Document) string {
	if d == nil {
		return ""
	}
	return document.Hash(d)
}

// Do applies the step s to a document and its note in one transaction, and returns the new copy. It first applies the users'
// edits since the last step. name has the form NAMESPACE/ID.
//
// Do ignores two parameters. The caller's copy in memory is not needed, because the stored note is authoritative. The flag that
// asks for durability is not needed, because every transaction is durable.
func (k *keeper) Do(name string, _ *offline.Copy, s *offline.Step, _ bool) (after *offline.Copy, err error) {
	// A step of the kind Kept would replace the whole copy with the caller's, but the stored note is more up to date. So
	// substitute a step that changes nothing: LossSeen acknowledges a number of reported conflicts, here 0.
	if s.Kind == offline.Kept {
		s = &offline.Step{Kind: offline.LossSeen}
	}
	ctx, cancel := wait.Within(k.ctx, txnTimeout)
	defer cancel()
	// Mirror runs the transaction. The function returns the new document, the new note, and whether some edits have yet to be
	// sent.
	update := func(d *client.Document, note []byte) (*client.Document, []byte, bool, error) {
		id := name[strings.Index(name, "/")+1:]
		x, storedHash, err := parseNote(id, note)
		if err != nil {
			return nil, nil, false, err
		}

		var next *client.Document
		after, next = step(x, storedHash, d, s, time.Now().UnixMilli())
		// A watch on a document that does not exist stores nothing: there was no note, and there is no document or edit to keep.
		if len(note) == 0 && next == nil && after.Unsent() == 0 {
			return nil, nil, false, nil
		}
		return next, appendNote(next, after), after.Unsent() > 0, nil
	}
	err = k.heap.Atomically(ctx, func(tx *client.Tx) error { return documents.Mirror(tx, k.heap.Store, name, update) })
	return after, err
}

// step applies the users' edits and then s to the copy x. d is the stored document, or nil if there is none. It returns the new
// copy, and the document to store, which is nil if there is to be none. storedHash is the hash that the document had when x was
// stored. now is in Unix milliseconds.
func step(
	x *offline.Copy, storedHash string, d *client.Document, s *offline.Step, now int64,
) (after *offline.Copy, next *client.Document) {
	orEmpty := func(d *client.Document) *client.Document {
		if d == nil {
			return document.New(x.Document.ID)
		}
		return d
	}

	// To save space, the note omits the bodies of the entries that the document has. Fill puts them back, and Strip below removes
	// them again. If a user has since changed or removed an entry, its former body cannot be put back, and stays missing.
	x = x.Fill(orEmpty(d))
	// Shown is the document as the copy has it: the remote state with the pending local edits applied. The hash may miss a change
	// of the document's links, so sameLinks compares those.
	edited := hashOf(d) != storedHash || (d != nil && !sameLinks(x.Shown(), d))
	if edited {
		x = x.Do(localEdit(x, d, now))
	}
	x = x.Do(s)

	next = x.Shown()
	switch {
	case !x.There(): // the document does not exist
		next = nil
	// The step has brought back an entry whose body is missing (see Fill above), so next cannot be stored. Keep the document as
	// it is. Reset marks the copy as stale, which makes package copy fetch the whole remote document.
	case !x.Whole():
		x = x.Do(&offline.Step{Kind: offline.Reset})
		next = d
	// Nothing has changed. Return d itself, which tells heap.Mirror not to write the document.
	case d != nil && document.Hash(next) == document.Hash(d) && sameLinks(next, d):
		next = d
	}
	return x.Strip(orEmpty(next)), next
}

// sameLinks reports whether two documents have the same Head and Next, the fields that chain documents into a list. They are
// compared separately, because different values of them can give the same hash.
func sameLinks(a, b *client.Document) bool { return a.Head == b.Head && a.Next == b.Next }

// localEdit returns the step that describes the users' changes to d since x was stored.
func localEdit(x *offline.Copy, d *client.Document, now int64) *offline.Step {
	switch {
	case d == nil: // a user has removed the document
		return &offline.Step{Kind: offline.Dropped}
	// Two cases need the whole document (Put) instead of a list of changes:
	//   - x.Gone: it was removed remotely while local edits were unsent. Editing it then restores it.
	//   - The document is new (!There) and Keyed, which means that its entries are a set sorted by ID. Only Put passes that on.
	case x.Gone, !x.There() && d.Keyed:
		return &offline.Step{Kind: offline.Put, Document: d, When: now}
	}
	return &offline.Step{Kind: offline.Edited, Changes: offline.Changes(x.Shown(), d), When: now}
}

// Belong records which remote cluster the documents belong to, for the next leader.
func (k *keeper) Belong(cluster string) error {
	ctx, cancel := wait.Within(k.ctx, txnTimeout)
	defer cancel()
	return documents.NoteMirror(ctx, k.heap.Store, k.ns, k.company, []byte(cluster))
}

// Forget and Follow store nothing, because the namespace's definition determines what is mirrored.
func (k *keeper) Forget(string) error { return nil }
func (k *keeper) Follow(string) error { return nil }
func (k *keeper) Close() error        { return nil }
