package sim

import (
	"slices"
	"strconv"

	"dmalloc/internal/core/document"
	"dmalloc/internal/core/offline"
	"dmalloc/internal/core/watch"
)

// draft is a copy of a document as a device has it. It is a value: what changes it returns another one.
type draft interface {
	shown() *document.Document
	edit(next *document.Document) draft
	// send is what the cluster is to be asked for: the same until it has answered; nil if there is nothing.
	send() (draft, *document.Edit)
	answered(id string, rev uint64, r *document.Report) draft
	heard(e *watch.Event, s *document.Stored) draft
	rev() uint64 // that it has; 0: none, or it cannot be relied on
	settled() bool
	reads() bool // it needs the whole document
}

func newDraft(w *world, seeded bool) draft {
	if seeded {
		return &based{w: w, d: document.New(documentID)}
	}
	return &filed{w, offline.New(documentID)}
}

// draw gives ids that nobody else has.
func (w *world) draw(kind string) string {
	w.sheet.ids++
	return kind + strconv.Itoa(w.sheet.ids)
}

// filed is a copy as package offline keeps it.
type filed struct {
	w *world
	c *offline.Copy
}

func (p *filed) do(s *offline.Step) draft { return &filed{p.w, p.c.Do(s)} }

func (p *filed) shown() *document.Document { return p.c.Shown() }
func (p *filed) settled() bool             { return p.c.Settled() }
func (p *filed) reads() bool               { return false }

func (p *filed) rev() uint64 {
	if p.c.Stale {
		return 0
	}
	return p.c.Rev
}

func (p *filed) edit(next *document.Document) draft {
	return p.do(&offline.Step{Kind: offline.Edited, Changes: offline.Changes(p.c.Shown(), next), When: 1})
}

func (p *filed) send() (draft, *document.Edit) {
	if !p.c.Ready() {
		return p, nil
	}
	if p.c.Sent == nil {
		p = p.do(&offline.Step{Kind: offline.Taken, ID: p.w.draw("g")}).(*filed)
	}
	return p, p.c.Sent.Edit(0)
}

func (p *filed) answered(id string, rev uint64, r *document.Report) draft {
	return p.do(&offline.Step{Kind: offline.Answered, ID: id, Rev: rev, Hash: r.Hash, Met: r.Met, Dropped: r.Dropped})
}

func (p *filed) heard(e *watch.Event, s *document.Stored) draft {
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
type based struct {
	w    *world
	d    *document.Document
	seen uint64
	sent *document.Edit
	in   bool   // what was sent is in what was heard
	at   uint64 // the version that has it, once it is answered
}

func (p *based) shown() *document.Document { return p.d }
func (p *based) settled() bool             { return p.sent == nil && p.d.ChangesID == "" }
func (p *based) reads() bool               { return p.sent != nil && p.at != 0 && !p.in }
func (p *based) rev() uint64               { return p.seen }

func (p *based) edit(next *document.Document) draft {
	x := *p
	x.d = document.Commit(p.d, next, p.w.draw("g"))
	on := x.d.Base
	if on == nil {
		on = p.d
	}
	x.d.Changes = document.Annotate(x.d.Changes, on)
	return &x
}

func (p *based) send() (draft, *document.Edit) {
	x := *p
	if x.sent == nil {
		set := p.d
		if set.Base != nil {
			set = set.Base
		}
		if set.ChangesID == "" {
			return p, nil
		}
		x.sent, x.in, x.at = &document.Edit{ID: set.ChangesID, Rev: p.seen, Changes: set.Changes}, false, 0
	}
	if x.at != 0 {
		return p, nil
	}
	e := *x.sent
	return &x, &e
}

func (p *based) answered(id string, rev uint64, _ *document.Report) draft {
	if p.sent == nil || p.sent.ID != id {
		return p
	}
	x := *p
	if x.at = rev; x.in {
		x.sent = nil
	}
	return &x
}

func (p *based) heard(e *watch.Event, s *document.Stored) draft {
	if s == nil || e.State.Rev < p.seen {
		return p
	}
	x := *p
	x.seen = e.State.Rev
	synced := x.sent != nil && !x.in && (slices.Contains(s.Edits(), x.sent.ID) || x.at != 0 && x.seen >= x.at)
	if synced && x.w.cfg.planted != syncedLate {
		x.d = document.MarkSynced(x.d, x.sent.ID)
	}
	if !synced || x.w.cfg.planted != guessTrusted {
		x.d = document.Rebase(x.d, &s.Document, x.w.draw("g"))
	}
	if synced && x.w.cfg.planted == syncedLate {
		x.d = document.MarkSynced(x.d, x.sent.ID)
	}
	if x.d.Base != nil {
		d := *x.d
		d.Changes = document.Annotate(d.Changes, d.Base)
		x.d = &d
	}
	if x.in = x.in || synced; x.in && x.at != 0 {
		x.sent = nil
	}
	return &x
}
