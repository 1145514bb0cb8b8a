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
	// shown returns the document as the user sees it, including unsent changes.
	shown() *document.Document
	// edit records that the user has changed the document to next.
	edit(next *document.Document) localCopy
	// send returns the edit to send, which stays the same until it is answered, or nil if there is none.
	send() (localCopy, *document.Edit)
	// answered records that the cluster has applied edit id in revision rev.
	answered(id string, rev uint64, r *document.Report) localCopy
	// heard records a watch event. s is the stored document, if the event has one.
	heard(e *watch.Event, s *document.Stored) localCopy
	// rev returns the copy's revision, or 0 if it has none or an unreliable one.
	rev() uint64
	// settled reports whether the cluster has all local changes.
	settled() bool
	// needsFullRead reports whether the copy needs the whole document. Only a rebasedCopy does: when its edit is acknowledged,
	// but it has not received a revision that includes the edit.
	needsFullRead() bool
}

// newLocalCopy returns an empty copy, in one of the two implementations.
func newLocalCopy(w *world, rebased bool) localCopy {
	if rebased {
		return rebasedCopy{w: w, d: document.New(documentID)}
	}
	return &offlineCopy{w, offline.New(documentID)}
}

// newID returns a unique ID with the given prefix. By convention, "g" is for edits, "e" for entries and "s" for their sigs.
func (w *world) newID(kind string) string {
	w.doc.ids++
	return kind + strconv.Itoa(w.doc.ids)
}

// offlineCopy implements localCopy with package offline.
type offlineCopy struct {
	w *world
	c *offline.Copy
}

// do returns the copy after one step. Package offline changes a copy only through such steps.
func (p *offlineCopy) do(s *offline.Step) localCopy { return &offlineCopy{p.w, p.c.Do(s)} }

func (p *offlineCopy) shown() *document.Document { return p.c.Shown() }
func (p *offlineCopy) settled() bool             { return p.c.Settled() }
func (p *offlineCopy) needsFullRead() bool       { return false }

func (p *offlineCopy) rev() uint64 {
	if p.c.Stale { // it has missed a change
		return 0
	}
	return p.c.Rev
}

func (p *offlineCopy) edit(next *document.Document) localCopy {
	// When is the time of the edit, which does not matter here.
	return p.do(&offline.Step{Kind: offline.Edited, Changes: offline.Changes(p.c.Shown(), next), When: 1})
}

func (p *offlineCopy) send() (localCopy, *document.Edit) {
	if !p.c.Ready() { // there is nothing to send
		return p, nil
	}
	if p.c.Sent == nil { // no edit is in flight, so turn the unsent changes into one
		p = p.do(&offline.Step{Kind: offline.Taken, ID: p.w.newID("g")}).(*offlineCopy)
	}
	return p, p.c.Sent.Edit(0) // with the time 0, no change counts as old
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
		x.Document = &s.Document
		x.Edits = s.Edits() // the IDs of the recent edits that this revision includes
	}
	if e.Kind == watch.Changes { // give the copy only the difference from the previous revision
		if from, err := document.ParseStored(e.From.Stored); err == nil {
			x.Document = nil
			x.From = e.FromRev
			x.Changes = document.Diff(&from.Document, &s.Document)
		}
	}
	return p.do(x)
}

// rebasedCopy implements localCopy as an application would with the functions Commit, Rebase and MarkSynced of package document.
//
// The document d carries its unsynced changes as a change set, named by d.ChangesID. At most one change set is in flight. If the
// user has edited since, that set is in d.Base, and d has the later changes. The edit in flight is complete once it is
// acknowledged and a received revision includes it, in either order.
type rebasedCopy struct {
	w        *world
	d        *document.Document
	seen     uint64         // the latest revision received
	sent     *document.Edit // the edit in flight, or nil; cleared once included and ackedRev are both set
	included bool           // set by heard: a received revision includes the sent edit
	ackedRev uint64         // set by answered: the revision in which the cluster applied the sent edit; 0 until then
}

func (p rebasedCopy) shown() *document.Document { return p.d }
func (p rebasedCopy) settled() bool             { return p.sent == nil && p.d.ChangesID == "" }
func (p rebasedCopy) needsFullRead() bool       { return p.sent != nil && p.ackedRev != 0 && !p.included }
func (p rebasedCopy) rev() uint64               { return p.seen }

func (p rebasedCopy) edit(next *document.Document) localCopy {
	d := document.Commit(p.d, next, p.w.newID("g"))               // records the difference as unsynced changes
	d.Changes = document.Annotate(d.Changes, cmp.Or(d.Base, p.d)) // notes in each change the content that it is based on
	p.d = d
	return p
}

func (p rebasedCopy) send() (localCopy, *document.Edit) {
	if p.sent == nil {
		set := cmp.Or(p.d.Base, p.d) // the oldest unsynced change set
		if set.ChangesID == "" {     // there are no unsynced changes
			return p, nil
		}
		p.sent = &document.Edit{ID: set.ChangesID, Rev: p.seen, Changes: set.Changes}
		p.included = false
		p.ackedRev = 0
	}
	if p.ackedRev != 0 { // the edit is acknowledged, and only waits for a revision that includes it
		return p, nil
	}
	return p, new(*p.sent)
}

func (p rebasedCopy) answered(id string, rev uint64, _ *document.Report) localCopy {
	if p.sent == nil || p.sent.ID != id {
		return p
	}
	p.ackedRev = rev
	if p.included {
		p.sent = nil
	}
	return p
}

func (p rebasedCopy) heard(e *watch.Event, s *document.Stored) localCopy {
	if s == nil || e.State.Rev < p.seen { // the event has no document, or an older one than the copy has seen
		return p
	}
	p.seen = e.State.Rev
	synced := p.newlyIncludesSent(s)

	// The sent edit must be marked as synced before the rebase. One planted bug swaps these steps, and another skips the rebase.
	if synced && p.w.cfg.planted != syncedLate {
		p.d = document.MarkSynced(p.d, p.sent.ID)
	}
	if !synced || p.w.cfg.planted != guessTrusted {
		p.d = document.Rebase(p.d, &s.Document, p.w.newID("g"))
	}
	if synced && p.w.cfg.planted == syncedLate {
		p.d = document.MarkSynced(p.d, p.sent.ID)
	}

	// The rebase has changed what the later changes are based on, so annotate them again.
	if p.d.Base != nil {
		d := *p.d
		d.Changes = document.Annotate(d.Changes, d.Base)
		p.d = &d
	}

	p.included = p.included || synced
	if p.included && p.ackedRev != 0 {
		p.sent = nil
	}
	return p
}

// newlyIncludesSent reports whether s, the revision p.seen, is the first one known to include the sent edit.
func (p rebasedCopy) newlyIncludesSent(s *document.Stored) bool {
	if p.sent == nil || p.included {
		return false
	}
	reachedAckedRev := p.ackedRev != 0 && p.seen >= p.ackedRev
	return slices.Contains(s.Edits(), p.sent.ID) || reachedAckedRev
}
