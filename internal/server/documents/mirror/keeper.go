package mirror

import (
	"context"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// keeper implements copy.Keeper, the storage of package client/copy. That package replicates a document by applying steps to its
// replication state, an offline.Copy. The keeper stores this state in a note, next to the document that users edit.
//
// Users edit the document directly, and do not update the note. So before each step, the keeper compares the document with the
// note, and turns any difference into a step of its own.
type keeper struct {
	ctx     context.Context //nolint:containedctx // it lives as long as the mirror
	heap    client.ForNodes
	ns      string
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

// Do applies a step to a document and its note in one transaction. It first applies the users' edits since the last step.
func (k *keeper) Do(name string, _ *offline.Copy, s *offline.Step, _ bool) (after *offline.Copy, err error) {
	if s.Kind == offline.Kept { // ignore a checkpoint, because the stored note is more up to date
		s = &offline.Step{Kind: offline.LossSeen} // with a count of 0, this step changes nothing
	}
	ctx, cancel := wait.Within(k.ctx, txnTimeout)
	defer cancel()
	// The function returns the new document, the new note, and whether some edits have yet to be sent.
	err = k.heap.Mirror(ctx, name, func(d *client.Document, note []byte) (*client.Document, []byte, bool, error) {
		id := name[strings.Index(name, "/")+1:]
		x, storedHash, err := parseNote(id, note)
		if err != nil {
			return nil, nil, false, err
		}

		var next *client.Document
		after, next = step(x, storedHash, d, s, time.Now().UnixMilli())
		if len(note) == 0 && next == nil && after.Unsent() == 0 { // a watch on a document that does not exist stores nothing
			return nil, nil, false, nil
		}
		return next, appendNote(next, after), after.Unsent() > 0, nil
	})
	return after, err
}

// step applies the users' edits and then s to the copy x, whose document d is stored separately. It returns the new copy and
// the new document. storedHash is the hash that the document had when x was stored.
func step(
	x *offline.Copy, storedHash string, d *client.Document, s *offline.Step, now int64,
) (after *offline.Copy, next *client.Document) {
	orEmpty := func(d *client.Document) *client.Document {
		if d == nil {
			return document.New(x.Document.ID)
		}
		return d
	}

	x = x.Fill(orEmpty(d)) // the note omits the bodies of the entries that the document has; Strip below removes them again
	edited := hashOf(d) != storedHash || (d != nil && !sameLinks(x.Shown(), d))
	if edited {
		x = x.Do(localEdit(x, d, now))
	}
	x = x.Do(s)

	next = x.Shown() // the remote state with the pending local edits applied
	switch {
	case !x.There(): // the document does not exist
		next = nil
	case !x.Whole(): // an entry has reappeared whose body is no longer here, so refetch the whole document
		x = x.Do(&offline.Step{Kind: offline.Reset})
		next = d
	case d != nil && document.Hash(next) == document.Hash(d) && sameLinks(next, d): // nothing has changed
		next = d
	}
	return x.Strip(orEmpty(next)), next
}

// sameLinks reports whether two documents have the same fields _head and _next, whose differences the hash does not reveal.
func sameLinks(a, b *client.Document) bool { return a.Head == b.Head && a.Next == b.Next }

// localEdit returns the step that describes the users' changes to d since x was stored.
func localEdit(x *offline.Copy, d *client.Document, now int64) *offline.Step {
	switch {
	case d == nil:
		return &offline.Step{Kind: offline.Dropped}
	case x.Gone, !x.There() && d.Keyed: // editing a document that was removed remotely restores it
		return &offline.Step{Kind: offline.Put, Document: d, When: now}
	}
	return &offline.Step{Kind: offline.Edited, Changes: offline.Changes(x.Shown(), d), When: now}
}

// Belong records which remote cluster the documents belong to, for the next leader.
func (k *keeper) Belong(cluster string) error {
	ctx, cancel := wait.Within(k.ctx, txnTimeout)
	defer cancel()
	return k.heap.NoteMirror(ctx, k.ns, k.company, []byte(cluster))
}

// Forget and Follow store nothing, because the namespace's definition determines what is mirrored.
func (k *keeper) Forget(string) error { return nil }
func (k *keeper) Follow(string) error { return nil }
func (k *keeper) Close() error        { return nil }
