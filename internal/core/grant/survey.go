package grant

import "dmalloc/message"

// verdict is what becomes of the spares of a page.
type verdict struct{ revive, forget nodes }

// survey learns from the members' reports where each page is.
func (h *Home) survey() {
	sure := uint64(0) // no absent member has bytes that are newer than this stamp
	for _, x := range h.m.Absent() {
		sure = max(sure, firstStamp(x.Left))
	}
	entries, stamp := make([]Entry, len(h.m.Members)), h.next()
	judged, last := -1, verdict{}
	Runs(0, len(h.pages), func(i int) verdict {
		if i > judged { // Runs looks twice at the first page of a run
			for n := range h.present.all() {
				entries[n] = h.reports[n].at(i)
			}
			judged, last = i, h.judge(i, entries, sure)
		}
		return last
	}, func(first, n int, v verdict) {
		h.send(v.revive, Message{Kind: Revive, First: first, Pages: n, Stamp: stamp})
		h.send(v.forget, Message{Kind: Forget, First: first, Pages: n})
	})
	h.reports = nil
	h.send(h.present, Message{Kind: Begin})
}

// judge decides about one page (GRANT6).
func (h *Home) judge(i int, entries []Entry, sure uint64) verdict {
	p, u := &h.pages[i], h.unit(i)
	var spares, owner nodes
	best := entry(spare, h.m.Units[u].Floor) // the log's bytes, unless a spare is newer
	for n, e := range entries {
		switch s := e.State(); {
		case s.Valid():
			p.holders, p.exclusive = p.holders|1<<n, s == Exclusive
		case s >= spare:
			if spares |= 1 << n; e.Stamp() > best.Stamp() {
				best, owner = e, 1<<n
			}
		}
	}
	if p.holders != 0 || !p.written {
		return verdict{forget: spares}
	}
	heir := h.place(best.heir())
	unreceived := heir >= 0 && firstStamp(h.m.Members[heir].Since) <= best.Stamp() && entries[heir].Stamp() <= best.Stamp()
	if best.Stamp() < sure && !unreceived {
		p.lost = true
		h.lostPages++
		if n := len(h.lostUnits); n == 0 || h.lostUnits[n-1] != u {
			h.lostUnits = append(h.lostUnits, u)
		}
		return verdict{}
	}
	p.holders, p.written = owner, owner != 0
	return verdict{revive: owner, forget: spares &^ owner}
}

// Unsaved lists the units of which programs may have newer bytes than the log. Where no member is present, they are lost.
func Unsaved(m *message.Mapping) (units []int) {
	for i, u := range m.Units {
		if u.Loan == message.LentToWrite {
			units = append(units, i)
		}
	}
	return units
}
