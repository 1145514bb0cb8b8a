package offline

import (
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

const (
	maxBatchBytes = 256 << 10 // bytes of the changes that are sent at once, if it is more than one
	oldestRev     = 1         // a version before all that documents have
)

// Copy is a document as somebody has it who is not always connected. It is a value: Do returns a new one.
type Copy struct {
	Document *document.Document // as the cluster has it; empty where there is none
	Rev      uint64             // its version; 0: it is not there, as far as is known
	Asked    bool               // the cluster has said what there is
	Stale    bool               // a change was missed: the whole document is needed
	Gone     bool               // the document was removed, and edits were not sent. Document is as it was
	Sent     *Sent
	Next     []document.Change // made after those of Sent
	Since    int64             // when the first of Next was made, in milliseconds
	Refused  *message.Error    // why the cluster does not take what is sent
	Lost     []Loss            // what the owner has not been told yet
	Drop     bool              // the owner has removed the document after what is in Sent, and Next begins a new one
	Seen     uint64            // the version that the owner has removed
	Floor    uint64            // versions up to this one are removed for sure

	shown *document.Document
	hash  string // of the document, in an outline
}

// Sent is a set of changes that is under way.
type Sent struct {
	ID      string
	Rev     uint64 // on which they were made
	Since   int64  // when the first of them was made
	Changes []document.Change
	At      uint64 // the version that has them, once they are answered
	Hash    string // and what it showed
	In      bool   // Document has them
	Removal bool   // they are that the document goes, if it is at Rev
}

// Loss is what edits have cost somebody, with the entries as they were.
type Loss struct {
	Met     []document.Met     `json:"met,omitempty"`     // others had changed them since. If Refused, they stay, and otherwise they are replaced or removed
	Dropped []document.Change  `json:"dropped,omitempty"` // had no effect, because the entry was removed
	Gone    *document.Document `json:"gone,omitempty"`    // was removed by others
	Stays   *document.Document `json:"stays,omitempty"`   // is not removed, because others have changed it
}

// New is a copy of which nothing is known yet.
func New(id string) *Copy { return (&Copy{Document: document.New(id)}).normalize() }

// Shown is the document with everything that was done to it here.
func (c *Copy) Shown() *document.Document { return c.shown }

// There says whether there is a document to be shown.
func (c *Copy) There() bool { return len(c.Next) > 0 || !c.removing() && (c.Rev != 0 || c.Sent != nil) }

// removing says whether the owner has removed the document, and the cluster may not know.
func (c *Copy) removing() bool { return c.Drop || c.Sent != nil && c.Sent.Removal }

// Unsent counts the changes that the cluster may not have.
func (c *Copy) Unsent() int {
	n := len(c.Next)
	if c.Sent != nil && c.Sent.At == 0 {
		n += len(c.Sent.Changes)
	}
	if c.removing() {
		n++
	}
	return n
}

// Ready says whether there is something to be sent.
func (c *Copy) Ready() bool {
	return !c.Gone && !c.Stale && c.Refused == nil && (c.Sent == nil && (len(c.Next) > 0 || c.Drop) || c.Sent != nil && c.Sent.At == 0)
}

// Settled says whether the cluster and this copy agree, or never will without the owner.
func (c *Copy) Settled() bool {
	return c.Asked && !c.Stale && c.Sent == nil && len(c.Next) == 0 && !c.Drop || c.Gone || c.Refused != nil
}

// Edit is what is under way, as the cluster is asked for it. Changes that were made before old replace nothing that others have changed
// since: they say that they were made on an early version.
func (s *Sent) Edit(old int64) *document.Edit {
	e := &document.Edit{ID: s.ID, Rev: s.Rev, Changes: s.Changes}
	if s.Rev != 0 && s.Since < old {
		e.Rev = oldestRev
	}
	return e
}

// Changes are those that make one document of another, with notes of what their writer saw.
func Changes(shown, next *document.Document) []document.Change {
	return document.Annotate(document.Diff(shown, next), shown)
}

// end finishes a step.
func (c *Copy) normalize() *Copy {
	if s := c.Sent; s != nil && s.At > c.Rev && !s.Removal && document.Hash(c.Document) == s.Hash { // an edit that changed nothing causes no event
		if c.Seen == c.Rev {
			c.Seen = s.At
		}
		c.Rev = s.At
	}
	if s := c.Sent; s != nil && s.At != 0 && (s.In || c.Rev >= s.At) {
		c.Sent = nil
	}
	if len(c.Next) == 0 {
		c.Next = nil // so that its memory goes
	}
	if len(c.Lost) == 0 {
		c.Lost = nil
	}
	if c.shown = c.Document; c.removing() {
		c.shown = &document.Document{ID: c.Document.ID, Keyed: c.Document.Keyed}
	} else if c.Sent != nil && !c.Sent.In {
		c.shown = document.Replay(c.shown, c.Sent.Changes)
	}
	if len(c.Next) > 0 {
		c.shown = document.Replay(c.shown, c.Next)
	}
	return c
}

// edit adds changes that were made on what is shown.
func (c *Copy) edit(changes []document.Change, when int64) {
	before, was := c.Next, c.shown
	if !c.add(changes, when) {
		return
	}
	if c.normalize(); document.Hash(c.shown) != document.Hash(document.Replay(was, changes)) { // what was changed is there by others, or others stand beside it
		c.Next = slices.Concat(before, changes)
	}
}

// add adds changes to those that wait. An entry that is changed again and again is one change, which remembers what its writer saw first.
// One that is removed before anybody has seen it was never there. add says whether it has saved changes in this way.
func (c *Copy) add(changes []document.Change, when int64) (coalesced bool) {
	if len(c.Next) == 0 {
		c.Since = when
	}
	c.Next = slices.Clone(c.Next)
	for _, x := range changes {
		if last := len(c.Next) - 1; x.Kind == document.Move && last >= 0 && c.Next[last].Kind == document.Move && c.Next[last].Entry.ID == x.Entry.ID {
			c.Next[last], coalesced = x, true
			continue
		}
		i := len(c.Next) - 1
		for i >= 0 && !sameTarget(&c.Next[i], &x) {
			i--
		}
		if i < 0 {
			c.Next = append(c.Next, x)
			continue
		}
		switch was := &c.Next[i]; {
		case x.Kind == document.Remove && was.Kind == document.Insert && !c.isAnchor(x.Entry.ID):
			c.Next = slices.DeleteFunc(c.Next, func(y document.Change) bool { return y.Kind == document.Move && y.Entry.ID == x.Entry.ID })
			c.Next = slices.DeleteFunc(c.Next, func(y document.Change) bool { return y.Kind == document.Insert && y.Entry.ID == x.Entry.ID })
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

// named says whether a change that waits names an entry as the one before its own.
func (c *Copy) isAnchor(id string) bool {
	return slices.ContainsFunc(c.Next, func(x document.Change) bool { return x.After != nil && *x.After == id })
}

// same says whether two changes are about the same thing.
func sameTarget(a, b *document.Change) bool {
	switch a.Kind {
	case document.Move:
		return false
	case document.SetHead, document.SetNext:
		return a.Kind == b.Kind
	}
	return a.Entry.ID == b.Entry.ID && b.Kind != document.SetHead && b.Kind != document.SetNext
}

// take puts the next changes under way.
func (c *Copy) startSend(id string) {
	switch {
	case c.Sent != nil || c.Gone:
		return
	case c.Drop && c.Rev != c.Seen:
		c.cancelRemoval()
		return
	case c.Drop && c.Rev != 0:
		c.Sent, c.Drop = &Sent{ID: id, Rev: c.Rev, Removal: true}, false
		return
	case len(c.Next) == 0:
		c.Drop = false
		return
	}
	c.Drop = false
	n := 0
	for size := 0; n < len(c.Next) && n < document.MaxChanges; n++ {
		size += len(c.Next[n].Entry.Body) + 2*document.MaxID
		if n > 0 && size > maxBatchBytes {
			break
		}
	}
	c.Sent = &Sent{ID: id, Rev: c.Rev, Since: c.Since, Changes: c.Next[:n:n]}
	c.Next = c.Next[n:]
}

// stay has a document stay that was to be removed, for others have changed it.
func (c *Copy) cancelRemoval() {
	c.Drop = false
	c.Lost = append(slices.Clip(c.Lost), Loss{Stays: c.Document})
}

// drop removes the document, and the edits that wait to be sent.
func (c *Copy) drop() {
	c.Next = nil
	if c.Gone {
		c.forget(c.Rev)
	} else if !c.removing() && (c.Rev != 0 || c.Sent != nil) {
		c.Drop, c.Seen = true, c.Rev
	}
}

// forget has no document any more, and none that is as old as a version.
func (c *Copy) forget(rev uint64) {
	c.Document = &document.Document{ID: c.Document.ID, Keyed: c.Document.Keyed}
	c.Rev, c.Gone, c.Floor = 0, false, max(c.Floor, rev)
}

// answered takes the answer to what was sent.
func (c *Copy) answered(s *Step) {
	if c.Sent == nil || c.Sent.ID != s.ID {
		return
	}
	if c.Sent.Removal {
		rev := c.Sent.Rev
		if c.Sent = nil; c.Rev <= rev { // nobody has made it anew
			c.forget(rev)
		}
		return
	}
	loss := Loss{Met: s.Met}
	for _, x := range s.Dropped {
		if x.Kind == document.Modify || x.Kind == document.Insert { // others wanted the rest, too
			loss.Dropped = append(loss.Dropped, x)
		}
	}
	if len(loss.Met)+len(loss.Dropped) > 0 {
		c.Lost = append(slices.Clip(c.Lost), loss)
	}
	sent := *c.Sent
	sent.At, sent.Hash = s.Rev, s.Hash
	c.Sent, c.Refused = &sent, nil
	if sent.In || s.Rev <= c.Rev {
		return
	}
	if guess := document.Replay(c.Document, sent.Changes); document.Hash(guess) == s.Hash { // nobody else has changed anything
		if c.Seen == c.Rev {
			c.Seen = s.Rev
		}
		c.Document, c.Rev, c.Asked = guess, s.Rev, true
	}
}

// refuse takes the answer that what was sent cannot be done.
func (c *Copy) refuse(s *Step) {
	switch {
	case c.Sent == nil || c.Sent.ID != s.ID:
	case c.Sent.Removal && s.Code == message.Conflict:
		c.Sent = nil
		c.cancelRemoval()
		c.Stale = true
	case s.Code == message.Missing && c.Sent.Rev != 0: // it was removed, and may be there again by now
		c.requeue()
		c.Stale = true
	default:
		c.Refused = message.Errorf(s.Code, "%s", s.Text)
	}
}

// hear takes what the cluster has become. What is older than the copy says nothing.
func (c *Copy) applyRemote(s *Step) {
	if s.Rev < c.Rev || s.Rev <= c.Floor {
		return
	}
	d := s.Document
	switch {
	case d != nil:
		c.Stale = false
	case c.Stale:
		return
	case s.Rev == c.Rev:
		d = c.Document
	default:
		if d = document.Replay(c.Document, s.Changes); s.From > c.Rev || document.Hash(d) != s.Hash {
			c.Stale = true
			return
		}
	}
	if c.Gone { // somebody has made it anew
		c.Gone = false
	}
	was, rev := c.Document, c.Rev
	c.Document, c.Rev, c.Asked = d, s.Rev, true
	if c.Sent != nil && slices.Contains(s.Edits, c.Sent.ID) {
		if c.Seen == rev && document.Hash(d) == document.Hash(document.Replay(was, c.Sent.Changes)) {
			c.Seen = s.Rev
		}
		sent := *c.Sent
		sent.In = true
		c.Sent = &sent
	}
}

// remove takes that the document was removed, or was not there at the version rev; 0: nobody knows when.
func (c *Copy) removedRemotely(rev uint64) {
	answered := c.Sent != nil && c.Sent.At != 0
	switch {
	case rev != 0 && (rev < c.Rev || answered && rev < c.Sent.At):
		return
	case c.Gone || c.Rev == 0 && !answered:
		c.Asked, c.Stale = true, false
		return
	case c.removing():
		c.Sent, c.Drop, c.Asked, c.Stale = nil, false, true, false
		c.forget(rev)
		return
	}
	if c.requeue(); len(c.shown.Entries)+len(c.Next) > 0 {
		c.Lost = append(slices.Clip(c.Lost), Loss{Gone: c.shown})
	}
	c.Asked, c.Stale = true, false
	if len(c.Next) > 0 {
		c.Gone = true
		return
	}
	c.forget(rev)
}

// unsend has what was sent and not answered wait again.
func (c *Copy) requeue() {
	if s := c.Sent; s != nil && s.At == 0 && !s.In && !s.Removal && !c.Drop {
		c.Next = slices.Concat(s.Changes, c.Next)
		c.Since = s.Since
	}
	c.Sent, c.Drop = nil, false
}

// put replaces the document. One that was removed is made anew.
func (c *Copy) put(s *Step) {
	if c.Gone || !c.There() && !c.removing() {
		c.Document, c.Rev, c.Gone = document.New(c.Document.ID), 0, false
		c.Document.Keyed = s.Document.Keyed
		c.Sent, c.Next = nil, nil
		c.normalize()
	}
	c.edit(Changes(c.shown, s.Document), s.When)
}

// discard gives up what the cluster does not have.
func (c *Copy) discard() {
	if c.Sent != nil && c.Sent.At == 0 {
		c.Sent = nil
	}
	c.Next, c.Drop = nil, false
	if c.Gone {
		c.forget(c.Rev)
	}
}
