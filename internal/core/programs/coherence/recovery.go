package coherence

import "dmalloc/message"

// At the start of an epoch, the home knows nothing about the pages. Each present member reports its table, and the home rebuilds
// its state from those reports. A page with a valid copy needs no recovery. If a dirty page has none, it was either in transit
// or on a member that is now absent. The home then uses the newest remaining version, if it can prove that no newer one exists.

// spareDecision lists the members that must revive their spare of a page, and those that must discard it.
type spareDecision struct{ revive, forget memberSet }

// rebuild reconstructs the state of every page from the members' tables. It tells the members what to do with their spares, and
// then lets them request pages.
func (h *Home) rebuild() {
	// x.Left is the first epoch without the member x, so all of its stamps are below the first stamp of that epoch.
	safeStamp := uint64(0) // no absent member has data newer than this stamp
	for _, x := range h.m.Absent() {
		safeStamp = max(safeStamp, firstStamp(x.Left))
	}

	// In a sparse mapping, only the pages that a member has, or that the previous home knew, need a record.
	for n := range h.present.all() {
		for first, end := range h.reports[n].copies {
			h.pages.create(first, end)
		}
	}

	// Decide page by page. Runs groups consecutive pages with the same decision, so that one message covers them.
	entries := make([]Entry, len(h.m.Members)) // each member's entry for the current page
	stamp := h.nextStamp()                     // for the revived copies
	recovered := -1                            // the last page that was recovered
	last := spareDecision{}                    // the decision for that page
	decide := func(i int) spareDecision {
		if i > recovered { // Runs may call this twice for the first page of a run, but a page must be recovered only once
			for n := range h.present.all() {
				entries[n] = h.reports[n].at(i)
			}
			last = h.recoverPage(i, entries, safeStamp)
			recovered = i
		}
		return last
	}
	for first, end := range h.pages.extents(0, h.pages.count) {
		Runs(first, end, decide, func(first, n int, v spareDecision) {
			h.send(v.revive, Message{Kind: Revive, First: first, Pages: n, Stamp: stamp})
			h.send(v.forget, Message{Kind: Forget, First: first, Pages: n})
		})
	}
	if h.m.Sparse() {
		h.recoverSparse()
	}

	h.reports = nil
	h.send(h.present, Message{Kind: Begin})
}

// recoverPage finds the holders of page i, from the members' entries for it. If the page is dirty and has no valid copy, it
// falls back to the newest spare or to the log's version. That version must be provably the latest, in one of two ways. Either
// it is at least as new as safeStamp, so no absent member can have a newer one. Or it was sent to a present member that never
// received it, so no node can have changed it since. Otherwise the page is lost (COHERENCE6).
func (h *Home) recoverPage(i int, entries []Entry, safeStamp uint64) spareDecision {
	p := h.pages.at(i)
	u := h.unit(i)
	var spares, owner memberSet              // owner is the member that has best; it is empty for the log's version
	best := entry(spare, h.m.Units[u].Floor) // the log's version, unless a spare is newer
	for n, e := range entries {
		switch s := e.State(); {
		case s.Valid():
			p.holders = p.holders | 1<<n
			p.exclusive = s == Exclusive
		case s >= spare: // a spare, with or without a recipient
			spares |= 1 << n
			if e.Stamp() > best.Stamp() {
				best, owner = e, 1<<n
			}
		}
	}
	if p.holders != 0 || !p.dirty { // a valid copy or the log has the latest version
		return spareDecision{forget: spares}
	}

	// A spare's recipient is the node to which the page was sent. The index is -1 if there is none, or if it is not present.
	recipient := h.memberIndex(best.recipient())
	unreceived := false
	if recipient >= 0 {
		// The recipient's table proves something only if the recipient was already a member when the page was sent. Receiving
		// the page would have given its entry a higher stamp.
		wasMember := firstStamp(h.m.Members[recipient].Since) <= best.Stamp()
		unreceived = wasMember && entries[recipient].Stamp() <= best.Stamp()
	}
	if best.Stamp() < safeStamp && !unreceived {
		p.lost = true
		h.lostPages++
		if n := len(h.lostUnits); n == 0 || h.lostUnits[n-1] != u {
			h.lostUnits = append(h.lostUnits, u)
		}
		return spareDecision{}
	}

	p.holders, p.dirty = owner, owner != 0 // a revived spare is newer than the log's version
	return spareDecision{revive: owner, forget: spares &^ owner}
}

// Unsaved lists the units that programs may have changed since the log last saved them. If no member is present, these units are
// lost.
func Unsaved(m *message.Mapping) (units []int) {
	for i, u := range m.Units {
		if u.Loan == message.LentToWrite {
			units = append(units, i)
		}
	}
	return units
}
