package sim

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// editWorkload has one document per company. Clients insert notes and remove them. Some edits are sent again later by another
// session, as happens when a request is retried through another node.
//
//	EditKey: + note ─▶ answered ─▶ EditKey: - note
//	         └─ the same edit again, by another session, at any time
type editWorkload struct {
	docs  []*editedDoc
	edits int // edits started in all documents; it numbers their IDs
}

// editedDoc is a document and the clients' knowledge of it.
type editedDoc struct {
	company message.CompanyID
	key     []byte
	edits   int    // edits started
	version uint64 // the highest version in any reply
	notes   []*note
}

// note is an entry that a client has inserted into a document.
type note struct {
	id                string
	inserted, removed outcome // of the edits that insert and remove it; notApplied means that there was none
}

// maxEditsPerDoc is fewer edits than a document remembers, so that each can be resent at any time.
const maxEditsPerDoc = document.HistoryLen - 4

// openEdits chooses the key of each company's document. The first edit creates the document.
func (w *world) openEdits() {
	w.edits = &editWorkload{}
	for id := message.CompanyID(1); int(id) < len(w.plan.Companies); id++ {
		w.edits.docs = append(w.edits.docs, &editedDoc{company: id, key: []byte{'d', byte(id)}})
	}
}

// editMessage returns a CHANGE that edits the document.
func (p *editedDoc) editMessage(e *document.Edit) *message.Message {
	return withItems(message.CHANGE, message.Item{Kind: message.EditKey, Key: p.key, Data: document.AppendEdit(nil, e)})
}

// concerns reports whether a message is about one of the documents, whose keys start with 'd'. It is used only to filter the
// story.
func (d *editWorkload) concerns(m *message.Message) bool {
	switch m.Op {
	case message.GET:
		return m.Data[0] == 'd'
	case message.CHANGE:
		items, err := message.ParseItems(m.Data)
		namesDocument := func(x message.Item) bool { return len(x.Key) > 0 && x.Key[0] == 'd' }
		return err == nil && slices.ContainsFunc(items, namesDocument)
	}
	return false
}

// useEdits inserts a note into a document, or removes one.
func (c *client) useEdits() {
	w := c.w
	p := w.edits.docs[w.rng.IntN(len(w.edits.docs))]
	p.edits++
	if p.edits > maxEditsPerDoc { // use the client's own memory instead
		c.useOwn()
		return
	}

	w.edits.edits++
	e := &document.Edit{ID: fmt.Sprintf("g%d", w.edits.edits), Of: "d"}
	var result *outcome // the field of the note that records this edit's outcome
	removable := func(n *note) bool { return n.inserted == applied && n.removed == notApplied }
	if i := slices.IndexFunc(p.notes, removable); i >= 0 && w.oneIn(2) {
		n := p.notes[i]
		result = &n.removed
		e.Changes = []document.Change{{Kind: document.Remove, Entry: document.Entry{ID: n.id}}}
	} else {
		n := &note{id: fmt.Sprintf("n%d", w.edits.edits)}
		p.notes = append(p.notes, n)
		result = &n.inserted
		e.Changes = []document.Change{{Kind: document.Insert, Entry: document.Entry{ID: n.id, Sig: "s"}}}
	}
	*result = maybeApplied // until a reply arrives

	seen := p.version // the edit must create a later version than any that was known before it began
	end := c.begin(nil)
	c.s.do(p.company, p.editMessage(e), c.timeout(), func(a *message.Message, _ bool) {
		if a == nil {
			w.unknown++
		} else if a.Status == message.Done { // after any other status, the outcome stays maybeApplied
			*result = applied
			if a.ChangeReply().Version <= seen {
				w.fail("SIM16", aboutEdits, "edit %s created version %d, but a client had already seen version %d before the edit began",
					e.ID, a.ChangeReply().Version, seen)
			}
			p.version = max(p.version, a.ChangeReply().Version)
			w.count(statEdit)
		}
		end()
	})

	if w.oneIn(2) {
		w.resendEdit(p, e)
	}
}

// resendEdit sends an edit again from a new session, possibly much later.
func (w *world) resendEdit(p *editedDoc, e *document.Edit) {
	w.after(w.rng.Int64N(2_000), func() {
		again := *e
		if w.cfg.planted == newEditOnRetry {
			again.ID += "'"
		}
		w.newSession("somebody").do(p.company, p.editMessage(&again), 1_000, func(a *message.Message, _ bool) {
			if !succeeded(a) {
				return
			}
			if report, err := document.ParseReport(a.Data, &again); err != nil {
				w.fail("SIM16", aboutEdits, "cannot parse the reply to edit %s: %v", e.ID, err)
			} else if report.Repeated {
				w.count(statEditDeduplicated)
			}
		})
	})
}

// checkEdits compares the documents with the acknowledged edits (SIM16), and removes them.
func (w *world) checkEdits(c *client) {
	for _, p := range w.edits.docs {
		end := c.begin(nil)
		c.s.do(p.company, getKey(p.key), noTimeout, func(a *message.Message, _ bool) {
			w.checkEditedDoc(p, a)
			c.dropKeys(p.company, end, p.key)
		})
	}
}

// checkEditedDoc compares the reply to a GET of a document with what the clients know about its notes.
func (w *world) checkEditedDoc(p *editedDoc, a *message.Message) {
	present := map[string]bool{}
	if a.GetReply().Version > 0 { // the document exists
		s, err := document.ParseStored(a.Data[:a.Size]) // the value is the first Size bytes of the reply
		if err != nil {
			w.fail("SIM16", aboutEdits, "cannot read the document in company %s: %v", p.company, err)
			return
		}
		for _, e := range s.Entries {
			present[e.ID] = true
		}
	}

	for _, n := range p.notes {
		switch {
		case present[n.id] && n.removed == applied:
			w.fail("SIM16", aboutEdits, "note %s was removed, but reappeared in the document in company %s", n.id, p.company)
		case !present[n.id] && n.inserted == applied && n.removed == notApplied:
			w.fail("SIM16", aboutEdits, "note %s was acknowledged, but is missing from the document in company %s", n.id, p.company)
		}
		delete(present, n.id)
	}
	if len(present) > 0 {
		w.fail("SIM16", aboutEdits, "the document in company %s has %d notes that no client added", p.company, len(present))
	}
}
