package sim

import (
	"cmp"
	"slices"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/leases"
	"dmalloc/internal/core/leases/cache"
	"dmalloc/message"
)

// This file tells the linearizability check about cached writes that are lost.
//
// With write-back, a holder acknowledges a write that is only in its cache. If the holder dies, or the lease ends before the
// write-back, the word reverts to its value in the log. That is allowed, so the history gets one more write, an opRevert, which
// stores that value. For a word that is 5 in the log:
//
//	the holder caches 7       x.absorbed gets a cachedWrite; x.committed stays 5
//	the holder loses the 7    recordLoss marks the cachedWrite as lost            these two happen
//	the log ends the lease    onLeaseEnded stores 5 in x.ends[token]              in either order
//	both have happened        revert removes the cachedWrite, and adds an opRevert of 5
//
// If the 7 reaches the log instead, onCommit removes the cachedWrite, and nothing is added to the history.
//
// The opRevert may take effect at any time between its call and its return. Its call is the moment at which the write was cached.
// Its return needs both events: until the lease has ended, no other node can read the word, and until the holder has noticed the
// loss, it may still return the 7.

// cachedWrite is a write that a lease holder has absorbed: it is in the holder's cache but not yet in the log.
type cachedWrite struct {
	by    *holder
	value uint64
	token uint64 // of the lease that covers it
	since int64  // the stamp at which it was cached
	lost  bool
}

// in reports whether a cell starts in a lease's range.
func (x *cell) in(l message.Lease) bool {
	return l.Company == x.company && within(x.at, l.Address, l.Size)
}

// tokenOf returns the token of the node's lease on a cell, or 0.
func (h *holder) tokenOf(x *cell) uint64 {
	for _, l := range h.cache.Held(h.clock()) {
		if x.in(l) {
			return l.Token
		}
	}
	return 0
}

// relabel gives the token of a new lease l to the cached writes whose dirty bytes that lease has inherited from an older one.
// This only updates the simulator's records. A write-back that is in flight keeps the older token, and its reply decides its
// outcome.
func (h *holder) relabel(l message.Lease) {
	for _, x := range h.n.w.shared {
		if !x.in(l) || h.cache.Unwritten(x.at, 8) == 0 { // outside the lease, or without dirty bytes
			continue
		}
		for i := range x.absorbed {
			if a := &x.absorbed[i]; a.by == h && !a.lost {
				a.token = l.Token
			}
		}
	}
}

// recordLosses records the ranges that the cache reports as lost.
func (h *holder) recordLosses(lost []cache.Range) {
	for _, r := range lost {
		for _, x := range h.n.w.shared {
			id, ok := r.Address.Company()
			if ok && id == x.company && within(x.at, r.Address, r.Size) {
				h.recordLoss(x)
			}
		}
	}
}

// recordLoss marks the holder's cached writes to a cell as lost. None may belong to a lease that the holder has released, because
// it must write back first (SIM11).
func (h *holder) recordLoss(x *cell) {
	w := h.n.w
	for i := range x.absorbed {
		a := &x.absorbed[i]
		if a.by != h || a.lost {
			continue
		}
		coversWrite := func(l message.Lease) bool { return l.Company == x.company && l.Token == a.token }
		if slices.ContainsFunc(h.released, coversWrite) {
			w.fail("SIM11", x.name, "node %s released the lease with token %d without writing back its cached value %d",
				h.n.id, a.token, a.value)
		}
		a.lost = true
		w.count(statCachedWriteLost)
		w.say(x.name, "value %d, cached by node %s under token %d, is lost", a.value, h.n.id, a.token)
	}
	w.revert(x)
}

// revert adds an opRevert to the history for each lost write whose lease has ended.
func (w *world) revert(x *cell) {
	for i := 0; i < len(x.absorbed); i++ {
		a := x.absorbed[i]
		value, ended := x.ends[a.token]
		if !a.lost || !ended {
			continue
		}
		// a is the earliest of the writes lost under this lease.
		lostTogether := func(b cachedWrite) bool { return b.lost && b.by == a.by && b.token == a.token }
		x.absorbed = slices.DeleteFunc(x.absorbed, lostTogether)
		w.addRecord(record{about: x.name, kind: opRevert, in: value, call: a.since, ret: w.stamp()})
		i = -1 // the list has changed, so start again
	}
}

// onFirstApply runs the checks that need to see each entry once, when the first owner applies it.
func (g *group) onFirstApply(index uint64, b *message.Batch, a *company.Applied) {
	w := g.w
	g.checkNotLate(index, b, a)
	w.doc.onApply(a)
	if w.faults&Leases == 0 || g.id == 0 { // the rest tracks leases and cached writes, which the directory does not have
		return
	}

	events := a.Leases
	for i, m := range b.Messages {
		// Handle lease events in order with the writes, because the end of a lease records the log's value at that point.
		for len(events) > 0 && events[0].Message == i { // Message is the position in the batch of the event's cause
			g.onLeaseEvent(events[0])
			events = events[1:]
		}

		r := &a.Results[i]
		if r.Code != message.Done || r.Index != index { // refused, or a duplicate that an earlier entry has applied
			continue
		}
		switch m.Op {
		case message.WRITE:
			g.onCommit(m, decodeWord(m.Data))
		case message.CAS:
			if r.View().WordReply().Changed {
				g.onCommit(m, m.CASRequest().New)
			}
		}
	}
}

// onLeaseEvent records the end of a lease, or checks that a new lease has a larger token than all before it (SIM10).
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

// onCommit records that the request m has stored a value in the log. If that was the write-back of a cached write, then this
// write and the same holder's earlier ones can no longer be lost, so they leave the cell's list.
func (g *group) onCommit(m *message.Message, value uint64) {
	for _, x := range g.w.shared {
		if x.counter || x.company != g.id || x.at != m.Address {
			continue
		}
		x.committed = value
		if i := slices.IndexFunc(x.absorbed, func(a cachedWrite) bool { return a.value == value }); i >= 0 {
			last := x.absorbed[i]
			superseded := func(a cachedWrite) bool { return a.by == last.by && a.since <= last.since }
			x.absorbed = slices.DeleteFunc(x.absorbed, superseded)
		}
	}
}

// onLeaseEnded records that the log has ended a lease.
func (g *group) onLeaseEnded(l leases.Lease) {
	w := g.w
	w.count(statLeaseEnded)
	g.endedTokens[l.Token] = true
	shown := l.Message(g.id, g.id.Base()) // the lease with addresses instead of pages
	w.say(w.leaseSubject(shown), "the lease of node %s with token %d ends", l.Node, l.Token)

	for _, x := range w.shared {
		if l.WriteBack && x.company == g.id && within(x.at, shown.Address, shown.Size) {
			x.ends[l.Token] = x.committed
			w.revert(x)
		}
	}
}

// checkCachedWrites checks at the end that every cached write was written back or reported lost (SIM11).
func (w *world) checkCachedWrites() {
	for _, x := range w.shared {
		for _, a := range x.absorbed {
			w.fail("SIM11", x.name, "node %s cached value %d under token %d, but it was neither written back nor lost",
				a.by.n.id, a.value, a.token)
		}
	}
}

// leaseSubject returns the story subject for a lease: the cell on its pages if there is exactly one.
func (w *world) leaseSubject(l message.Lease) (about string) {
	for _, x := range w.shared {
		if x.in(l) {
			if about != "" {
				return aboutLeaders
			}
			about = x.name
		}
	}
	return cmp.Or(about, aboutLeaders)
}
