package sim

import (
	"slices"

	"dmalloc/internal/core/cache"
	"dmalloc/internal/core/company"
	"dmalloc/internal/core/lease"
	"dmalloc/message"
)

// absorption is a write that a holder keeps to itself so far.
//
// When its holder dies, or its lease ends before it is written back, it is lost: the word has again what the log has.
// For the judge that is one more write, of the log's value at the end of the lease: it happens after the write that
// is lost, for a holder reads what it absorbed; and before both the end is in the log and the holder has noticed,
// for nobody else reads before the end, and the holder does not read after it.
type cachedWrite struct {
	by    *holder
	value uint64
	token uint64 // of the lease that it is kept under
	since int64  // moment
	lost  bool
}

// tokenOf is the token of the lease that the node uses for a cell.
func (h *holder) tokenOf(x *cell) uint64 {
	for _, l := range h.cache.Held(h.clock()) {
		if l.Company == x.company && l.Address <= x.at && x.at < l.Address+message.Addr(l.Size) {
			return l.Token
		}
	}
	return 0
}

func (h *holder) recordCachedWrite(x *cell, value, token uint64) {
	w := h.n.w
	x.absorbed = append(x.absorbed, cachedWrite{by: h, value: value, token: token, since: w.stamp()})
	if w.cfg.Tell {
		w.say(x.name, "node %s caches a write of %d under token %d", h.n.id, value, token)
	}
}

// relabel notes what the lease has taken over from older ones. Of what was on its way under those and not taken over,
// its own answer tells.
func (h *holder) relabel(l message.Lease) {
	for _, x := range h.n.w.shared {
		if l.Company != x.company || x.at < l.Address || x.at >= l.Address+message.Addr(l.Size) || h.cache.Unwritten(x.at, 8) == 0 {
			continue
		}
		for i := range x.absorbed {
			if a := &x.absorbed[i]; a.by == h && !a.lost {
				a.token = l.Token
			}
		}
	}
}

// tell hears of what the cache says is lost.
func (h *holder) recordLosses(lost []cache.Range) {
	for _, r := range lost {
		for _, x := range h.n.w.shared {
			if id, ok := r.Address.Company(); ok && id == x.company && r.Address <= x.at && x.at < r.Address+message.Addr(r.Size) {
				h.recordLoss(x)
			}
		}
	}
}

// loses marks what the holder has absorbed of a cell as lost. What it has given back it had written back before (SIM11).
func (h *holder) recordLoss(x *cell) {
	w := h.n.w
	for i := range x.absorbed {
		a := &x.absorbed[i]
		if a.by != h || a.lost {
			continue
		}
		if h.released[x.company][a.token] {
			w.fail("SIM11", x.name, "node %s released the lease with token %d without writing back its cached value %d", h.n.id, a.token, a.value)
		}
		a.lost = true
		w.count(statCachedWriteLost)
		if w.cfg.Tell {
			w.say(x.name, "value %d, cached by node %s under token %d, is lost", a.value, h.n.id, a.token)
		}
	}
	w.revert(x)
}

// revert tells the judge of losses whose leases are over.
func (w *world) revert(x *cell) {
	for i := 0; i < len(x.absorbed); i++ {
		a := x.absorbed[i]
		value, over := x.ends[a.token]
		if !a.lost || !over {
			continue
		}
		first := a.since // of all that are lost with it
		x.absorbed = slices.DeleteFunc(x.absorbed, func(b cachedWrite) bool {
			same := b.lost && b.by == a.by && b.token == a.token
			if same {
				first = min(first, b.since)
			}
			return same
		})
		w.addRecord(record{about: x.name, client: "the log", kind: opRevert, in: value, call: first, ret: w.stamp()})
		i = -1
	}
}

// first hears of an entry when the first owner applies it.
func (g *group) onFirstApply(index uint64, b *message.Batch, a *company.Applied) {
	w := g.w
	if w.late != nil {
		g.checkNotLate(index, b, a)
	}
	if w.faults&Documents != 0 && g.id == w.doc.company {
		w.doc.onApply(a)
	}
	if w.faults&Leases == 0 || g.id == 0 {
		return
	}
	events := a.Leases
	for i, m := range b.Messages {
		for ; len(events) > 0 && events[0].Message == i; events = events[1:] { // what the log had then counts
			g.onLeaseEvent(events[0])
		}
		r := &a.Results[i]
		if r.Code != message.Done || r.Index != index {
			continue
		}
		switch m.Op {
		case message.WRITE:
			g.onCommit(m, decodeWord(m.Data))
		case message.CAS:
			if r.Size == 1 {
				g.onCommit(m, m.Value)
			}
		}
	}
}

func (g *group) onLeaseEvent(e company.LeaseEvent) {
	switch {
	case e.Ended:
		g.onLeaseEnded(e.Lease)
	case e.Lease.Token <= g.token:
		g.w.fail("SIM10", "", "company %s issued token %d after token %d", g.id, e.Lease.Token, g.token)
	default:
		g.token = e.Lease.Token
	}
}

// commits hears that the log has a value, and with it all that was absorbed before.
func (g *group) onCommit(m *message.Message, value uint64) {
	for _, x := range g.w.shared {
		if x.counter || x.company != g.id || x.at != m.Address {
			continue
		}
		x.committed = value
		if i := slices.IndexFunc(x.absorbed, func(a cachedWrite) bool { return a.value == value }); i >= 0 {
			by, before := x.absorbed[i].by, i
			x.absorbed = slices.DeleteFunc(x.absorbed, func(a cachedWrite) bool {
				before--
				return a.by == by && before >= -1
			})
		}
	}
}

// ended hears that a lease is over.
func (g *group) onLeaseEnded(l lease.Lease) {
	w := g.w
	w.count(statLeaseEnded)
	g.endedTokens[l.Token] = true
	shown := l.Message(g.id, g.id.Base())
	if w.cfg.Tell {
		w.say(w.leaseSubject(shown), "the lease of node %s with token %d ends", l.Node, l.Token)
	}
	for _, x := range w.shared {
		if l.WriteBack && x.company == g.id && shown.Address <= x.at && x.at < shown.Address+message.Addr(shown.Size) {
			if x.ends == nil {
				x.ends = map[uint64]uint64{}
			}
			x.ends[l.Token] = x.committed
			w.revert(x)
		}
	}
}

// forgotten checks at the end that all that was absorbed is written, or said to be lost (SIM11).
func (w *world) checkCachedWrites() {
	for _, x := range w.shared {
		for _, a := range x.absorbed {
			w.fail("SIM11", x.name, "node %s cached value %d under token %d, but it was neither written back nor lost", a.by.n.id, a.value, a.token)
		}
	}
}

// pageOf names what a lease is about: the one cell that lies on its pages, if it is one.
func (w *world) leaseSubject(l message.Lease) (about string) {
	for _, x := range w.shared {
		if x.company == l.Company && l.Address <= x.at && x.at < l.Address+message.Addr(l.Size) {
			if about != "" {
				return aboutLeaders
			}
			about = x.name
		}
	}
	if about == "" {
		return aboutLeaders
	}
	return about
}
