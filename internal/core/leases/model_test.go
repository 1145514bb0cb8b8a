package leases

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// This file is a model checker for a small cluster: two holders, two pages, a client without a lease, a leader and its successor.
// Messages are delayed and reordered, and holders pause between any two steps. Clocks drift by the allowed maximum: the holders'
// run slow, and the leaders' run fast. The checker explores every order of events within a scenario's budget.

// bug is a protocol violation that is planted to show that the model checker finds it.
type bug int

const (
	none               bug = iota
	fenceSkipped           // LEASE2, LEASE3: a write is applied regardless of leases
	olderToken             // LEASE2: a write with any token ever issued is applied
	deposedExpires         // LEASE4: an EXPIRE from a deposed leader is applied
	countsFromReply        // LEASE11: the holder starts its timer when the reply arrives
	noClockRecheck         // LEASE12: the holder does not check the clock again before it replies
	newLeaderSkipsWait     // LEASE13: a new leader expires inherited leases immediately
	noDriftMargin          // LEASE13: the leader does not allow for clock drift
	forgetsRevoke          // LEASE15: the holder accepts a grant that arrives after its REVOKE
	readsDuringWrite       // LEASE16: the holder serves a page while its own write is in flight
	shortened              // LEASE1: a shorter lease replaces a longer one without being extended
	weakened               // LEASE1: a shared lease replaces an exclusive one
)

const (
	holders = 2
	pages   = 2
	long    = 10_000
	short   = 5_000
)

// scenario bounds a search: it lists the leases that each holder requests, in order, and limits all other events.
type scenario struct {
	name     string
	requests [holders][]Lease
	budget
}

// budget limits the number of events of each kind: reads, releases and writes per holder, writes by the client, leader changes,
// expiries by the deposed leader, and clock steps.
type budget struct{ reads, releases, writes, client, changes, staleExpiries, time int }

var (
	toRead      = Lease{Pages: 1, Length: long}
	toWrite     = Lease{Pages: 1, Length: short, Exclusive: true}
	toWriteBoth = Lease{Pages: 2, Length: short, Exclusive: true}
)

var scenarios = []scenario{
	{"a reader and a client", [holders][]Lease{{toRead}}, budget{reads: 2, releases: 1, client: 2, changes: 1, staleExpiries: 1, time: 3}},
	{"a reader and a writer", [holders][]Lease{{toRead}, {toWriteBoth}}, budget{reads: 1, releases: 1, writes: 1, time: 3}},
	{"two writers", [holders][]Lease{{toWrite}, {toWriteBoth}}, budget{reads: 1, writes: 1, time: 2}},
	{"a writer and the next leader", [holders][]Lease{{toWrite}, {toRead}}, budget{reads: 1, writes: 1, changes: 1, staleExpiries: 1, time: 2}},
	{"two upgrades", [holders][]Lease{{toRead, toWrite}, {toRead, toWrite}}, budget{time: 2}},
	{"an upgrade that is shorter", [holders][]Lease{{toRead, toWriteBoth}}, budget{reads: 1, releases: 1, client: 1, time: 3}},
	{"a downgrade", [holders][]Lease{{toWrite, toRead}, {toRead}}, budget{writes: 1, time: 1}},
}

type kind uint8

const (
	requested kind = iota // LEASE, sent to a leader
	granted               // the reply
	revoke                // REVOKE
	released              // RELEASE
	expired               // EXPIRE
	put                   // WRITE, sent to the log
	wrote                 // the reply
)

// packet is a message in flight.
type packet struct {
	kind   kind
	holder int8 // -1: the client
	leader int8
	value  int8 // of a write
	lease  Lease
	sent   int64 // milliseconds of real time
}

type holder struct {
	asking  bool
	has     bool
	lease   Lease
	until   int64 // on the holder's clock
	floor   uint64
	cached  [pages]int8 // -1: nothing
	reading bool
	page    uint64
	value   int8
	fresh   int8 // the committed value at the time of the copy
	token   uint64
	writing int8 // page, -1: none
	asks    int  // number of requests sent
	left    budget
}

type leader struct {
	term   uint64
	timers *Timers
}

type cluster struct {
	bug       bug
	now       int64 // real time
	term      uint64
	table     *Table
	committed [pages]int8
	writer    [pages]int8 // the holder that wrote the committed value
	version   int8
	holders   [holders]holder
	leaders   []leader
	inFlight  []packet
	scenario  *scenario
	left      budget
	violation string
}

func slowClock(now int64) int64 { return now * 99 / 100 }

func (c *cluster) fastClock() time.Duration { return time.Duration(c.now) * ms * 101 / 100 }

func newCluster(f bug, s *scenario) *cluster {
	c := &cluster{bug: f, term: 1, table: New(), scenario: s, left: s.budget, leaders: []leader{{1, NewTimers()}}}
	c.leaders[0].timers.BecameLeader(nil, 0)
	for i := range c.holders {
		c.holders[i] = holder{cached: [pages]int8{-1, -1}, writing: -1, left: s.budget}
	}
	return c
}

func (c *cluster) clone() *cluster {
	d := *c
	d.table, d.leaders, d.inFlight = c.table.Clone(), slices.Clone(c.leaders), slices.Clone(c.inFlight)
	for i := range d.leaders {
		d.leaders[i].timers = cloneTimers(d.leaders[i].timers)
	}
	return &d
}

func cloneTimers(w *Timers) *Timers {
	d := &Timers{leads: w.leads, leases: maps.Clone(w.leases)}
	for token, x := range d.leases {
		y := *x
		d.leases[token] = &y
	}
	return d
}

func (c *cluster) fail(format string, args ...any) {
	if c.violation == "" {
		c.violation = fmt.Sprintf(format, args...)
	}
}

// usable reports whether a holder would consider its lease valid if it read its clock now (LEASE11).
func (c *cluster) usable(h *holder) bool { return h.has && slowClock(c.now) < h.until }

// check verifies the safety properties that must hold in every state.
func (c *cluster) check() {
	if err := c.table.Check(); err != nil {
		c.fail("%v", err)
	}
	a, b := &c.holders[0], &c.holders[1]
	if c.usable(a) && c.usable(b) && a.lease.Touches(b.lease.First, b.lease.Pages) && (a.lease.Exclusive || b.lease.Exclusive) {
		c.fail("two leases that exclude each other are used: %+v and %+v", a.lease, b.lease)
	}
	for i := range c.holders {
		h := &c.holders[i]
		if !c.usable(h) {
			continue
		}
		stands := false
		for l := range c.table.Overlapping(h.lease.First, h.lease.Pages) {
			stands = stands || l.Node == h.lease.Node && l.Covers(h.lease.First, h.lease.Pages) && (l.Exclusive || !h.lease.Exclusive)
		}
		if !stands {
			c.fail("holder %d uses %+v, and the table has nothing like it", i, h.lease)
		}
	}
}

// key returns a fingerprint of the state. Times are relative to now, and all past deadlines are equal.
func (c *cluster) key() string {
	b := make([]byte, 0, 256)
	num := func(values ...int64) {
		for _, v := range values {
			b = binary.AppendVarint(b, v)
		}
	}
	yes := func(v bool) {
		if v {
			num(1)
		} else {
			num(0)
		}
	}
	lease := func(l Lease) {
		num(int64(l.First), int64(l.Pages), int64(l.Node), int64(l.Token), int64(l.Length))
		yes(l.Exclusive)
	}
	num(int64(c.term), int64(c.table.Last()), int64(c.committed[0]), int64(c.committed[1]), int64(c.writer[0]), int64(c.version),
		int64(c.left.client), int64(c.left.changes), int64(c.left.staleExpiries), int64(c.left.time))
	for l := range c.table.All() {
		lease(l)
	}
	num(-1)
	for i := range c.holders {
		h := &c.holders[i]
		yes(h.asking)
		yes(h.has)
		if h.has {
			lease(h.lease)
			num(max(0, h.until-slowClock(c.now)))
		}
		num(int64(h.floor), int64(h.cached[0]), int64(h.cached[1]), int64(h.writing), int64(h.asks), int64(h.left.reads), int64(h.left.releases), int64(h.left.writes))
		yes(h.reading)
		if h.reading {
			num(int64(h.page), int64(h.value), int64(h.fresh), int64(h.token))
		}
	}
	for _, l := range c.leaders {
		num(int64(l.term))
		for _, token := range slices.Sorted(maps.Keys(l.timers.leases)) {
			x := l.timers.leases[token]
			num(int64(token), max(0, int64((x.since+expiryDelay(x.Length)-c.fastClock())/ms)))
			yes(x.released)
			yes(c.fastClock()-x.revokedAt < RetryInterval)
			yes(c.fastClock()-x.proposedAt < RetryInterval)
		}
		num(-1)
	}
	var lines []string
	head := b
	for _, f := range c.inFlight {
		b = nil
		num(int64(f.kind), int64(f.holder), int64(f.leader), int64(f.value), max(-20_000, f.sent-c.now))
		if f.kind != requested && f.kind != granted {
			b = nil
			num(int64(f.kind), int64(f.holder), int64(f.leader), int64(f.value))
		}
		lease(f.lease)
		lines = append(lines, string(b))
	}
	slices.Sort(lines)
	return string(head) + strings.Join(lines, "|")
}

// explore searches all states reachable from c, and returns the path to the first violation, or nil.
func explore(c *cluster, seen map[string]bool) []string {
	for _, m := range c.moves() {
		d := c.clone()
		m.do(d)
		d.check()
		if d.violation != "" {
			return []string{m.String(), d.violation}
		}
		key := d.key()
		if seen[key] {
			continue
		}
		seen[key] = true
		if path := explore(d, seen); path != nil {
			return append([]string{m.String()}, path...)
		}
	}
	return nil
}
