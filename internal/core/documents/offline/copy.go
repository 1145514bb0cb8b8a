package offline

import (
	"slices"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

const (
	maxBatchBytes = 256 << 10 // limit on a batch with more than one change
	oldestRev     = 1         // a version older than that of any document
)

// This file has the state of a copy, and the methods that carry out the steps. Do (step.go) calls one of them on a shallow clone
// of the Copy, and then calls normalize. They may therefore assign to the Copy's own fields, but must not modify what it shares
// with the original. That is why they clone or clip a slice before they append to it, and replace Sent instead of changing it.

// Copy is a local copy of a document with its pending edits. It is immutable: Do returns a new one.
//
// The user sees three layers: Document, then Sent, then Next. An edit begins in Next, and moves to Sent as part of a batch. Two
// things must then happen, in either order, before normalize clears Sent:
//
//   - The cluster acknowledges the batch (answered), which sets Sent.At.
//   - Document comes to include the batch. Either an event says so (applyRemote), which sets Sent.In, or Rev reaches Sent.At.
//
// A removal by the user takes a similar path: drop sets Drop, and startSend turns that into a batch with Removal set. It takes
// place only if nobody else has changed the document meanwhile. A removal by others is a different matter, and sets Gone.
type Copy struct {
	Document *document.Document // the cluster's state of the document; empty if it has none
	Rev      uint64             // the version of that state; 0 if the document is not known to exist
	Asked    bool               // the cluster has reported its state at least once, even if only that there is no document
	Stale    bool               // a change was missed, so the whole document must be fetched
	Gone     bool               // others removed the document while edits were unsent; Document is its last state
	Sent     *Sent              // the batch in flight, or nil
	Next     []document.Change  // unsent changes, made after those of Sent
	Since    int64              // when the first change in Next was made, in milliseconds
	Refused  *message.Error     // why the cluster rejected Sent
	Lost     []Loss             // conflicts not yet reported to the user
	Drop     bool               // the user removed the document after Sent, and Next starts a new one
	// Seen matters only while Drop is set. It is the version that the user removed, and the removal is sent only if Rev still
	// equals it. It advances with Rev when a new version has only this copy's own edits.
	Seen  uint64
	Floor uint64 // versions up to this one are known to be removed, so late events about them are ignored

	shown *document.Document // see Shown; normalize computes it
	hash  string             // the hash of the document while it has not been decoded, and Document is nil: see outline.go
}

// Sent is a batch of changes in flight.
type Sent struct {
	// startSend sets these.
	ID      string
	Rev     uint64 // the version on which the changes are based
	Since   int64  // when the first of them was made
	Changes []document.Change

	// These record the batch's progress.
	At   uint64 // the version that includes the changes; 0 until the cluster has acknowledged them
	Hash string // the hash of that version
	In   bool   // an event has shown that Copy.Document includes them, so they must not be applied to it again

	Removal bool // the batch has no changes, but removes the document if it is still at Rev
}

// Loss describes conflicts, with the previous content of the affected entries.
type Loss struct {
	// Met has the entries that others had changed. Those marked as Refused were kept, and the others were replaced or removed.
	Met     []document.Met     `json:"met,omitempty"`
	Dropped []document.Change  `json:"dropped,omitempty"` // had no effect, because the entry was removed
	Gone    *document.Document `json:"gone,omitempty"`    // the document, which others removed
	Stays   *document.Document `json:"stays,omitempty"`   // the document, which was not removed because others had changed it
}

// New returns a copy that knows nothing about its document yet.
func New(id string) *Copy { return (&Copy{Document: document.New(id)}).normalize() }

// Shown returns the document with all local edits applied.
func (c *Copy) Shown() *document.Document { return c.shown }

// There reports whether there is a document to show: one that exists in the cluster, or that local edits create. It is also true
// while Gone is set, because the unsent edits are still shown.
func (c *Copy) There() bool {
	if len(c.Next) > 0 {
		return true
	}
	return !c.removing() && (c.Rev != 0 || c.Sent != nil)
}

// removing reports whether the user has removed the document and the cluster has not confirmed that.
func (c *Copy) removing() bool { return c.Drop || (c.Sent != nil && c.Sent.Removal) }

// Unsent counts the changes that the cluster may not have.
func (c *Copy) Unsent() int {
	n := len(c.Next)
	if c.Sent != nil && c.Sent.At == 0 {
		n += len(c.Sent.Changes)
	}
	if c.removing() { // a removal counts as one change
		n++
	}
	return n
}

// Ready reports whether there is something to send.
func (c *Copy) Ready() bool {
	if c.Gone || c.Stale || c.Refused != nil {
		return false
	}
	if c.Sent != nil {
		return c.Sent.At == 0 // a batch is retried until it is acknowledged
	}
	return len(c.Next) > 0 || c.Drop
}

// Settled reports whether the copy is in sync with the cluster, or cannot proceed without the user.
func (c *Copy) Settled() bool {
	needsUser := c.Gone || c.Refused != nil
	pending := c.Sent != nil || len(c.Next) > 0 || c.Drop
	inSync := c.Asked && !c.Stale && !pending
	return inSync || needsUser
}

// Edit returns the request for the batch. If its first change was made before the time old, the request claims a very old base
// version, so that it replaces nothing that others have changed since (OFFLINE4). A base version of 0 is kept, because only that
// lets the edit create the document.
func (s *Sent) Edit(old int64) *document.Edit {
	e := &document.Edit{ID: s.ID, Rev: s.Rev, Changes: s.Changes}
	if s.Rev != 0 && s.Since < old {
		e.Rev = oldestRev
	}
	return e
}

// Changes returns the changes from shown to next, annotated with the content that the writer saw.
func Changes(shown, next *document.Document) []document.Change {
	return document.Annotate(document.Diff(shown, next), shown)
}

// normalize finishes a step: it retires an acknowledged batch and recomputes the visible document.
func (c *Copy) normalize() *Copy {
	// An acknowledged edit that changed nothing causes no event from the cluster, so its version is adopted here.
	if s := c.Sent; s != nil && s.At > c.Rev && !s.Removal && document.Hash(c.Document) == s.Hash {
		if c.Seen == c.Rev { // a pending removal stays valid, because the new version has no edits of others
			c.Seen = s.At
		}
		c.Rev = s.At
	}
	if s := c.Sent; s != nil && s.At != 0 && (s.In || c.Rev >= s.At) { // the batch is acknowledged, and Document includes it
		c.Sent = nil
	}

	if len(c.Next) == 0 {
		c.Next = nil // release the backing array
	}
	if len(c.Lost) == 0 {
		c.Lost = nil
	}

	// The visible document is Document, plus the batch in flight, plus the unsent changes.
	c.shown = c.Document
	if c.removing() {
		c.shown = &document.Document{ID: c.Document.ID, Keyed: c.Document.Keyed}
	} else if c.Sent != nil && !c.Sent.In {
		c.shown = document.Replay(c.shown, c.Sent.Changes)
	}
	if len(c.Next) > 0 {
		c.shown = document.Replay(c.shown, c.Next)
	}
	return c
}

// edit adds changes that were made to the visible document.
func (c *Copy) edit(changes []document.Change, timeMS int64) {
	nextBefore := c.Next
	shownBefore := c.shown
	if !c.add(changes, timeMS) { // nothing was coalesced
		return
	}

	// Coalescing reorders changes. Together with changes from others, that can give another document than the user made. In that
	// case, keep the changes separate.
	c.normalize()
	if document.Hash(c.shown) != document.Hash(document.Replay(shownBefore, changes)) {
		c.Next = slices.Concat(nextBefore, changes)
	}
}

// add appends changes to Next, and reports whether it coalesced any. Repeated changes of an entry become one, which keeps the
// annotation of the first, and so the content that the writer originally saw. An unsent insertion and its removal cancel out,
// unless another change refers to that entry for its position. Besides its entries, a document has two links, which SetHead and
// SetNext change. Of two changes of the same link, only the second matters.
func (c *Copy) add(changes []document.Change, timeMS int64) (coalesced bool) {
	if len(c.Next) == 0 {
		c.Since = timeMS
	}
	c.Next = slices.Clone(c.Next)
	for _, x := range changes {
		if x.Kind == document.Move && c.endsWithMoveOf(x.Entry.ID) { // of two consecutive moves, only the second matters
			c.Next[len(c.Next)-1] = x
			coalesced = true
			continue
		}

		// Find the latest change of the same entry or link.
		i := len(c.Next) - 1
		for i >= 0 && !sameTarget(&c.Next[i], &x) {
			i--
		}
		if i < 0 {
			c.Next = append(c.Next, x)
			continue
		}
		// Coalesce x with that change, if their kinds allow it.
		switch was := &c.Next[i]; {
		case x.Kind == document.Remove && was.Kind == document.Insert && !c.isAnchor(x.Entry.ID):
			c.Next = slices.DeleteFunc(c.Next, func(y document.Change) bool {
				return y.Entry.ID == x.Entry.ID && (y.Kind == document.Move || y.Kind == document.Insert)
			})
		case x.Kind == document.Modify && (was.Kind == document.Modify || was.Kind == document.Insert):
			was.Entry = x.Entry
		case x.Kind == was.Kind && (x.Kind == document.SetHead || x.Kind == document.SetNext):
			was.Link = x.Link
		default:
			c.Next = append(c.Next, x)
			continue
		}
		coalesced = true
	}
	return coalesced
}

// endsWithMoveOf reports whether the last change in Next moves the entry id.
func (c *Copy) endsWithMoveOf(id string) bool {
	if len(c.Next) == 0 {
		return false
	}
	last := &c.Next[len(c.Next)-1]
	return last.Kind == document.Move && last.Entry.ID == id
}

// isAnchor reports whether a change in Next places its entry after the entry id.
func (c *Copy) isAnchor(id string) bool {
	return slices.ContainsFunc(c.Next, func(x document.Change) bool { return x.After != nil && *x.After == id })
}

// sameTarget reports whether a, an earlier change, affects the same entry or link as b. An earlier move never counts, so that add
// looks past it for a change of the entry's content.
func sameTarget(a, b *document.Change) bool {
	switch a.Kind {
	case document.Move:
		return false
	case document.SetHead, document.SetNext:
		return a.Kind == b.Kind
	}
	return a.Entry.ID == b.Entry.ID && b.Kind != document.SetHead && b.Kind != document.SetNext
}

// startSend moves the next batch from Next to Sent, and gives it the ID id.
func (c *Copy) startSend(id string) {
	// The order matters: a pending removal is settled before the changes in Next, which belong to the new document.
	switch {
	case c.Sent != nil || c.Gone:
		return
	case c.Drop && c.Rev != c.Seen: // others have changed the document since the user removed it
		c.cancelRemoval()
		return
	case c.Drop && c.Rev != 0: // the removal is a batch of its own
		c.Sent = &Sent{ID: id, Rev: c.Rev, Removal: true}
		c.Drop = false
		return
	case len(c.Next) == 0: // nothing to send; a document that the cluster does not have needs no removal
		c.Drop = false
		return
	}

	c.Drop = false // if it was still set, Rev is 0, so the cluster has nothing to remove
	n := 0         // the number of changes that fit in the batch
	for size := 0; n < len(c.Next) && n < document.MaxChanges; n++ {
		size += len(c.Next[n].Entry.Body) + 2*document.MaxID // an estimate, with space for an ID and a sig
		if n > 0 && size > maxBatchBytes {
			break
		}
	}
	c.Sent = &Sent{ID: id, Rev: c.Rev, Since: c.Since, Changes: c.Next[:n:n]}
	c.Next = c.Next[n:] // Since stays, so the remaining changes count as no younger than the batch
}

// cancelRemoval keeps a document that the user removed, because others have changed it.
func (c *Copy) cancelRemoval() {
	c.Drop = false
	c.Lost = append(slices.Clip(c.Lost), Loss{Stays: c.Document})
}

// drop removes the document at the user's request, and discards the unsent edits. If the cluster has the document, or will have
// it after the batch in flight, drop sets Drop, and startSend later sends the removal.
func (c *Copy) drop() {
	c.Next = nil
	if c.Gone { // the cluster has already removed it
		c.forget(c.Rev)
	} else if !c.removing() && (c.Rev != 0 || c.Sent != nil) {
		c.Drop = true
		c.Seen = c.Rev
	}
}

// forget clears the document, and makes the copy ignore versions up to rev.
func (c *Copy) forget(rev uint64) {
	c.Document = &document.Document{ID: c.Document.ID, Keyed: c.Document.Keyed}
	c.Rev = 0
	c.Gone = false
	c.Floor = max(c.Floor, rev)
}

// answered processes the acknowledgment of Sent. It ignores a late reply to an earlier batch.
func (c *Copy) answered(s *Step) {
	if c.Sent == nil || c.Sent.ID != s.ID {
		return
	}
	if c.Sent.Removal {
		rev := c.Sent.Rev
		c.Sent = nil
		if c.Rev <= rev { // the document was not re-created
			c.forget(rev)
		}
		return
	}

	// Keep the conflicts that the reply reports, for the user (OFFLINE2).
	loss := Loss{Met: s.Met}
	for _, x := range s.Dropped {
		// A removal or a move of an entry that others have removed loses nothing, so it is not reported.
		if x.Kind == document.Modify || x.Kind == document.Insert {
			loss.Dropped = append(loss.Dropped, x)
		}
	}
	if len(loss.Met)+len(loss.Dropped) > 0 {
		c.Lost = append(slices.Clip(c.Lost), loss)
	}

	// Mark the batch as acknowledged. normalize clears Sent once Document includes it.
	sent := *c.Sent
	sent.At = s.Rev
	sent.Hash = s.Hash
	c.Sent = &sent
	c.Refused = nil
	if sent.In || s.Rev <= c.Rev { // Document already includes it
		return
	}

	// If applying the batch locally gives the hash in the reply, nobody else has changed anything. The copy can then adopt the
	// new version without waiting for it to arrive.
	guess := document.Replay(c.Document, sent.Changes)
	if document.Hash(guess) == s.Hash {
		if c.Seen == c.Rev { // a pending removal stays valid, because the new version has no edits of others
			c.Seen = s.Rev
		}
		c.Document = guess
		c.Rev = s.Rev
		c.Asked = true
	}
}

// refuse processes the rejection of Sent.
func (c *Copy) refuse(s *Step) {
	switch {
	case c.Sent == nil || c.Sent.ID != s.ID: // a late reply to an earlier batch
	case c.Sent.Removal && s.Code == message.Conflict: // others have changed the document, so it stays and must be fetched
		c.Sent = nil
		c.cancelRemoval()
		c.Stale = true
	case s.Code == message.Missing && c.Sent.Rev != 0: // the batch's base document was removed, and may have been re-created
		c.requeue()
		c.Stale = true
	default:
		c.Refused = message.Errorf(s.Code, "%s", s.Text)
	}
}

// applyRemote processes a new state of the document from the cluster. It ignores states older than the copy.
func (c *Copy) applyRemote(s *Step) {
	if s.Rev < c.Rev || s.Rev <= c.Floor {
		return
	}

	d := s.Document // nil if the step has only the changes since the version s.From
	switch {
	case d != nil: // the whole document
		c.Stale = false
	case c.Stale: // only the whole document can repair the copy
		return
	case s.Rev == c.Rev: // the step confirms the version that the copy has
		d = c.Document
	default:
		d = document.Replay(c.Document, s.Changes)
		if s.From > c.Rev || document.Hash(d) != s.Hash { // the copy has missed a change
			c.Stale = true
			return
		}
	}

	c.Gone = false // if it was gone, it has been re-created
	oldDocument := c.Document
	oldRev := c.Rev
	c.Document = d
	c.Rev = s.Rev
	c.Asked = true

	// The new state may already include the batch in flight. s.Edits lists the IDs of edits that it includes.
	if c.Sent != nil && slices.Contains(s.Edits, c.Sent.ID) {
		// If the batch is the only difference, the new version is one that the user has seen.
		if c.Seen == oldRev && document.Hash(d) == document.Hash(document.Replay(oldDocument, c.Sent.Changes)) {
			c.Seen = s.Rev
		}
		sent := *c.Sent
		sent.In = true
		c.Sent = &sent
	}
}

// removedRemotely records that the document did not exist at version rev, or at an unknown version if rev is 0.
func (c *Copy) removedRemotely(rev uint64) {
	answered := c.Sent != nil && c.Sent.At != 0
	outdated := rev != 0 && (rev < c.Rev || (answered && rev < c.Sent.At))
	notKnownToExist := c.Rev == 0 && !answered
	// The first case that applies decides. Only if none does is the removal news for the user.
	switch {
	case outdated: // the copy knows of a later version
		return
	case c.Gone || notKnownToExist: // nothing new
		c.Asked = true
		c.Stale = false
		return
	case c.removing(): // the user wanted it removed anyway
		c.Sent = nil
		c.Drop = false
		c.Asked = true
		c.Stale = false
		c.forget(rev)
		return
	}

	// Others have removed the document. Tell the user, and keep the unsent edits (OFFLINE5).
	c.requeue()
	if len(c.shown.Entries)+len(c.Next) > 0 { // an empty document without edits is no loss
		c.Lost = append(slices.Clip(c.Lost), Loss{Gone: c.shown})
	}
	c.Asked = true
	c.Stale = false
	if len(c.Next) > 0 {
		c.Gone = true
		return
	}
	c.forget(rev)
}

// requeue ends the batch in flight, and cancels a pending removal. The batch's changes go back to the front of Next, unless the
// cluster has applied them, or the user has removed the document since.
func (c *Copy) requeue() {
	s := c.Sent
	unapplied := s != nil && s.At == 0 && !s.In
	if unapplied && !s.Removal && !c.Drop {
		c.Next = slices.Concat(s.Changes, c.Next)
		c.Since = s.Since
	}
	c.Sent = nil
	c.Drop = false
}

// put replaces the visible document with s.Document, by adding the changes that turn the one into the other. If the document was
// removed or does not exist, it starts from an empty one.
func (c *Copy) put(s *Step) {
	absent := !c.There() && !c.removing()
	if c.Gone || absent {
		c.Document = document.New(c.Document.ID)
		c.Rev = 0
		c.Gone = false
		c.Document.Keyed = s.Document.Keyed
		c.Sent = nil
		c.Next = nil
		c.normalize()
	}
	c.edit(Changes(c.shown, s.Document), s.When)
}

// discard drops the edits that the cluster has not acknowledged. If others had removed the document, the copy now forgets it.
func (c *Copy) discard() {
	if c.Sent != nil && c.Sent.At == 0 {
		c.Sent = nil
	}
	c.Next = nil
	c.Drop = false
	if c.Gone {
		c.forget(c.Rev)
	}
}
