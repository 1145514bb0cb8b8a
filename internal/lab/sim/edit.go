package sim

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// desk has a document in each company, which clients edit. They put notes in, and take away what they have put there; they send some edits
// again later, as somebody else does who was asked through another node.
//
//	EditKey: + note ─▶ answered ─▶ EditKey: - note
//	   └─ the same edit again, by another session, at any time
type desk struct {
	papers []*paper
	edits  int
}

// paper is a document, and what is known of it.
type paper struct {
	company message.CompanyID
	key     []byte
	edits   int    // that were begun
	version uint64 // the greatest that an answer has had
	notes   []*note
}

// note is an entry that somebody has put into a document.
type note struct {
	id         string
	put, taken fate // never: that was not asked for
	edit       []byte
}

// mostPerPaper is less than a document remembers, so that each edit can be repeated at any time.
const mostPerPaper = document.Remembered - 4

func (w *world) openDesk() {
	w.desk = &desk{}
	if w.faults&Edits == 0 {
		return
	}
	for id := message.CompanyID(1); int(id) < len(w.plan.Companies); id++ {
		w.desk.papers = append(w.desk.papers, &paper{company: id, key: []byte{'d', byte(id)}})
	}
}

// editing is a CHANGE that edits the document.
func (p *paper) editing(edit []byte) *message.Message {
	m := message.New(message.CHANGE)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.EditKey, Key: p.key, Data: edit})
	return m
}

// concerns says whether a message is about a document.
func (d *desk) concerns(m *message.Message) bool {
	switch m.Op {
	case message.GET:
		return m.Data[0] == 'd'
	case message.CHANGE:
		items, err := message.ParseItems(m.Data)
		return err == nil && slices.ContainsFunc(items, func(x message.Item) bool { return len(x.Key) > 0 && x.Key[0] == 'd' })
	}
	return false
}

// useDesk puts a note into a document, or takes one away.
func (c *client) useDesk() {
	w := c.w
	p := w.desk.papers[w.dice.IntN(len(w.desk.papers))]
	if p.edits++; p.edits > mostPerPaper {
		c.useOwn()
		return
	}
	w.desk.edits++
	e := &document.Edit{ID: fmt.Sprintf("g%d", w.desk.edits), Of: "d"}
	var n *note
	if i := slices.IndexFunc(p.notes, func(n *note) bool { return n.put == done && n.taken == never }); i >= 0 && w.odds(2) {
		n = p.notes[i]
		n.taken = perhaps
		e.Changes = []document.Change{{Kind: document.Remove, Entry: document.Entry{ID: n.id}}}
	} else {
		n = &note{id: fmt.Sprintf("n%d", w.desk.edits), put: perhaps}
		p.notes = append(p.notes, n)
		e.Changes = []document.Change{{Kind: document.Insert, Entry: document.Entry{ID: n.id, Sig: "s"}}}
	}
	removes := n.taken == perhaps
	n.edit = document.AppendEdit(nil, e)
	seen := p.version
	end := c.begin(nil)
	c.s.do(p.company, p.editing(n.edit), c.patience(), func(a *message.Message, _ bool) {
		if a == nil {
			w.unknown++
		} else if a.Status == message.Done {
			if removes {
				n.taken = done
			} else {
				n.put = done
			}
			if a.Length <= seen {
				w.fail("SIM16", aboutDesk, "edit %s created version %d, but a client had already seen version %d before the edit began", e.ID, a.Length, seen)
			}
			p.version = max(p.version, a.Length)
			w.did(edited)
		}
		end()
	})
	if w.odds(2) {
		w.repeat(p, e)
	}
}

// repeat has somebody else send an edit once more, perhaps much later.
func (w *world) repeat(p *paper, e *document.Edit) {
	w.in(w.dice.Int64N(2_000), func() {
		again := *e
		if w.cfg.planted == newEditOnRetry {
			again.ID += "'"
		}
		w.newSession("somebody").do(p.company, p.editing(document.AppendEdit(nil, &again)), 1_000, func(a *message.Message, _ bool) {
			if a == nil || a.Status != message.Done {
				return
			}
			if report, err := document.ParseReport(a.Data, &again); err != nil {
				w.fail("SIM16", aboutDesk, "cannot parse the reply to edit %s: %v", e.ID, err)
			} else if report.Repeated {
				w.did(editedAgain)
			}
		})
	})
}

// readDesk compares the documents with what was acknowledged, and removes them (SIM16).
func (w *world) readDesk(c *client) {
	for _, p := range w.desk.papers {
		m := message.New(message.GET)
		m.Data = p.key
		end := c.begin(nil)
		c.s.do(p.company, m, forEver, func(a *message.Message, _ bool) {
			w.judgePaper(p, a)
			drop := message.New(message.CHANGE)
			drop.Data = message.AppendItem(nil, &message.Item{Kind: message.DropKey, Key: p.key})
			c.s.do(p.company, drop, forEver, func(*message.Message, bool) { end() })
		})
	}
}

func (w *world) judgePaper(p *paper, a *message.Message) {
	there := map[string]bool{}
	if a.Length > 0 {
		s, err := document.ParseStored(a.Data[:a.Size])
		if err != nil {
			w.fail("SIM16", aboutDesk, "cannot read the document in company %s: %v", p.company, err)
			return
		}
		for _, e := range s.Entries {
			there[e.ID] = true
		}
	}
	for _, n := range p.notes {
		switch is := there[n.id]; {
		case is && n.taken == done:
			w.fail("SIM16", aboutDesk, "note %s was removed, but reappeared in the document in company %s", n.id, p.company)
		case !is && n.put == done && n.taken == never:
			w.fail("SIM16", aboutDesk, "note %s was acknowledged, but is missing from the document in company %s", n.id, p.company)
		}
		delete(there, n.id)
	}
	if len(there) > 0 {
		w.fail("SIM16", aboutDesk, "the document in company %s has %d notes that no client added", p.company, len(there))
	}
}
