package pagetable

import (
	"slices"

	"dmalloc/message"
)

const (
	maxDirty = 65536 // dirty addresses per company; with more, the company is rebuilt from its Source
	maxLog   = 10000 // log lines per company; older ones are dropped and counted
)

// pending holds the changes of one company that the next flush must write. Table.mu guards it.
type pending struct {
	source       Source // nil after the first flush that follows Detach
	attached     bool   // this node is an owner now
	everAttached bool   // it is or was an owner, so the company has a row
	rebuild      bool   // any record may have changed
	dirty        map[message.Addr]struct{}
	tokens       map[uint64]struct{} // dirty leases
	log          ring
}

// markAddresses marks addresses as dirty. If the set exceeds limit, it schedules a rebuild instead.
func (c *pending) markAddresses(addrs []message.Addr, limit int) {
	if !c.attached || c.rebuild {
		return // a rebuild is pending, or the company is not attached
	}
	for _, a := range addrs {
		c.markAddress(a, limit)
	}
}

func (c *pending) markAddress(a message.Addr, limit int) {
	if c.rebuild {
		return
	}
	if c.dirty == nil {
		c.dirty = map[message.Addr]struct{}{}
	}
	if c.dirty[a] = struct{}{}; len(c.dirty) > limit {
		c.markRebuild()
	}
}

// markRebuild schedules a rebuild of the whole company.
func (c *pending) markRebuild() { c.rebuild, c.dirty, c.tokens = true, nil, nil }

// markLease marks a lease as dirty. If the set exceeds limit, it schedules a rebuild instead.
func (c *pending) markLease(token uint64, limit int) {
	if c.rebuild {
		return
	}
	if c.tokens == nil {
		c.tokens = map[uint64]struct{}{}
	}
	if c.tokens[token] = struct{}{}; len(c.tokens) > limit {
		c.markRebuild()
	}
}

// line is a LogLine with its position.
type line struct {
	message.LogLine
	seq uint64 // counts the lines of all companies on this node, from 1
	n   int    // position within its Raft entry, from 0
}

// linePosition identifies a line.
type linePosition struct {
	seq   uint64
	index uint64 // Raft index of its entry
	n     int
}

// ring is a ring buffer of a company's latest log lines.
type ring struct {
	lines   []line // grows to the limit; from then on, lines[next] is the oldest
	next    int
	dropped uint64
	last    linePosition // of the newest line; used to number the lines of one entry
	flushed uint64       // seq of the newest line in SQLite
}

// add copies a line into the ring, and overwrites the oldest one if the ring holds limit lines.
func (r *ring) add(company message.CompanyID, l *message.LogLine, seq uint64, limit int) {
	n := 0
	if r.last.seq != 0 && r.last.index == l.Index {
		n = r.last.n + 1
	}
	r.last = linePosition{seq, l.Index, n}
	at := r.next
	if len(r.lines) < limit {
		at = len(r.lines)
		r.lines = append(r.lines, line{})
	} else {
		if r.next++; r.next == len(r.lines) {
			r.next = 0
		}
		r.dropped++
	}
	x := &r.lines[at]
	x.LogLine, x.seq, x.n = *l, seq, n
	x.Company = company
}

// after returns the newest count lines whose seq is greater than s, oldest first.
func (r *ring) after(s uint64, count int) []line {
	count = min(count, len(r.lines))
	if r.last.seq <= s || count <= 0 {
		return nil
	}
	at := func(back int) *line { // the newest is back == 1
		return &r.lines[(r.next+2*len(r.lines)-back)%len(r.lines)]
	}
	var out []line
	for back := 1; back <= count && at(back).seq > s; back++ {
		out = append(out, *at(back))
	}
	slices.Reverse(out)
	return out
}

// oldest returns the seq of the oldest line, or 0 if the ring is empty.
func (r *ring) oldest() uint64 {
	if len(r.lines) == 0 {
		return 0
	}
	return r.lines[r.next%len(r.lines)].seq
}
