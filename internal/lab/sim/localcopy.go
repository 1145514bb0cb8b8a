package sim

import (
	"cmp"
	"slices"
	"strconv"

	"dmalloc/internal/core/documents/document"
	"dmalloc/internal/core/documents/offline"
	"dmalloc/internal/core/documents/watch"
)

// localCopy is a device's copy of a document. It is immutable: a method that changes it returns a new copy.
type localCopy interface {
	shown() *document.Document
	edit(next *document.Document) localCopy
	// send returns the edit to send, which stays the same until it is answered, or nil if there is none.
	send() (localCopy, *document.Edit)
	answered(id string, rev uint64, r *document.Report) localCopy
	heard(e *watch.Event, s *document.Stored) localCopy
	rev() uint64 // 0 if it has no revision, or an unreliable one
	settled() bool
	needsFullRead() bool // it needs the whole document
}

func newLocalCopy(w *world, seeded bool) localCopy {
	if seeded {
		return rebasedCopy{w: w, d: document.New(documentID)}
	}
	return &offlineCopy{w, offline.New(documentID)}
}

// newID returns a unique ID with the given prefix.
func (w *world) newID(kind string) string {
	w.doc.ids++
	return kind + strconv.Itoa(w.doc.ids)
}

// offlineCopy implements localCopy with package offline.
type offlineCopy struct {
	w *world
	c *offline.Copy
}

func (p *offlineCopy) do(s *offline.Step) localCopy { return &offlineCopy{p.w, p.c.Do(s)} }

func (p *offlineCopy) shown() *document.Document { return p.c.Shown() }
func (p *offlineCopy) settled() bool             { return p.c.Settled() }
func (p *offlineCopy) needsFullRead() bool       { return false }

func (p *offlineCopy) rev() uint64 {
	if p.c.Stale {
		return 0
	}
	return p.c.Rev
}

func (p *offlineCopy) edit(next *document.Document) localCopy {
	return p.do(&offline.Step{Kind: offline.Edited, Changes: offline.Changes(p.c.Shown(), next), When: 1})
}

func (p *offlineCopy) send() (localCopy, *document.Edit) {
	if !p.c.Ready() {
		return p, nil
	}
	if p.c.Sent == nil {
		p = p.do(&offline.Step{Kind: offline.Taken, ID: p.w.newID("g")}).(*offlineCopy)
	}
	return p, p.c.Sent.Edit(0)
}

func (p *offlineCopy) answered(id string, rev uint64, r *document.Report) localCopy {
	return p.do(&offline.Step{Kind: offline.Answered, ID: id, Rev: rev, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped})
}

func (p *offlineCopy) heard(e *watch.Event, s *document.Stored) localCopy {
	if e.Kind == watch.Gone {
		return p.do(&offline.Step{Kind: offline.Removed, Rev: e.State.Rev})
	}
	x := &offline.Step{Kind: offline.Heard, Rev: e.State.Rev, Hash: e.Hash}
	if s != nil {
		x.Document, x.Edits = &s.Document, s.Edits()
	}
	if e.Kind == watch.Changes {
		if from, err := document.ParseStored(e.From.Stored); err == nil {
			x.Document, x.From, x.Changes = nil, e.FromRev, document.Diff(&from.Document, &s.Document)
		}
	}
	return p.do(x)
}

// rebasedCopy implements localCopy as an application would with Commit, Rebase and MarkSynced. One change set is in flight, and
// later changes are based on it.
type rebasedCopy struct {
	w        *world
	d        *document.Document
	seen     uint64
	sent     *document.Edit
	included bool   // a received revision includes the sent edit
	ackedRev uint64 // the version that includes the sent edit, once it is acknowledged
}

func (p rebasedCopy) shown() *document.Document { return p.d }
func (p rebasedCopy) settled() bool             { return p.sent == nil && p.d.ChangesID == "" }
func (p rebasedCopy) needsFullRead() bool       { return p.sent != nil && p.ackedRev != 0 && !p.included }
func (p rebasedCopy) rev() uint64               { return p.seen }

func (p rebasedCopy) edit(next *document.Document) localCopy {
	d := document.Commit(p.d, next, p.w.newID("g"))
	d.Changes = document.Annotate(d.Changes, cmp.Or(d.Base, p.d))
	p.d = d
	return p
}

func (p rebasedCopy) send() (localCopy, *document.Edit) {
	if p.sent == nil {
		set := cmp.Or(p.d.Base, p.d)
		if set.ChangesID == "" {
			return p, nil
		}
		p.sent, p.included, p.ackedRev = &document.Edit{ID: set.ChangesID, Rev: p.seen, Changes: set.Changes}, false, 0
	}
	if p.ackedRev != 0 {
		return p, nil
	}
	return p, new(*p.sent)
}

func (p rebasedCopy) answered(id string, rev uint64, _ *document.Report) localCopy {
	if p.sent == nil || p.sent.ID != id {
		return p
	}
	if p.ackedRev = rev; p.included {
		p.sent = nil
	}
	return p
}

func (p rebasedCopy) heard(e *watch.Event, s *document.Stored) localCopy {
	if s == nil || e.State.Rev < p.seen {
		return p
	}
	p.seen = e.State.Rev
	synced := p.sent != nil && !p.included && (slices.Contains(s.Edits(), p.sent.ID) || p.ackedRev != 0 && p.seen >= p.ackedRev)
	if synced && p.w.cfg.planted != syncedLate {
		p.d = document.MarkSynced(p.d, p.sent.ID)
	}
	if !synced || p.w.cfg.planted != guessTrusted {
		p.d = document.Rebase(p.d, &s.Document, p.w.newID("g"))
	}
	if synced && p.w.cfg.planted == syncedLate {
		p.d = document.MarkSynced(p.d, p.sent.ID)
	}
	if p.d.Base != nil {
		d := *p.d
		d.Changes = document.Annotate(d.Changes, d.Base)
		p.d = &d
	}
	if p.included = p.included || synced; p.included && p.ackedRev != 0 {
		p.sent = nil
	}
	return p
}
