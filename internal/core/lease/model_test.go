package lease

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/slow"
)

// A small cluster: two holders, two pages, a client without a lease, one leader and the next. What they send is
// brought late and in any order, holders stop between any two steps, and clocks go wrong by as much as they may:
// those of holders are slow, those of leaders fast. Every order of events within the budgets is tried.

// flaw is something that is built wrong on purpose, to show that the model finds it.
type bug int

const (
	none               bug = iota
	fenceSkipped           // LEASE2, LEASE3: a write is done whatever lease there is
	olderToken             // LEASE2: a write under any token that was ever given is done
	deposedExpires         // LEASE4: what an older leader decided is done
	countsFromReply        // LEASE11: the holder counts from when the answer came
	noClockRecheck         // LEASE12: the holder does not look again before it answers
	newLeaderSkipsWait     // LEASE13: a new leader does not wait for what it found
	noDriftMargin          // LEASE13: the leader trusts its clock
	forgetsRevoke          // LEASE15: the holder takes a lease that it was asked for before the answer came
	readsDuringWrite       // LEASE16: the holder reads a page under its own write
	shortened              // LEASE1: a shorter lease takes the place of a longer one as it is
	weakened               // LEASE1: a shared lease takes the place of an exclusive one
)

const (
	holders = 2
	pages   = 2
	long    = 10_000
	short   = 5_000
)

// scene is what there is to try: the leases that each holder asks for, one after the other, and how often each
// other thing may happen.
type scenario struct {
	name     string
	requests [holders][]Lease
	budget
}

// budget is how often each thing may happen: reads, leases given back and writes of each holder, writes of the client,
// changes of the leader, what the leader of before then does wrongly, and steps of time.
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
	requested kind = iota // LEASE on its way to a leader
	granted               // its answer
	revoke                // REVOKE
	released              // RELEASE
	expired               // EXPIRE
	put                   // WRITE on its way through the log
	wrote                 // its answer
)

// flight is a message under way.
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
	until   int64 // of its clock
	floor   uint64
	cached  [pages]int8 // -1: nothing
	reading bool
	page    uint64
	value   int8
	fresh   int8 // what was the newest when it was copied
	token   uint64
	writing int8 // page, -1: none
	asks    int  // how many of its wishes it has said
	left    budget
}

type leader struct {
	term  uint64
	watch *Watch
}

type cluster struct {
	bug       bug
	now       int64 // real time
	term      uint64
	table     *Table
	committed [pages]int8
	writer    [pages]int8 // who wrote that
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
	c := &cluster{bug: f, term: 1, table: New(), scenario: s, left: s.budget, leaders: []leader{{1, NewWatch()}}}
	c.leaders[0].watch.Led(nil, 0)
	for i := range c.holders {
		c.holders[i] = holder{cached: [pages]int8{-1, -1}, writing: -1, left: s.budget}
	}
	return c
}

func (c *cluster) clone() *cluster {
	d := *c
	d.table, d.leaders, d.inFlight = c.table.Clone(), slices.Clone(c.leaders), slices.Clone(c.inFlight)
	for i := range d.leaders {
		d.leaders[i].watch = cloneWatch(d.leaders[i].watch)
	}
	return &d
}

func cloneWatch(w *Watch) *Watch {
	d := &Watch{leads: w.leads, leases: maps.Clone(w.leases)}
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

// usable is what a holder believes at its next look at the clock: LEASE11.
func (c *cluster) usable(h *holder) bool { return h.has && slowClock(c.now) < h.until }

// check is what must hold at any moment, whatever anybody does next.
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
		for l := range c.table.Over(h.lease.First, h.lease.Pages) {
			stands = stands || l.Node == h.lease.Node && l.Covers(h.lease.First, h.lease.Pages) && (l.Exclusive || !h.lease.Exclusive)
		}
		if !stands {
			c.fail("holder %d uses %+v, and the table has nothing like it", i, h.lease)
		}
	}
}

// key tells states apart. Moments count from now; those that are over are alike.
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
		for _, token := range slices.Sorted(maps.Keys(l.watch.leases)) {
			x := l.watch.leases[token]
			num(int64(token), max(0, int64((x.since+expiryDelay(x.Length)-c.fastClock())/ms)))
			yes(x.released)
			yes(c.fastClock()-x.revokedAt < Again)
			yes(c.fastClock()-x.proposedAt < Again)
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

// explore tries everything that can follow, and returns the way to the first thing that is wrong.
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

// Each thing that is built wrong breaks a promise in some order of events.
func TestModelFindsPlantedBugs(t *testing.T) {
	slow.Long(t)
	for _, x := range []struct {
		name  string
		flaw  bug
		scene string
	}{
		{"the fence is skipped", fenceSkipped, "a reader and a client"},
		{"an older token is accepted", olderToken, "a writer and the next leader"},
		{"a deposed leader expires", deposedExpires, "a reader and a client"},
		{"a lease outlives the clock of its holder", countsFromReply, "a reader and a client"},
		{"no second look at the clock", noClockRecheck, "a reader and a client"},
		{"a new leader does not wait", newLeaderSkipsWait, "a reader and a client"},
		{"a leader trusts its clock", noDriftMargin, "an upgrade that is shorter"},
		{"a holder forgets a REVOKE", forgetsRevoke, "two upgrades"},
		{"a page is read during a write", readsDuringWrite, "a writer and the next leader"},
		{"a lease is made shorter", shortened, "an upgrade that is shorter"},
		{"a lease is made weaker", weakened, "a downgrade"},
	} {
		t.Run(x.name, func(t *testing.T) {
			i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == x.scene })
			seen := map[string]bool{}
			path := explore(newCluster(x.flaw, &scenarios[i]), seen)
			if path == nil {
				t.Fatalf("not found in %d states", len(seen))
			}
			t.Logf("after %d states and %d steps: %s", len(seen), len(path)-1, path[len(path)-1])
		})
	}
}
