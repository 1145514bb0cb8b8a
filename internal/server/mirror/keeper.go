package mirror

import (
	"context"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
	"dmalloc/message"
)

// keeper keeps the copies of a company's documents beside the documents themselves, which users edit. It is a copy.Keeper.
type keeper struct {
	ctx     context.Context //nolint:containedctx // it lives as long as the mirror
	heap    client.ForNodes
	ns      string
	company message.CompanyID
}

const txnTimeout = 10 * time.Second // for a transaction

// A note is a byte with its version, a byte with the length of a hash, the hash of the document as it was when the note was written, and a
// copy. Bodies of entries that the document has are left out.
const noteVersion = 1

func appendNote(d *client.Document, x *offline.Copy) []byte {
	h := hashOf(d)
	return x.Append(append([]byte{noteVersion, byte(len(h))}, h...))
}

func parseNote(id string, note []byte) (x *offline.Copy, hash string, err error) {
	if len(note) == 0 {
		return offline.New(id), "", nil
	}
	if len(note) < 2 || note[0] != noteVersion || len(note) < 2+int(note[1]) {
		return nil, "", message.Errorf(message.Corrupt, "cannot read the mirror state of document %s; a newer dmalloc version may have written it", message.Quote(id))
	}
	n := 2 + int(note[1])
	x, err = offline.ParseCopy(note[n:])
	return x, string(note[2:n]), err
}

// hashOf is the hash of a document, and empty if there is none.
func hashOf(d *client.Document) string {
	if d == nil {
		return ""
	}
	return document.Hash(d)
}

// Do has a step happen to a document, after what users have done to it since the last one.
func (k *keeper) Do(name string, _ *offline.Copy, s *offline.Step, _ bool) (after *offline.Copy, err error) {
	if s.Kind == offline.Kept { // the note knows more
		s = &offline.Step{Kind: offline.LossSeen}
	}
	ctx, cancel := context.WithTimeout(k.ctx, txnTimeout)
	defer cancel()
	err = k.heap.Mirror(ctx, name, func(d *client.Document, note []byte) (*client.Document, []byte, bool, error) {
		x, was, err := parseNote(name[strings.Index(name, "/")+1:], note)
		if err != nil {
			return nil, nil, false, err
		}
		next := d
		after, next = step(x, was, d, s, time.Now().UnixMilli())
		if len(note) == 0 && next == nil && after.Unsent() == 0 { // somebody watches what nobody has made: that changes nothing here
			return nil, nil, false, nil
		}
		return next, appendNote(next, after), after.Unsent() > 0, nil
	})
	return after, err
}

// step has a step happen to a copy whose document is kept beside it, and returns both as they are then. was is the hash that the document had
// when the copy was kept.
func step(x *offline.Copy, was string, d *client.Document, s *offline.Step, now int64) (after *offline.Copy, next *client.Document) {
	beside := func(d *client.Document) *client.Document {
		if d == nil {
			return document.New(x.Document.ID)
		}
		return d
	}
	x = x.Fill(beside(d))
	if hashOf(d) != was || d != nil && !sameLinks(x.Shown(), d) {
		x = x.Do(localEdit(x, d, now))
	}
	x = x.Do(s)
	switch next = x.Shown(); {
	case !x.There():
		next = nil
	case !x.Whole(): // an entry is back that nobody here has any more: it comes with the whole document
		x, next = x.Do(&offline.Step{Kind: offline.Reset}), d
	case d != nil && document.Hash(next) == document.Hash(d) && sameLinks(next, d):
		next = d
	}
	return x.Strip(beside(next)), next
}

// sameLinks compares what the hash cannot tell apart: it is the same whether a link is in _head or in _next.
func sameLinks(a, b *client.Document) bool { return a.Head == b.Head && a.Next == b.Next }

// localEdit is the step that users have done here.
func localEdit(x *offline.Copy, d *client.Document, now int64) *offline.Step {
	switch {
	case d == nil:
		return &offline.Step{Kind: offline.Dropped}
	case x.Gone || !x.There() && d.Keyed: // who edits what others have removed wants it back
		return &offline.Step{Kind: offline.Put, Document: d, When: now}
	}
	return &offline.Step{Kind: offline.Edited, Changes: offline.Changes(x.Shown(), d), When: now}
}

// Belong notes whose documents these are, for the next leader.
func (k *keeper) Belong(cluster string) error {
	ctx, cancel := context.WithTimeout(k.ctx, txnTimeout)
	defer cancel()
	return k.heap.NoteMirror(ctx, k.ns, k.company, []byte(cluster))
}

// Forget and Follow have nothing to note: the namespace says what is kept.
func (k *keeper) Forget(string) error { return nil }
func (k *keeper) Follow(string) error { return nil }
func (k *keeper) Close() error        { return nil }
