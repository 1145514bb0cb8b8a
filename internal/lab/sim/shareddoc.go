package sim

import (
	"bytes"
	"slices"
	"strings"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// sharedDoc is a document that several devices edit, each in its own copy. It records every version that the log produces, and
// checks the edits and the copies against those versions (SIM17 to SIM20).
//
// An entry of the document has an ID, and a signature (Sig) that identifies its content. An edit's report lists the conflicts
// that the edit met (Met) and the changes that could not be applied (Dropped).
//
//	device: copy ─▶ EditKey ─▶ owners: company.Apply ─▶ change feed ─▶ watch.Board ─▶ copy
//	                                         └─▶ versions, against which everything else is checked
type sharedDoc struct {
	w        *world
	company  message.CompanyID
	devices  []*device
	ids      int // how many IDs of edits, entries and signatures newID has issued
	versions []docVersion
	edits    map[string]*appliedEdit // by edit ID
	sigs     map[string]bool         // every entry that ever existed, as "id:sig", and whether it still does
	away     *device                 // the device that stays offline until the faults end
	stopped  bool                    // the devices no longer edit or watch
	healed   int64                   // when the faults ended
}

// docVersion is the document after one log entry.
type docVersion struct {
	version uint64
	stored  []byte // the encoded form of Stored
	hash    string
	*document.Stored
}

// appliedEdit records the effect of an edit.
type appliedEdit struct {
	version uint64
	unseen  []string // entries that it replaced or removed although its writer had not seen them
}

const (
	aboutDocument = "the document"
	documentID    = "sheet"
	maxEntries    = 12      // devices insert no entries beyond this many
	notifyTimeout = 5_000   // after the faults end, for every device to learn the final state
	editTimeout   = 400     // before an edit is sent again
	reserveKey    = "shelf" // a key whose value reserves the space that the document grows into
)

var (
	documentKey = []byte(documentID)
	goneKey     = []byte("gone") // never exists here; in a real cluster, such a key marks a namespace that is being removed
)

// openDoc chooses the document's company, and reserves space there before other allocations take it. It reports whether the
// history can continue.
func (w *world) openDoc() bool {
	d := w.doc
	if w.faults&Documents == 0 {
		return true
	}
	d.company = message.CompanyID(1 + w.rng.IntN(len(w.plan.Companies)-1))

	m := withItems(message.CHANGE, message.Item{Kind: message.SetKey, Key: []byte(reserveKey), Data: []byte{1}})
	answered := false
	w.newSession("the document's setup client").do(d.company, m, noTimeout, func(a *message.Message, _ bool) {
		answered = true
		if a.Status != message.Done {
			w.fail("SIM9", aboutDocument, "cannot allocate a document in company %s: %s", d.company, a.Text)
		}
	})
	return w.run(func() bool { return answered })
}

// startDevices creates and starts the devices.
func (d *sharedDoc) startDevices() {
	w := d.w
	if w.faults&Documents == 0 {
		return
	}

	n := 2 + w.rng.IntN(2)
	interval := []int64{15, 40, 80}[w.rng.IntN(3)]
	for i := range n {
		v := &device{
			doc:      d,
			name:     "device " + string(rune('A'+i)),
			interval: interval,
			reported: map[string][]document.Met{},
		}
		v.copy = newLocalCopy(w, w.oneIn(2)) // one of the two implementations, at random
		v.saved = v.copy                     // what survives a crash
		d.devices = append(d.devices, v)
		v.start()
	}
}

// editRapidly models a program that makes a number of edits without pause.
func (d *sharedDoc) editRapidly(s *session, times int) {
	if times == 0 || d.w.faultFree {
		return
	}
	id := d.w.newID("g")
	changes := []document.Change{{Kind: document.SetHead, Link: id}} // a change that touches no entry
	m := editMessage(&document.Edit{ID: id, Of: documentID, Changes: changes})
	s.do(d.company, m, editTimeout, func(*message.Message, bool) { d.editRapidly(s, times-1) })
}

// settled reports whether all devices have sent their changes and learned the document's latest version. If that takes too long
// after the faults have ended, it fails the history.
func (d *sharedDoc) settled() bool {
	if d.w.faults&Documents == 0 || d.stopped {
		return true
	}
	for _, v := range d.devices {
		outdated := len(d.versions) > 0 && v.hash != d.last().hash
		if v.sending || !v.copy.settled() || outdated {
			if d.w.now > d.healed+notifyTimeout {
				d.w.fail("SIM19", aboutDocument,
					"%s was notified of version %d (hash %s), but not of the latest version %d (hash %s); all its edits were sent: %t",
					v.name, v.rev, v.hash, d.last().version, d.last().hash, v.copy.settled())
			}
			return false
		}
	}
	return true
}

// last returns the latest version, or an empty one if the document does not exist yet.
func (d *sharedDoc) last() *docVersion {
	if len(d.versions) == 0 {
		return &docVersion{}
	}
	return &d.versions[len(d.versions)-1]
}

// checkFinal checks that all copies equal the document (SIM20), and that devices learned what their edits replaced (SIM18).
func (d *sharedDoc) checkFinal() {
	d.stopped = true
	if len(d.versions) == 0 {
		return
	}
	for _, v := range d.devices {
		if got, want := docText(v.copy.shown()), docText(&d.last().Document); got != want {
			d.w.fail("SIM20", aboutDocument, "%s ended with %s, but the document is %s", v.name, got, want)
		}
		// Each entry that one of its edits has replaced unseen must be among the conflicts that the device was told of.
		for id, reported := range v.reported {
			for _, x := range d.edits[id].unseen {
				namesEntry := func(m document.Met) bool { return entryName(&m.Entry) == x }
				if !slices.ContainsFunc(reported, namesEntry) {
					d.w.fail("SIM18", aboutDocument, "edit %s of %s replaced %s without having seen it, and the device was not notified",
						id, v.name, x)
				}
			}
		}
	}
}

// docText formats a document's visible content as "head<>next: id:sig id:sig ...".
func docText(d *document.Document) string {
	b := make([]byte, 0, 200)
	b = append(b, d.Head...)
	b = append(b, "<>"...)
	b = append(b, d.Next...)
	b = append(b, ':')
	for i := range d.Entries {
		e := &d.Entries[i]
		b = append(b, ' ')
		b = append(b, e.ID...)
		b = append(b, ':')
		b = append(b, e.Sig...)
	}
	return string(b)
}

// onApply checks and records an entry's changes to the document.
func (d *sharedDoc) onApply(a *company.Applied) {
	for _, k := range a.Keys {
		if k.Key == documentID && k.Edit != nil && !d.stopped {
			d.checkEdit(&k)
		}
	}
}

// checkEdit checks an edit against the document before and after it, and records the new version.
func (d *sharedDoc) checkEdit(k *company.KeyChange) {
	w, was := d.w, d.last()
	// k.Version is the version that the edit has created, and k.Before the one that it was applied to.
	if k.Version <= was.version || k.Before != was.version {
		w.fail("SIM19", aboutDocument, "the document went to version %d from %d, but the log gives its previous version as %d",
			k.Version, was.version, k.Before)
		return
	}

	// Repeat the merge, to get the new version and the report.
	next, report, err := document.Merge(was.stored, was.version, k.Edit)
	e, err2 := document.ParseEdit(k.Edit)
	if err != nil || err2 != nil || next == nil {
		w.fail("SIM17", aboutDocument, "an edit was applied that the previous document already contained or would reject: %v, %v",
			err, err2)
		return
	}
	r, err := document.ParseReport(report, e)
	s, err2 := document.ParseStored(next)
	if err != nil || err2 != nil {
		w.fail("SIM18", aboutDocument, "cannot parse the document or a report: %v, %v", err, err2)
		return
	}
	// The planted bug editForgotten appends "/" and a log index to the ID. Remove that suffix to recognize the edit.
	e.ID, _, _ = strings.Cut(e.ID, "/")

	w.count(statDeviceEdit)
	d.versions = append(d.versions, docVersion{k.Version, next, r.Hash, s}) // was still refers to the previous version

	// An edit may be applied a second time only if the document has forgotten the first. A document remembers only its latest
	// edits, and may have forgotten those up to the version was.Forgotten.
	edit := &appliedEdit{version: k.Version}
	forgotten := false
	if earlier := d.edits[e.ID]; earlier != nil {
		forgotten = was.Stored != nil && e.Rev < was.Forgotten // e.Rev is the version that the edit is based on
		if !forgotten {
			w.fail("SIM17", aboutDocument, "edit %s was applied in version %d and again in version %d",
				e.ID, earlier.version, k.Version)
		}
		w.count(statEditReapplied)
	}
	d.edits[e.ID] = edit

	// Check each entry of the previous version, and then check that no entry of the new version has come back after its removal.
	if was.Stored != nil {
		for i := range was.Entries {
			d.checkReplaced(e, r, edit, &was.Entries[i], s)
		}
	}
	for i := range s.Entries {
		x := entryName(&s.Entries[i])
		if exists, known := d.sigs[x]; known && !exists && !forgotten {
			w.fail("SIM17", aboutDocument, "entry %s was replaced or removed, but edit %s was applied twice and restored it", x, e.ID)
		}
		d.sigs[x] = true
	}
	d.checkPresent(e, r, s)
	if w.cfg.Tell {
		w.say(aboutDocument, "version %d, by edit %s: %s", k.Version, e.ID, docText(&s.Document))
	}
}

// entryName identifies an entry together with its content, as "id:sig".
func entryName(e *document.Entry) string { return e.ID + ":" + e.Sig }

// checkReplaced checks the entry x of the previous version against s, the version after the edit e. If the edit has replaced or
// removed x, then either its writer must have seen x, or the report r must name x.
func (d *sharedDoc) checkReplaced(
	e *document.Edit,
	r *document.Report,
	edit *appliedEdit,
	x *document.Entry,
	s *document.Stored,
) {
	name := entryName(x)
	if i := s.Index(x.ID); i >= 0 && s.Entries[i].Sig == x.Sig { // x is unchanged
		return
	}

	d.sigs[name] = false
	// A change's Was is the signature that its writer had seen.
	sawEntry := func(c document.Change) bool { return c.Entry.ID == x.ID && c.Was == x.Sig }
	if slices.ContainsFunc(e.Changes, sawEntry) {
		return
	}

	d.w.count(statReplacedUnseen)
	reportsEntry := func(m document.Met) bool { return m.Entry.ID == x.ID && m.Entry.Sig == x.Sig && !m.Refused }
	if !slices.ContainsFunc(r.Met, reportsEntry) {
		d.w.fail("SIM18", aboutDocument, "edit %s replaced or removed %s, which its writer had not seen, but its report omits this",
			e.ID, name)
	}
	edit.unseen = append(edit.unseen, name)
}

// checkPresent checks that s, the version after the edit e, has the entries that e inserted or modified. It exempts the changes
// that the report r lists as dropped or refused.
func (d *sharedDoc) checkPresent(e *document.Edit, r *document.Report, s *document.Stored) {
	for i := range e.Changes {
		c := &e.Changes[i]
		if c.Kind != document.Insert && c.Kind != document.Modify {
			continue
		}
		sameEntry := func(x document.Change) bool { return x.Entry.ID == c.Entry.ID }
		if slices.ContainsFunc(e.Changes[i+1:], sameEntry) { // a later change supersedes this one
			continue
		}

		at := s.Index(c.Entry.ID)
		present := at >= 0 && s.Entries[at].Sig == c.Entry.Sig
		dropped := slices.ContainsFunc(r.Dropped, sameEntry)
		refused := slices.ContainsFunc(r.Met, func(m document.Met) bool { return m.Refused && sameEntry(m.Change) })
		if !present && !dropped && !refused {
			d.w.fail("SIM18", aboutDocument, "edit %s was applied, but %s is not in the document, and its report omits this",
				e.ID, entryName(&c.Entry))
		}
	}
}

// at returns the given version of the document, or nil if it never existed.
func (d *sharedDoc) at(version uint64) *docVersion {
	for i := len(d.versions) - 1; i >= 0; i-- {
		if d.versions[i].version == version {
			return &d.versions[i]
		}
	}
	return nil
}

// concerns reports whether a message to company id is about the document. It is used only to filter the story.
func (d *sharedDoc) concerns(id message.CompanyID, m *message.Message) bool {
	if d.company != id {
		return false
	}
	switch m.Op {
	case message.GET:
		return bytes.Equal(m.Data, documentKey) || bytes.Equal(m.Data, goneKey)
	case message.CHANGE, message.LOOK:
		items, err := message.ParseItems(m.Data)
		if err != nil || len(items) == 0 {
			return false
		}
		return bytes.Equal(items[0].Key, documentKey) || bytes.Equal(items[0].Key, goneKey)
	}
	return false
}
