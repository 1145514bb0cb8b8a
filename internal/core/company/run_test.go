package company

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

func runOf(node message.NodeID, session, size, n uint64) *message.Message {
	return msg(message.RUN, func(m *message.Message) { m.Final, m.Value, m.Size, m.Length = node, session, size, n })
}

func claimOf(node message.NodeID, session, number, n, end uint64) *message.Message {
	return msg(message.CLAIM, func(m *message.Message) {
		m.Final, m.Value, m.Token, m.Size, m.Length, m.Index = node, session, number, n, end, 1
	})
}

// listed returns the addresses that TABLE shows.
func listed(t *testing.T, c *Company) (all []message.Addr) {
	t.Helper()
	var table []message.Allocation
	if err := json.Unmarshal(c.Read(msg(message.TABLE, nil)).Data, &table); err != nil {
		t.Fatal(err)
	}
	for _, a := range table {
		all = append(all, a.Address)
	}
	return all
}

// RUN8: a run leaves space for others, and a node has a bounded number of runs.
func TestRunsAreBounded(t *testing.T) {
	d := &driver{Company: New(Config{ID: 1, Capacity: 64 << 10})}
	if r := d.do(runOf(1, 1, 512, 1024)); r.Code != message.Done || r.Size*512 > 16<<10 || r.Size == 0 {
		t.Fatalf("%+v", r)
	}
	for range message.MaxRuns - 1 {
		if r := d.do(runOf(1, 1, 16, 2)); r.Code != message.Done {
			t.Fatalf("%+v", r)
		}
	}
	if r := d.do(runOf(1, 1, 16, 2)); r.Code != message.Busy {
		t.Fatalf("%+v", r)
	}
	if r := d.do(runOf(2, 1, 16, 2)); r.Code != message.Done {
		t.Fatalf("%+v", r)
	}
	for d.do(malloc(512)).Code == message.Done {
	}
	if r := d.do(runOf(2, 1, 512, 64)); r.Code != message.OutOfMemory {
		t.Fatalf("%+v", r)
	}
	if err := d.Verify(); err != nil {
		t.Fatal(err)
	}
}

// A run fills the holes that frees have left, and reports their addresses.
func TestRunFillsHoles(t *testing.T) {
	d := &driver{Company: newTest(1)}
	var all []message.Addr
	for range 20 {
		all = append(all, d.do(malloc(100)).Address)
	}
	for i := 0; i < 20; i += 2 {
		d.do(free(all[i]))
	}
	r := d.do(runOf(1, 1, 100, 12))
	if r.Code != message.Done || r.Size != 12 || r.Length != 12 || r.Address != all[0] || len(r.Blocks) != 11 {
		t.Fatalf("%+v", r)
	}
	for i, b := range r.Blocks[:10] {
		if b.Address != all[2*i] || b.Size != 112 {
			t.Fatalf("block %d is %+v", i, b)
		}
	}
	if last := r.Blocks[10]; last.Size != 224 {
		t.Fatalf("%+v", last)
	}
}

// RUN7 in a transaction. The node's report may also arrive between the two phases.
func TestTransactionFreesOpenBlock(t *testing.T) {
	for _, claimed := range []uint64{0, 1} {
		d := &driver{Company: newTest(1)}
		expect := func(want message.Code, m *message.Message) {
			t.Helper()
			if r := d.doIn(message.LatestFormat, m); r.Code != want || d.Verify() != nil {
				t.Fatalf("%s: %+v, %v", m.Op, r, d.Verify())
			}
		}
		x := d.do(runOf(1, 1, 48, 4))
		number, item := d.Runs()[0].Number, message.Item{Kind: message.FreeBlock, Address: x.Address, Size: 48}
		if r := d.doIn(7, changeOf(item)); r.Code != message.Unsupported {
			t.Fatalf("format 7: %+v", r)
		}
		expect(message.Busy, changeOf(item))
		for range runSilenceTimeout + 1 {
			d.apply(1)
		}
		prepare := txnOp(message.PREPARE, message.Txn{Client: message.ClientID{5}, Seq: 1})
		prepare.Value, prepare.Data = 2, items(item)
		expect(message.Done, prepare)
		expect(message.Retry, claimOf(1, 1, number, 0, 0))
		expect(message.Done, claimOf(1, 1, number, claimed, 4))
		expect(message.Done, txnOp(message.COMMITPREPARED, prepare.Txn))
		expect(message.NotAllocated, changeOf(item))
	}
}

// The next tests model two nodes, each with a run of three blocks. Users allocate, write and free, at the node and elsewhere, while
// the nodes' messages are delayed and the nodes crash and restart. The tests explore the orders of these events.

const runBlocks = 3

// runNode is a node with a run. Its file survives a crash.
type runNode struct {
	id      message.NodeID
	alive   bool
	session uint64
	number  uint64 // its run, or 0
	blocks  []message.Addr
	n, end  int // blocks[:n] are handed out, and blocks[n:end] are open
	file    struct {
		number uint64
		n      int
	}
	inFlight *message.Message // a CLAIM that has not arrived yet
	runs     int
	deaths   int
	claims   uint64
}

// claim sends a CLAIM.
func (s *runNode) claim(end int) {
	s.claims++
	s.inFlight = claimOf(s.id, s.session, s.number, uint64(s.n), uint64(end))
	s.inFlight.Index = s.claims
}

type runWorld struct {
	d      *driver
	nodes  [2]*runNode
	owned  map[message.Addr]message.NodeID // handed out by a node, and not freed
	kept   map[message.Addr]bool           // may stay allocated without an owner
	frees  int
	wrote  bool
	broken string
}

func newRunWorld() *runWorld {
	w := &runWorld{d: &driver{Company: newTest(1)}, owned: map[message.Addr]message.NodeID{}, kept: map[message.Addr]bool{}}
	for i := range w.nodes {
		w.nodes[i] = &runNode{id: message.NodeID(i + 1), alive: true, session: 1}
	}
	return w
}

func (w *runWorld) fail(format string, args ...any) {
	if w.broken == "" {
		w.broken = fmt.Sprintf(format, args...)
	}
}

// runEvents are the actions of a node and its users. Each reports whether it was possible.
var runEvents = []func(w *runWorld, s *runNode) bool{
	func(w *runWorld, s *runNode) bool { // the node requests a run
		if !s.alive || s.number != 0 || s.runs > 0 {
			return false
		}
		r := w.d.do(runOf(s.id, s.session, 16, runBlocks))
		s.runs++
		s.number, s.n, s.end, s.blocks = r.Token, 0, int(r.Length), nil
		for _, b := range r.Blocks {
			for a := b.Address; a < b.Address+message.Addr(b.Size); a += 16 {
				s.blocks = append(s.blocks, a)
			}
		}
		if r.Code != message.Done || len(s.blocks) != runBlocks {
			w.fail("RUN: %+v", r)
		}
		return true
	},
	func(w *runWorld, s *runNode) bool { // it requests a run, and dies before the reply
		if !s.alive || s.number != 0 || s.runs > 0 {
			return false
		}
		w.d.do(runOf(s.id, s.session, 16, runBlocks))
		s.runs, s.alive = 1, false
		return true
	},
	func(w *runWorld, s *runNode) bool { // it hands out a block
		if !s.alive || s.number == 0 || s.n >= s.end {
			return false
		}
		a := s.blocks[s.n]
		s.n++
		s.file.number, s.file.n = s.number, s.n
		if w.owned[a] != 0 {
			w.fail("%s was handed out twice", a)
		}
		w.owned[a] = s.id
		if got := w.d.Read(read(a, 16)); got.Status != message.Done || slices.ContainsFunc(got.Data, func(b byte) bool { return b != 0 }) {
			w.fail("%s was handed out and reads %s %x", a, got.Status, got.Data)
		}
		return true
	},
	func(w *runWorld, s *runNode) bool { // it claims, and opens one more
		if !s.alive || s.number == 0 || s.inFlight != nil || s.n == runBlocks && s.end == s.n {
			return false
		}
		s.claim(max(s.end, min(s.n+1, runBlocks)))
		return true
	},
	func(w *runWorld, s *runNode) bool { // it claims and closes
		if !s.alive || s.number == 0 || s.inFlight != nil || s.end == s.n {
			return false
		}
		s.end = s.n
		s.claim(s.n)
		return true
	},
	func(w *runWorld, s *runNode) bool { // the CLAIM arrives, perhaps after its node has died
		if s.inFlight == nil {
			return false
		}
		q := s.inFlight
		s.inFlight = nil
		r := w.d.do(q)
		if s.alive && q.Value == s.session && r.Code == message.Done {
			if s.end = int(r.Length); r.Value == runBlocks {
				s.number = 0
			}
		} else if s.alive && q.Value == s.session && !(r.Code == message.Fenced && s.n == runBlocks) {
			w.fail("CLAIM of a live node: %+v", r)
		}
		return true
	},
	func(w *runWorld, s *runNode) bool { // it is killed
		if !s.alive || s.deaths > 0 {
			return false
		}
		s.alive, s.deaths = false, 1
		return true
	},
	func(w *runWorld, s *runNode) bool { // it restarts with its file
		if s.alive {
			return false
		}
		w.restart(s, true)
		return true
	},
	func(w *runWorld, s *runNode) bool { // it restarts without its file
		if s.alive {
			return false
		}
		w.restart(s, false)
		return true
	},
	func(w *runWorld, s *runNode) bool { // a user frees the node's latest block at that node
		if !s.alive || s.number == 0 || s.n == 0 || w.owned[s.blocks[s.n-1]] != s.id || w.frees > 1 {
			return false
		}
		a := s.blocks[s.n-1]
		q := free(a)
		q.Final, q.Value, q.Length, q.Size = s.id, s.session, s.number, uint64(s.n)
		w.freed(a, w.d.do(q))
		return true
	},
	func(w *runWorld, s *runNode) bool { // a user frees the first block elsewhere, after the node's timeout if necessary
		if s.n == 0 || len(s.blocks) == 0 || w.owned[s.blocks[0]] != s.id || w.frees > 1 {
			return false
		}
		a := s.blocks[0]
		r := w.d.do(free(a))
		if r.Code == message.Busy {
			r = w.d.apply(runSilenceTimeout+1, free(a)).Results[0]
		}
		w.freed(a, r)
		return true
	},
	func(w *runWorld, s *runNode) bool { // a user writes to the latest block
		if s.n == 0 || w.owned[s.blocks[s.n-1]] != s.id || w.wrote {
			return false
		}
		w.wrote = true
		if r := w.d.do(write(s.blocks[s.n-1], []byte("mine"))); r.Code != message.Done {
			w.fail("WRITE to a block that was handed out: %+v", r)
		}
		return true
	},
}

func (w *runWorld) freed(a message.Addr, r Result) {
	if r.Code != message.Done {
		w.fail("FREE of %s: %+v", a, r)
	}
	delete(w.owned, a)
	w.frees++
	if again := w.d.do(free(a)); again.Code != message.AlreadyFree {
		w.fail("the second FREE of %s: %+v", a, again)
	}
}

// restart settles the runs of the previous process. If the file is lost, the open blocks stay allocated.
func (w *runWorld) restart(s *runNode, file bool) {
	q := msg(message.SETTLE, func(m *message.Message) { m.Final, m.Value = s.id, s.session })
	if file {
		q.Length = 1
		q.Blocks = []message.Block{{Address: message.Addr(s.file.number), Size: uint64(s.file.n)}}
		if s.file.number == 0 {
			q.Blocks = nil
		}
	} else {
		for _, x := range w.d.runsOf(s.id) {
			for _, at := range x.blocks[x.next:x.end] {
				if r, _ := w.d.recordAt(at); r.mark == open {
					w.kept[w.d.addr(at)] = true
				}
			}
		}
	}
	if r := w.d.do(q); r.Code != message.Done {
		w.fail("SETTLE: %+v", r)
	}
	s.file.number, s.file.n = 0, 0
	s.alive, s.session, s.number, s.blocks, s.n, s.end, s.runs = true, s.session+1, 0, nil, 0, 0, 1
	if r := w.d.do(runOf(s.id, s.session-1, 16, 1)); r.Code != message.Fenced {
		w.fail("RUN of a settled session: %+v", r)
	}
}

func (w *runWorld) check(t *testing.T, path []int) {
	t.Helper()
	if err := w.d.Verify(); err != nil {
		t.Fatalf("%v: %v\n%s", path, err, w.d)
	}
	all := listed(t, w.d.Company)
	for a := range w.owned {
		if !slices.Contains(all, a) {
			w.fail("%s was handed out and is not listed", a)
		}
	}
	if s := w.d.Status(); s.Count != uint64(len(all)) {
		w.fail("%d allocations are counted, %d listed", s.Count, len(all))
	}
	if w.broken != "" {
		t.Fatalf("%v: %s\n%s", path, w.broken, w.d)
	}
}

// finish settles both nodes, and checks that only the blocks that were or may have been handed out remain.
func (w *runWorld) finish(t *testing.T, path []int) {
	for _, s := range w.nodes {
		w.restart(s, true)
	}
	w.check(t, path)
	for _, x := range w.d.Extents(0, 99) {
		if w.owned[x.Address] == 0 && !w.kept[x.Address] {
			t.Fatalf("%v: %s is %s but has no owner\n%s", path, x.Address, x.State, w.d)
		}
	}
}

func (w *runWorld) key() string {
	s := fmt.Sprint(w.owned, w.kept, w.frees, w.wrote, w.d.Extents(0, 99))
	for _, n := range w.nodes {
		flying := ""
		if n.inFlight != nil {
			flying = n.inFlight.String() + fmt.Sprint(n.inFlight.Value, n.inFlight.Length)
		}
		s += fmt.Sprint(";", n.alive, n.session, n.number != 0, n.n, n.end, n.runs, n.deaths, flying)
		for _, x := range w.d.runsOf(n.id) {
			s += fmt.Sprint(" ", x.next, x.end, x.session)
		}
	}
	return s
}

func (w *runWorld) act(n int) bool {
	return runEvents[n%len(runEvents)](w, w.nodes[n/len(runEvents)])
}

func TestLongInterleavingsOfRuns(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		w := newRunWorld()
		var path []int
		for range rapid.IntRange(1, 60).Draw(r, "events") {
			n := rapid.IntRange(0, 2*len(runEvents)-1).Draw(r, "event")
			if w.act(n) {
				path = append(path, n)
				w.check(t, path)
			}
			for _, s := range w.nodes {
				s.runs = 0 // allow another run
			}
		}
		w.finish(t, path)
	})
}

// drawRun draws a request, usually for an existing run or extent.
func drawRun(t *rapid.T, c *Company) *message.Message {
	m := message.New(rapid.SampledFrom([]message.Op{message.RUN, message.RUN, message.CLAIM, message.CLAIM, message.CLAIM, message.SETTLE, message.FREE, message.FREE,
		message.MALLOC, message.WRITE, message.LEASE, message.RELEASE, message.CAPACITY}).Draw(t, "op"))
	m.Size = rapid.SampledFrom([]uint64{1, 16, 100, 512}).Draw(t, "size")
	if x := c.Extents(0, 1<<20); len(x) > 0 {
		m.Address = x[rapid.IntRange(0, len(x)-1).Draw(t, "which")].Address
	}
	m.Final, m.Value = message.NodeID(rapid.IntRange(0, 2).Draw(t, "node")), uint64(rapid.IntRange(1, 3).Draw(t, "session"))
	number := uint64(0)
	if all := c.Runs(); len(all) > 0 {
		x := rapid.SampledFrom(all).Draw(t, "run")
		m.Final, m.Value, number = x.Node, x.Session, x.Number
	}
	n := uint64(rapid.IntRange(0, 50).Draw(t, "handed out"))
	switch m.Op {
	case message.RUN:
		m.Length = uint64(rapid.IntRange(1, 100).Draw(t, "blocks"))
	case message.CLAIM:
		m.Token, m.Size, m.Length, m.Index = number, n, n+uint64(rapid.IntRange(0, 40).Draw(t, "open")), uint64(rapid.IntRange(0, 9).Draw(t, "order"))
	case message.SETTLE:
		m.Size = n
		if rapid.Bool().Draw(t, "one run") {
			m.Token = number
		}
		m.Length = uint64(rapid.IntRange(0, 1).Draw(t, "exact"))
		m.Blocks = []message.Block{{Address: message.Addr(number), Size: n}}
	case message.FREE:
		if rapid.Bool().Draw(t, "says") {
			m.Length, m.Size = number, n
		} else {
			m.Value = 0
		}
	case message.WRITE:
		m.Data, m.Size = []byte("x"), 1
	case message.LEASE:
		m.Size, m.Flags = 0, message.Exclusive
	case message.RELEASE:
		m.Value = 9
	case message.CAPACITY:
		m.Value = uint64(rapid.IntRange(0, 1<<18).Draw(t, "capacity"))
	}
	return m
}

// For any requests, the invariants hold, and a company loaded from a snapshot behaves like the original.
func TestRunsInSnapshots(t *testing.T) {
	slow.Skip(t)
	cfg := Config{ID: 1, Capacity: 64 << 10}
	rapid.Check(t, func(t *rapid.T) {
		d := &driver{Company: New(cfg)}
		var twin *driver
		for range rapid.IntRange(1, 40).Draw(t, "requests") {
			m, elapsed := drawRun(t, d.Company), rapid.SampledFrom([]uint64{0, 1, runSilenceTimeout + 1}).Draw(t, "elapsed")
			a := d.apply(elapsed, m)
			if err := d.Verify(); err != nil {
				t.Fatalf("%s: %v", m, err)
			}
			if twin != nil {
				b := twin.apply(elapsed, m)
				if string(message.JSON(a)) != string(message.JSON(b)) || twin.String() != d.String() {
					t.Fatalf("%s: after loading\n%s\nwithout\n%s", m, twin, d)
				}
			}
			if rapid.IntRange(0, 4).Draw(t, "load") == 0 {
				bytes1 := saved(t, d.Snapshot())
				c, err := Load(bytes.NewReader(bytes1), cfg)
				if err != nil {
					t.Fatal(err)
				}
				if !bytes.Equal(saved(t, c.Snapshot()), bytes1) {
					t.Fatal("the loaded company writes a different snapshot")
				}
				twin = &driver{c, d.next}
			}
		}
	})
}
