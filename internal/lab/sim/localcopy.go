package sim

import (
	"slices"
	"strconv"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
	"dmalloc/internal/core/watch"
)

// draft is a copy of a document as a device has it. It is a value: what changes it returns another one.
type localCopy interface {
	shown() *document.Document
	edit(next *document.Document) localCopy
	// send is what the cluster is to be asked for: the same until it has answered; nil if there is nothing.
	send() (localCopy, *document.Edit)
	answered(id string, rev uint64, r *document.Report) localCopy
	heard(e *watch.Event, s *document.Stored) localCopy
	rev() uint64 // that it has; 0: none, or it cannot be relied on
	settled() bool
	needsFullRead() bool // it needs the whole document
}

func newLocalCopy(w *world, seeded bool) localCopy {
	if seeded {
		return &rebasedCopy{w: w, d: document.New(documentID)}
	}
	return &offlineCopy{w, offline.New(documentID)}
}

// draw gives ids that nobody else has.
func (w *world) newID(kind string) string {
	w.doc.ids++
	return kind + strconv.Itoa(w.doc.ids)
}

// filed is a copy as package offline keeps it.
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

// based is a copy as people keep it who use Commit, Rebase and MarkSynced: one set of changes is under way, and what was changed since
// then stands on it.
type rebasedCopy struct {
	w        *world
	d        *document.Document
	seen     uint64
	sent     *document.Edit
	included bool   // what was sent is in what was heard
	ackedRev uint64 // the version that has it, once it is answered
}

func (p *rebasedCopy) shown() *document.Document { return p.d }
func (p *rebasedCopy) settled() bool             { return p.sent == nil && p.d.ChangesID == "" }
func (p *rebasedCopy) needsFullRead() bool       { return p.sent != nil && p.ackedRev != 0 && !p.included }
func (p *rebasedCopy) rev() uint64               { return p.seen }

func (p *rebasedCopy) edit(next *document.Document) localCopy {
	x := *p
	x.d = document.Commit(p.d, next, p.w.newID("g"))
	on := x.d.Base
	if on == nil {
		on = p.d
	}
	x.d.Changes = document.Annotate(x.d.Changes, on)
	return &x
}

func (p *rebasedCopy) send() (localCopy, *document.Edit) {
	x := *p
	if x.sent == nil {
		set := p.d
		if set.Base != nil {
			set = set.Base
		}
		if set.ChangesID == "" {
			return p, nil
		}
		x.sent, x.included, x.ackedRev = &document.Edit{ID: set.ChangesID, Rev: p.seen, Changes: set.Changes}, false, 0
	}
	if x.ackedRev != 0 {
		return p, nil
	}
	e := *x.sent
	return &x, &e
}

func (p *rebasedCopy) answered(id string, rev uint64, _ *document.Report) localCopy {
	if p.sent == nil || p.sent.ID != id {
		return p
	}
	x := *p
	if x.ackedRev = rev; x.included {
		x.sent = nil
	}
	return &x
}

func (p *rebasedCopy) heard(e *watch.Event, s *document.Stored) localCopy {
	if s == nil || e.State.Rev < p.seen {
		return p
	}
	x := *p
	x.seen = e.State.Rev
	synced := x.sent != nil && !x.included && (slices.Contains(s.Edits(), x.sent.ID) || x.ackedRev != 0 && x.seen >= x.ackedRev)
	if synced && x.w.cfg.planted != syncedLate {
		x.d = document.MarkSynced(x.d, x.sent.ID)
	}
	if !synced || x.w.cfg.planted != guessTrusted {
		x.d = document.Rebase(x.d, &s.Document, x.w.newID("g"))
	}
	if synced && x.w.cfg.planted == syncedLate {
		x.d = document.MarkSynced(x.d, x.sent.ID)
	}
	if x.d.Base != nil {
		d := *x.d
		d.Changes = document.Annotate(d.Changes, d.Base)
		x.d = &d
	}
	if x.included = x.included || synced; x.included && x.ackedRev != 0 {
		x.sent = nil
	}
	return &x
}
