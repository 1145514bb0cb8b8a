package leases

import (
	"fmt"
	"slices"

	"dmalloc/message"
)

// This file defines the state transitions of the model in model_test.go.

// move is a state transition.
type move struct {
	do   func(c *cluster)
	name string // format string
	args []any
}

func (m move) String() string { return fmt.Sprintf(m.name, m.args...) }

func (c *cluster) send(f packet) { c.inFlight = append(c.inFlight, f) }

// dequeue removes a message from those in flight.
func (c *cluster) dequeue(f packet) {
	if i := slices.Index(c.inFlight, f); i >= 0 {
		c.inFlight = slices.Delete(c.inFlight, i, i+1)
	}
}

// moves returns the transitions that are enabled.
func (c *cluster) moves() (all []move) {
	add := func(do func(c *cluster), name string, args ...any) { all = append(all, move{do, name, args}) }
	for i := range c.holders {
		c.holderMoves(i, add)
	}
	for p := range uint64(1) {
		if c.left.client > 0 {
			add(func(c *cluster) {
				c.left.client--
				c.version++
				c.send(packet{kind: put, holder: -1, value: c.version, lease: Lease{First: p}})
			}, "the client writes page %d", p)
		}
	}
	for i := range c.leaders {
		if len(cloneTimers(c.leaders[i].timers).ToExpire(c.fastClock())) > 0 {
			add(func(c *cluster) { c.expire(i) }, "leader %d looks at its clock", i)
		}
	}
	if c.left.changes > 0 {
		add((*cluster).changeLeader, "another leads")
	}
	if c.left.staleExpiries > 0 && len(c.leaders) > 1 { // a deposed leader's clock may be arbitrarily wrong
		for l := range c.table.All() {
			add(func(c *cluster) {
				c.left.staleExpiries--
				c.arrive(packet{kind: expired, lease: l})
			}, "the old leader expires %d", l.Token)
		}
	}
	for k, f := range c.inFlight {
		if slices.Index(c.inFlight, f) == k {
			c.packetMoves(f, add)
		}
	}
	if c.left.time > 0 && c.nextDeadline() > c.now {
		add(func(c *cluster) { c.now, c.left.time = c.nextDeadline(), c.left.time-1 }, "time goes on")
	}
	return all
}

func (c *cluster) holderMoves(i int, add func(func(*cluster), string, ...any)) {
	h := &c.holders[i]
	if requests := c.scenario.requests[i]; !h.asking && h.asks < len(requests) {
		l := requests[h.asks]
		l.Node, l.Session = message.NodeID(i), 1
		add(func(c *cluster) {
			h := &c.holders[i]
			h.asking = true
			h.asks++
			c.send(packet{kind: requested, holder: int8(i), lease: l, sent: c.now})
		}, "holder %d asks for %+v", i, l)
	}
	if h.reading {
		add(func(c *cluster) { c.answer(i) }, "holder %d answers", i)
	}
	if h.has && h.left.releases > 0 {
		add(func(c *cluster) {
			h := &c.holders[i]
			h.left.releases--
			c.send(packet{kind: released, holder: int8(i), lease: h.lease})
			h.giveUp()
		}, "holder %d releases", i)
	}
	if !c.usable(h) {
		return
	}
	for p := h.lease.First; p < 1; p++ { // only page 0 is accessed; page 1 exists to test multi-page leases
		if h.cached[p] < 0 && c.scenario.reads > 0 && h.writing != int8(p) {
			add(func(c *cluster) { c.holders[i].cached[p] = c.committed[p] }, "holder %d fills page %d", i, p)
		}
		if h.cached[p] >= 0 && !h.reading && h.left.reads > 0 {
			add(func(c *cluster) {
				h := &c.holders[i]
				h.left.reads--
				h.reading, h.page, h.value, h.fresh, h.token = true, p, h.cached[p], c.committed[p], h.lease.Token
			}, "holder %d copies page %d", i, p)
		}
		if h.lease.Exclusive && h.writing < 0 && h.left.writes > 0 {
			add(func(c *cluster) {
				h := &c.holders[i]
				h.left.writes--
				c.version++
				h.writing = int8(p)
				if c.bug != readsDuringWrite {
					h.cached[p] = -1 // LEASE16
				}
				c.send(packet{kind: put, holder: int8(i), value: c.version, lease: Lease{First: p, Token: h.lease.Token}})
			}, "holder %d writes page %d", i, p)
		}
	}
}

func (h *holder) giveUp() { h.has, h.cached = false, [pages]int8{-1, -1} }

// answer completes a read. By LEASE12, the holder returns the copied bytes only if the same lease is still usable. They must have
// been current when they were copied, and no other node may have written since.
func (c *cluster) answer(i int) {
	h := &c.holders[i]
	h.reading = false
	if c.bug != noClockRecheck && (!c.usable(h) || h.lease.Token != h.token) {
		return
	}
	if h.value != h.fresh || h.fresh != c.committed[h.page] && c.writer[h.page] != int8(i) {
		c.fail("holder %d shows version %d of page %d, %d has been written", i, h.value, h.page, c.committed[h.page])
	}
}

func (c *cluster) packetMoves(f packet, add func(func(*cluster), string, ...any)) {
	switch f.kind {
	case requested, put:
		for i := range c.leaders {
			add(func(c *cluster) {
				if f.kind == requested {
					c.grant(f, i)
				} else {
					c.write(f, i)
				}
			}, "leader %d gets %+v", i, f)
		}
		return
	}
	add(func(c *cluster) {
		c.dequeue(f)
		c.arrive(f)
	}, "arrives %+v", f)
}

func (c *cluster) arrive(f packet) {
	switch f.kind {
	case granted:
		c.acceptGrant(f)
	case revoke:
		h := &c.holders[f.holder]
		if h.has && h.lease.Token <= f.lease.Token {
			h.giveUp()
		}
		if c.bug != forgetsRevoke {
			h.floor = max(h.floor, f.lease.Token)
		}
		c.leaders[f.leader].timers.Released(f.lease.Token)
	case released:
		c.end(f.lease.Token)
	case expired:
		if c.leaders[f.leader].term >= c.term || c.bug == deposedExpires {
			c.end(f.lease.Token)
		}
	case wrote:
		c.holders[f.holder].writing = -1
	}
}

func (c *cluster) end(token uint64) {
	if _, ok := c.table.End(token); ok {
		c.ended(token)
	}
}

func (c *cluster) ended(token uint64) {
	for _, l := range c.leaders {
		l.timers.Ended(token)
	}
}

// grant applies a LEASE, as package company does.
func (c *cluster) grant(f packet, i int) {
	if c.leaders[i].term < c.term {
		return // LEASE4: fenced, and retried at another leader
	}
	if c.bug == weakened && !f.lease.Exclusive || c.bug == shortened {
		for l := range c.table.Overlapping(f.lease.First, f.lease.Pages) {
			if l.Node == f.lease.Node && f.lease.Covers(l.First, l.Pages) && (c.bug == weakened || f.lease.Exclusive || !l.Exclusive) {
				c.end(l.Token)
			}
		}
	}
	last := c.table.Last()
	out := c.table.Grant(0, f.lease)
	for _, l := range out.Ended {
		c.ended(l.Token)
	}
	switch out.Code {
	case message.Done:
		if out.Lease.Token <= last {
			c.fail("token %d comes after %d", out.Lease.Token, last)
		}
		c.dequeue(f)
		watched := out.Lease
		if c.bug == noDriftMargin {
			watched.Length = watched.Length * 100 / 101
		}
		for _, l := range c.leaders {
			l.timers.Granted(watched, c.fastClock())
		}
		f.kind, f.lease = granted, out.Lease
		c.send(f)
	case message.Leased:
		c.revoke(out.Conflicts, i)
	default:
		c.dequeue(f)
		c.holders[f.holder].asking = false
	}
}

func (c *cluster) revoke(against []Lease, i int) {
	var tokens []uint64
	for _, l := range against {
		tokens = append(tokens, l.Token)
	}
	for _, l := range c.leaders[i].timers.ToRevoke(tokens, c.fastClock()) {
		c.send(packet{kind: revoke, holder: int8(l.Node), leader: int8(i), lease: l})
	}
}

// acceptGrant handles the reply to a LEASE at the holder (LEASE11, LEASE15).
func (c *cluster) acceptGrant(f packet) {
	h := &c.holders[f.holder]
	h.asking = false
	if f.lease.Token <= h.floor {
		return
	}
	from := f.sent
	if c.bug == countsFromReply {
		from = c.now
	}
	h.giveUp()
	h.has, h.lease, h.until = true, f.lease, slowClock(from)+int64(f.lease.Length)*99/100-20
}

// write applies a WRITE, as package company does.
func (c *cluster) write(f packet, i int) {
	p := f.lease.First
	if f.holder < 0 && c.bug != fenceSkipped {
		if against := slices.Collect(c.table.Overlapping(p, 1)); len(against) > 0 {
			c.revoke(against, i)
			return
		}
	}
	c.dequeue(f)
	if f.holder < 0 || c.table.MayWrite(f.lease.Token, p, 1) || c.bug == fenceSkipped || c.bug == olderToken && f.lease.Token <= c.table.Last() {
		c.committed[p], c.writer[p] = f.value, f.holder
	}
	if f.holder >= 0 {
		c.send(packet{kind: wrote, holder: f.holder})
	}
}

// expire proposes EXPIRE for the leases that are due according to leader i.
func (c *cluster) expire(i int) {
	w := c.leaders[i].timers
	for _, token := range w.ToExpire(c.fastClock()) {
		c.arrive(packet{kind: expired, leader: int8(i), lease: Lease{Token: token}})
	}
}

// changeLeader applies the TERM entry of a new leader that loaded its state from a snapshot.
func (c *cluster) changeLeader() {
	c.left.changes--
	c.term++
	l := leader{c.term, NewTimers()}
	l.timers.BecameLeader(slices.Collect(c.table.All()), c.fastClock())
	if c.bug == newLeaderSkipsWait {
		for _, x := range l.timers.leases {
			x.since = never
		}
	}
	c.leaders = append(c.leaders, l)
}

// nextDeadline returns the next time at which a lease expires for a holder or a leader.
func (c *cluster) nextDeadline() int64 {
	next := int64(1 << 60)
	at := func(t int64) {
		if t > c.now {
			next = min(next, t)
		}
	}
	for i := range c.holders {
		if h := &c.holders[i]; h.has {
			at((h.until*100 + 98) / 99)
		}
	}
	for _, f := range c.inFlight {
		if f.kind == requested || f.kind == granted {
			at(f.sent + int64(f.lease.Length) - 20)
		}
	}
	for _, l := range c.leaders {
		for _, x := range l.timers.leases {
			at((int64((x.since+expiryDelay(x.Length))/ms)*100 + 100) / 101)
		}
	}
	if next == 1<<60 {
		return c.now
	}
	return next
}
