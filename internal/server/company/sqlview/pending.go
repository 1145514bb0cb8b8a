package sqlview

import (
	"slices"

	"dmalloc/message"
)

const (
	maxDirty = 16384 // dirty ranges per company; with more, neighbors are merged
	maxLog   = 10000 // log lines per company; older ones are dropped and counted
)

// pending holds what the Table knows of one company outside of SQLite. Table.mu guards it.
type pending struct {
	source   Source // nil if this node has never been an owner
	attached bool   // this node is an owner now
	attaches int    // counts the calls of Attach, so that archiveDetached notices a company's return
	dirty    dirtySet
	log      ring
}

// dirtySet holds the ranges of addresses that have changed since they were last loaded. Its zero value means all addresses.
type dirtySet struct {
	tracking bool                      // if false, all addresses count as dirty
	shift    uint                      // a range has 1<<shift addresses
	ranges   map[message.Addr]struct{} // by address>>shift
}

// mark adds an address. It widens the ranges until there are at most limit.
func (d *dirtySet) mark(a message.Addr, limit int) {
	if d.ranges == nil {
		d.ranges = map[message.Addr]struct{}{}
	}
	d.ranges[a>>d.shift] = struct{}{}
	for len(d.ranges) > limit {
		const widen = 6 // each range grows 64-fold; this runs while entries are applied, so it should seldom repeat
		wider := map[message.Addr]struct{}{}
		for n := range d.ranges {
			wider[n>>widen] = struct{}{}
		}
		d.shift += widen
		d.ranges = wider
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
}

// add copies a line into the ring, and overwrites the oldest one if the ring holds limit lines.
func (r *ring) add(company message.CompanyID, l *message.LogLine, seq uint64, limit int) {
	// Number the line within its Raft entry.
	n := 0
	if r.last.seq != 0 && r.last.index == l.Index {
		n = r.last.n + 1
	}
	r.last = linePosition{seq, l.Index, n}

	// Choose its place: a new one while the ring grows, and otherwise that of the oldest line.
	at := r.next
	if len(r.lines) < limit {
		at = len(r.lines)
		r.lines = append(r.lines, line{})
	} else {
		r.next++
		if r.next == len(r.lines) {
			r.next = 0
		}
		r.dropped++
	}

	x := &r.lines[at]
	x.LogLine = *l
	x.seq = seq
	x.n = n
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
