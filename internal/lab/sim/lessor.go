package sim

import (
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/leases"
	"dmalloc/message"
)

// This file is the leader's side of leases, the lessor. Each owner times its company's leases in owner.watch, a leases.Timers
// that has nothing to do with watching documents. The leader proposes EXPIRE for a lease that is over, and asks a holder to give
// up a lease that blocks a request. o.heap is the owner's copy of the company's state, and is nil while its node is down.

// leaseClockRate is how much faster than simulated time the lease clocks run, so that many leases start and end in one history.
const leaseClockRate = 4

// clock returns the node's CLOCK_BOOTTIME. It keeps running while the process is frozen, and drifts within the allowed bound.
func (n *node) clock() time.Duration {
	const unit = 10_000 // the drift is in hundredths of a percent
	ticks := n.w.now * leaseClockRate * (unit + n.drift)
	return time.Duration(ticks) * (time.Millisecond / unit)
}

// driftOf returns a node's clock drift in hundredths of a percent.
func (w *world) driftOf(id message.NodeID) int64 {
	if w.faults&Drift == 0 {
		return 0
	}
	return int64((w.cfg.Seed*31+uint64(id)*77)%201) - 100 // from -100 to 100, without a random draw
}

// updateLeaseWatch passes an entry's lease events to the owner's lease timers, as package lessor does with leases.Timers. In a,
// Leases lists the leases that began or ended, and Term is set if the entry begins a term.
func (o *owner) updateLeaseWatch(a *company.Applied) {
	if len(a.Leases) == 0 && a.Term == 0 {
		return
	}

	now := o.n.clock()
	for _, e := range a.Leases {
		if e.Ended {
			o.watch.Ended(e.Lease.Token)
		} else {
			o.watch.Granted(e.Lease, now)
		}
	}

	if a.Term != 0 { // the entry begins a new term
		o.watch.SteppedDown() // whatever this owner did as the leader of an earlier term is over
		if a.Leader == o.n.id {
			all := o.heap.AllLeases()
			o.watch.BecameLeader(all, now)
			o.expireEarly(all)
		}
	}
	o.scheduleExpiry()
}

// expireEarly implements a planted bug: a new leader treats the leases that it inherits as expired.
func (o *owner) expireEarly(all []leases.Lease) {
	if o.g.w.cfg.planted == hastyLeader && o.leading {
		for _, l := range all {
			o.expire(l.Token)
		}
	}
}

// scheduleExpiry sets a timer for the next lease that expires.
func (o *owner) scheduleExpiry() {
	next, ok := o.watch.Next(o.n.clock())
	if !ok {
		return
	}

	at := o.g.w.now + 1 + int64(next/(time.Millisecond*leaseClockRate)) // converts lease time to simulated time, rounding up
	if o.alarmAt > o.g.w.now && o.alarmAt <= at {                       // an earlier timer is already set
		return
	}
	o.alarmAt = at
	o.later(at-o.g.w.now, func() {
		o.expireDue()
		o.scheduleExpiry()
	})
}

// expireDue proposes EXPIRE for the leases that are over.
func (o *owner) expireDue() {
	if !o.leading || o.heap == nil {
		return
	}
	for _, token := range o.watch.ToExpire(o.n.clock()) {
		o.expire(token)
	}
}

// expire proposes the end of a lease.
func (o *owner) expire(token uint64) {
	o.handle(request{expiry(o.g.id, o.term, token), func(*message.Message) {}}) // the reply is not needed
}

// expiry returns the EXPIRE request that the leader of a term makes for a lease.
func expiry(id message.CompanyID, term, token uint64) *message.Message {
	m := message.New(message.EXPIRE)
	m.Company = id
	m.Term = term
	m.Token = token
	return m
}

// revokeBlocking asks the holders of leases that block a request to release them.
func (o *owner) revokeBlocking(tokens []uint64) {
	if !o.leading || len(tokens) == 0 {
		return
	}
	for _, l := range o.watch.ToRevoke(tokens, o.n.clock()) {
		o.revoke(l)
	}
}

// tokensAt returns the tokens of the matching leases on the page that m accesses.
func (o *owner) tokensAt(m *message.Message, match func(leases.Lease) bool) (tokens []uint64) {
	page := uint64(m.Address-o.g.id.Base()) / message.PageSize
	for _, l := range o.heap.AllLeases() {
		if match(l) && l.Touches(page, 1) {
			tokens = append(tokens, l.Token)
		}
	}
	return tokens
}

// revoke asks a lease's holder to give it up, and expires the lease when the holder confirms.
func (o *owner) revoke(l leases.Lease) {
	w := o.g.w
	w.count(statLeaseRevoked)
	shown := l.Message(o.g.id, o.g.id.Base()) // the lease as its holder knows it, with addresses instead of pages
	w.say(w.leaseSubject(shown), "node %s, the leader of company %s, revokes the lease of node %s with token %d",
		o.n.id, o.g.id, l.Node, l.Token)

	w.sendTo(l.Node, func(n *node) {
		// leaseHolder creates a holder if there is none, so that the node remembers the revoked token even if the grant arrives
		// later.
		n.leaseHolder().relinquish(shown, func() {
			w.sendTo(o.n.id, func(*node) {
				if o.up() {
					o.watch.Released(l.Token) // makes the lease due at once
					o.expireDue()
				}
			})
		})
	})
}

// proposeStaleExpiries models a deposed leader whose clock is wrong. It expires all leases, and the entry reaches the log late.
// Only the term distinguishes these expiries from valid ones (LEASE4).
func (o *owner) proposeStaleExpiries(term uint64) {
	w, g := o.g.w, o.g
	if o.heap == nil || !w.has(Deposed) || !w.has(Leases) {
		return
	}

	b := &message.Batch{Format: o.format(), Origin: o.origin, Term: term, Node: o.n.id}
	for _, l := range o.heap.AllLeases() {
		b.Messages = append(b.Messages, expiry(g.id, term, l.Token))
	}
	if len(b.Messages) == 0 {
		return
	}

	w.after(1+w.rng.Int64N(150), func() {
		if g.loggedTerm > term && g.hasQuorum() && !w.faultFree { // only after the log has the start of a later term
			w.count(statStaleExpiry)
			g.append(b)
		}
	})
}
