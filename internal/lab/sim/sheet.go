package sim

import (
	"bytes"
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/document"
	"dmalloc/message"
)

// sheet is a document that several devices edit, each with a copy of its own, and what the log has made of it.
//
//	device: copy ─▶ EditKey ─▶ owners: company.Apply ─▶ news ─▶ watch.Board ─▶ copy
//	                                     └─▶ editions, which judge all the others
type sheet struct {
	w        *world
	company  message.CompanyID
	devices  []*device
	ids      int
	editions []edition
	done     map[string]*deedOf // by the id of the edit
	sigs     map[string]bool    // that entries had: whether they have them still
	away     *device            // is offline for almost all of the history
	over     bool               // nobody edits or watches any more
	healed   int64              // when the faults ended
}

// edition is the document as one entry of the log has left it.
type edition struct {
	version uint64
	stored  []byte
	hash    string
	*document.Stored
}

// deedOf is what an edit has done.
type deedOf struct {
	version uint64
	unseen  []string // what it has replaced or removed without its writer having seen it
}

const (
	aboutDocument = "the document"
	documentID    = "sheet"
	mostRows      = 12      // entries, from which on devices rather remove some
	newsAfter     = 5_000   // the faults, at the latest, everybody has been told what the document is
	patienceAway  = 400     // for an edit, before it is sent again
	sheetStretch  = "shelf" // a key whose value keeps the room in which the document grows
)

var (
	documentKey = []byte(documentID)
	goneKey     = []byte("gone") // would be there if the namespace were being removed
)

// openSheet takes the room of the document while there is some, and chooses who edits it.
func (w *world) openSheet() bool {
	d := w.sheet
	if w.faults&Documents == 0 {
		return true
	}
	d.company = message.CompanyID(1 + w.dice.IntN(len(w.plan.Companies)-1))
	m := message.New(message.CHANGE)
	m.Data = message.AppendItem(nil, &message.Item{Kind: message.SetKey, Key: []byte(sheetStretch), Data: []byte{1}})
	open := false
	w.newSession("the document's setup client").do(d.company, m, forEver, func(a *message.Message, _ bool) {
		if open = true; a.Status != message.Done {
			w.fail("SIM9", aboutDocument, "cannot allocate a document in company %s: %s", d.company, a.Text)
		}
	})
	return w.run(func() bool { return open })
}

// edit has the devices begin.
func (d *sheet) edit() {
	w := d.w
	if w.faults&Documents == 0 {
		return
	}
	n := 2 + w.dice.IntN(2)
	pace := []int64{15, 40, 80}[w.dice.IntN(3)]
	for i := range n {
		v := &device{d: d, name: "device " + string(rune('A'+i)), pace: pace, told: map[string]map[string]bool{}}
		v.copy = newDraft(w, w.odds(2))
		v.kept = v.copy
		d.devices = append(d.devices, v)
		v.begin()
	}
}

// rush is a program that edits without pause.
func (d *sheet) rush(s *session, times int) {
	if times == 0 || d.w.calm {
		return
	}
	id := d.w.draw("g")
	m := changeOf(&document.Edit{ID: id, Of: documentID, Changes: []document.Change{{Kind: document.SetHead, Link: id}}})
	s.do(d.company, m, patienceAway, func(*message.Message, bool) { d.rush(s, times-1) })
}

// settled says whether all devices have sent what they have changed, and were told what has become of the document.
func (d *sheet) settled() bool {
	if d.w.faults&Documents == 0 || d.over {
		return true
	}
	for _, v := range d.devices {
		if v.sending || !v.copy.settled() || len(d.editions) > 0 && v.knows != d.last().hash {
			if d.w.now > d.healed+newsAfter {
				d.w.fail("SIM19", aboutDocument, "%s was notified of version %d (hash %s), but not of the latest version %d (hash %s); all its edits were sent: %t", v.name, v.rev, v.knows,
					d.last().version, d.last().hash, v.copy.settled())
			}
			return false
		}
	}
	return true
}

func (d *sheet) last() *edition {
	if len(d.editions) == 0 {
		return &edition{}
	}
	return &d.editions[len(d.editions)-1]
}

// judge compares all copies at the end (SIM20), and what was told of edits (SIM18).
func (d *sheet) judge() {
	if d.over = true; len(d.editions) == 0 {
		return
	}
	for _, v := range d.devices {
		if is, want := text(v.copy.shown()), text(&d.last().Document); is != want {
			d.w.fail("SIM20", aboutDocument, "%s ended with %s, but the document is %s", v.name, is, want)
		}
		for id, told := range v.told {
			for _, x := range d.done[id].unseen {
				if !told[x] {
					d.w.fail("SIM18", aboutDocument, "edit %s of %s replaced %s without having seen it, and the device was not notified", id, v.name, x)
				}
			}
		}
	}
}

// text is what a document shows.
func text(d *document.Document) string {
	b := append(append(append(append(make([]byte, 0, 200), d.Head...), '<', '>'), d.Next...), ':')
	for i := range d.Entries {
		e := &d.Entries[i]
		b = append(append(append(append(b, ' '), e.ID...), ':'), e.Sig...)
	}
	return string(b)
}

// closeSheet removes the document.
func (w *world) closeSheet(c *client) {
	m := message.New(message.CHANGE)
	for _, key := range [][]byte{documentKey, []byte(sheetStretch)} {
		m.Data = message.AppendItem(m.Data, &message.Item{Kind: message.DropKey, Key: key})
	}
	end := c.begin(nil)
	c.s.do(w.sheet.company, m, forEver, func(*message.Message, bool) { end() })
}

// hears notes what an entry has made of the document.
func (d *sheet) hears(a *company.Applied) {
	for _, k := range a.Keys {
		if k.Key == documentID && k.Edit != nil && !d.over {
			d.becomes(&k)
		}
	}
}

// becomes judges an edit by the document before it and after it.
func (d *sheet) becomes(k *company.KeyChange) {
	w, was := d.w, d.last()
	if k.Version <= was.version || k.Before != was.version {
		w.fail("SIM19", aboutDocument, "the document went to version %d from %d, but the log gives its previous version as %d", k.Version, was.version, k.Before)
		return
	}
	next, report, err := document.Merge(was.stored, was.version, k.Edit)
	e, err2 := document.ParseEdit(k.Edit)
	if err != nil || err2 != nil || next == nil {
		w.fail("SIM17", aboutDocument, "an edit was applied that the previous document already contained or would reject: %v, %v", err, err2)
		return
	}
	r, err := document.ParseReport(report, e)
	s, err2 := document.ParseStored(next)
	if err != nil || err2 != nil {
		w.fail("SIM18", aboutDocument, "cannot parse the document or a report: %v, %v", err, err2)
		return
	}
	e.ID, _, _ = strings.Cut(e.ID, "/") // see editForgotten
	w.did(merged)
	d.editions = append(d.editions, edition{k.Version, next, r.Hash, s})
	deed := &deedOf{version: k.Version}
	forgotten := false
	if had := d.done[e.ID]; had != nil {
		if forgotten = was.Stored != nil && e.Rev < was.Forgotten; !forgotten {
			w.fail("SIM17", aboutDocument, "edit %s was applied in version %d and again in version %d", e.ID, had.version, k.Version)
		}
		w.did(forgot)
	}
	d.done[e.ID] = deed
	if was.Stored != nil {
		for i := range was.Entries {
			d.replaced(e, r, deed, &was.Entries[i], s)
		}
	}
	for i := range s.Entries {
		x := nameOf(&s.Entries[i])
		if there, known := d.sigs[x]; known && !there && !forgotten {
			w.fail("SIM17", aboutDocument, "entry %s was replaced or removed, but edit %s was applied twice and restored it", x, e.ID)
		}
		d.sigs[x] = true
	}
	d.kept(e, r, s)
	if w.cfg.Tell {
		w.say(aboutDocument, "version %d, by edit %s: %s", k.Version, e.ID, text(&s.Document))
	}
}

func nameOf(e *document.Entry) string { return e.ID + ":" + e.Sig }

// replaced judges what has become of an entry of before: if it is not there any more, the edit's writer had seen it, or is told.
func (d *sheet) replaced(e *document.Edit, r *document.Report, deed *deedOf, x *document.Entry, s *document.Stored) {
	name := nameOf(x)
	if i := s.Index(x.ID); i >= 0 && s.Entries[i].Sig == x.Sig {
		return
	}
	d.sigs[name] = false
	if slices.ContainsFunc(e.Changes, func(c document.Change) bool { return c.Entry.ID == x.ID && c.Was == x.Sig }) {
		return
	}
	d.w.did(unseen)
	if !slices.ContainsFunc(r.Met, func(m document.Met) bool { return m.Entry.ID == x.ID && m.Entry.Sig == x.Sig && !m.Refused }) {
		d.w.fail("SIM18", aboutDocument, "edit %s replaced or removed %s, which its writer had not seen, but its report omits this", e.ID, name)
	}
	deed.unseen = append(deed.unseen, name)
}

// kept judges whether the edit is in the document, but for what its report says.
func (d *sheet) kept(e *document.Edit, r *document.Report, s *document.Stored) {
	for i := range e.Changes {
		c := &e.Changes[i]
		about := func(x document.Change) bool { return x.Entry.ID == c.Entry.ID }
		if c.Kind != document.Insert && c.Kind != document.Modify || slices.ContainsFunc(e.Changes[i+1:], about) {
			continue
		}
		at := s.Index(c.Entry.ID)
		if at >= 0 && s.Entries[at].Sig == c.Entry.Sig || slices.ContainsFunc(r.Dropped, about) ||
			slices.ContainsFunc(r.Met, func(m document.Met) bool { return m.Refused && about(m.Change) }) {
			continue
		}
		d.w.fail("SIM18", aboutDocument, "edit %s was applied, but %s is not in the document, and its report omits this", e.ID, nameOf(&c.Entry))
	}
}

// at is the document at a version, nil if it never had that.
func (d *sheet) at(version uint64) *edition {
	for i := len(d.editions) - 1; i >= 0; i-- {
		if d.editions[i].version == version {
			return &d.editions[i]
		}
	}
	return nil
}

// concerns says whether a message is about the document.
func (d *sheet) concerns(id message.CompanyID, m *message.Message) bool {
	if d.company != id {
		return false
	}
	switch m.Op {
	case message.GET:
		return bytes.Equal(m.Data, documentKey) || bytes.Equal(m.Data, goneKey)
	case message.CHANGE, message.LOOK:
		items, err := message.ParseItems(m.Data)
		return err == nil && len(items) > 0 && (bytes.Equal(items[0].Key, documentKey) || bytes.Equal(items[0].Key, goneKey))
	}
	return false
}
