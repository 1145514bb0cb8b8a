//go:build linux

package swap

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/stash"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// cluster is node 0's view of its nodes, whose servers run in this process.
type cluster struct {
	t        *testing.T
	mu       sync.Mutex
	cut      map[message.NodeID]bool
	others   []message.NodeID
	machines map[message.NodeID]*machine
}

// machine is the stash of one node.
type machine struct {
	*stash.Server
	session       uint64
	full, leaving atomic.Bool
	conns         []net.Conn
}

func (*machine) Cut(message.NodeID) bool                        { return false }
func (m *machine) Full() bool                                   { return m.full.Load() }
func (m *machine) HandingOver(message.NodeID) bool              { return m.leaving.Load() }
func (*machine) KeepStash(message.NodeID, uint64, memfile.File) {}

// restart replaces a node's stash with an empty one.
func (c *cluster) restart(n message.NodeID) {
	m := &machine{session: 1}
	if old := c.machines[n]; old != nil {
		m.session += old.session
		for _, conn := range old.conns {
			_ = conn.Close()
		}
	}
	m.Server, c.machines[n] = stash.NewServer(m), m
}

func (c *cluster) Cut(n message.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cut[n]
}

func (*cluster) Lag(message.NodeID) time.Duration                       { return 0 }
func (*cluster) Locate(context.Context, message.NodeID) (string, error) { return "pipe", nil }
func (*cluster) KeepSwap(Kind, uint64, any, ...int)                     {}
func (*cluster) Leaving() bool                                          { return false }
func (*cluster) Expect() bool                                           { return false }
func (*cluster) Waiting(*ctlsock.Message)                               {}
func (*cluster) ServeSocket(int)                                        {}

func (c *cluster) Others(context.Context, bool) (far, near []message.Node) {
	for _, id := range c.others {
		far = append(far, message.Node{ID: id})
	}
	return far, nil
}

func (c *cluster) DialStash(n message.NodeID, _ string) (net.Conn, uint64, error) {
	ours, theirs := net.Pipe()
	c.t.Cleanup(func() { _ = ours.Close() })
	c.mu.Lock()
	defer c.mu.Unlock()
	m := c.machines[n]
	m.conns = append(m.conns, theirs)
	go m.Serve(theirs, 0, 1)
	return ours, m.session, nil
}

// program plays the C library's part.
type program struct {
	*heap
	file memfile.File
}

func newCluster(t *testing.T) (*cluster, *Heaps) {
	c := &cluster{t: t, cut: map[message.NodeID]bool{}, others: []message.NodeID{1, 2}, machines: map[message.NodeID]*machine{}}
	for n := range message.NodeID(4) {
		c.restart(n)
	}
	return c, New(c, message.Mapper{})
}

// start announces a table, which is a copy of the parent's if there is one.
func start(t *testing.T, s *Heaps, parent *program) *program {
	f, err := memfile.New("table", int(tableSize))
	if err == nil {
		_, err = unix.FcntlInt(uintptr(f), unix.F_ADD_SEALS, unix.F_SEAL_SHRINK)
	}
	if err == nil {
		err = ctlsock.Lock(int(f), 0, unix.F_WRLCK)
	}
	if err != nil {
		t.Fatal(err)
	}
	q := ctlsock.Message{Op: ctlsock.Announce, FDs: []int{int(f)}}
	if parent != nil {
		q.Op, q.Args[0] = ctlsock.Inherit, parent.id
	}
	s.handle(&q)
	s.handle(&q) // as after a lost answer
	p := &program{s.heaps[f.Stat().Ino], f}
	p.cancel() // the test empties the outbox itself
	p.users.Wait()
	p.ring.Store(32)
	p.top.Store(groupSize)
	return p
}

// evict stores a page that is filled with its number.
func (p *program) evict(t *testing.T, page int) {
	position := p.queued.Load()
	copy(p.buffer(position), bytes.Repeat([]byte{byte(page)}, pageSize))
	p.outboxPages[position%p.ringSize()] = uint32(page)
	p.groups[0].Store(occupied)
	p.entries[page].Store(uint64(queued) | position)
	if p.queued.Add(1); !p.storeBatch() || !p.entry(page).remote() {
		t.Fatalf("page %d was not stored", page)
	}
}

func (p *program) loads(page int) bool {
	i, got := p.entry(page).slot(), make([]byte, pageSize)
	ok, _ := p.s.load([]uint32{i}, []slot{p.s.slot(i)}, got)
	return ok && bytes.Count(got, []byte{byte(page)}) == pageSize
}

// SWAP4
func TestChildKeepsSlotsThatItsParentDrops(t *testing.T) {
	c, s := newCluster(t)
	parent := start(t, s, nil)
	parent.evict(t, 1)
	child := start(t, s, parent)
	parent.entries[1].Store(0)
	s.sweep()
	parent.evict(t, 2)
	if !child.loads(1) || !parent.loads(2) {
		t.Fatal("a slot was reused while the child needed it")
	}
	child.file.Close()
	s.sweep()
	if got := c.machines[1].Bytes() + c.machines[2].Bytes(); got != copies*pageSize || !parent.loads(2) {
		t.Fatalf("after the child's exit, %d bytes are stored", got)
	}
}

// SWAP5: a checksum that does not match is a loss, unless the other copy is intact.
func TestDamagedCopies(t *testing.T) {
	_, s := newCluster(t)
	p := start(t, s, nil)
	p.evict(t, 1)
	for i, n := range s.slot(p.entry(1).slot()).nodes().list() {
		if err := s.peer(n).Put([]uint32{p.entry(1).slot()}, make([]byte, pageSize)); err != nil || p.loads(1) != (i == 0) {
			t.Fatalf("with %d damaged copies: %v", i+1, err)
		}
	}
}

// The evictor drops an unchanged page if its entry has a slot, which must therefore be readable.
func TestResidentPageLosesAnUnreachableSlot(t *testing.T) {
	c, s := newCluster(t)
	p := start(t, s, nil)
	p.evict(t, 1)
	p.evict(t, 2)
	p.entries[1].Or(uint64(here))
	for n := range message.NodeID(3) {
		c.mu.Lock()
		c.cut[n] = n > 0
		c.mu.Unlock()
		p.loads(2)
		s.needsSweep = true
		if s.sweep(); (p.entry(1).slot() == 0) != (n == 2) || !p.entry(2).remote() {
			t.Fatalf("with %d unreachable nodes, the entries are %x and %x", n, p.entry(1), p.entry(2))
		}
	}
}

// SWAP7
func TestHandover(t *testing.T) {
	c, s := newCluster(t)
	p := start(t, s, nil)
	p.evict(t, 1)
	check := func() {
		for _, n := range c.others {
			s.check(s.peer(n))
		}
	}
	// stops reports whether a node is released, after mapd has done what it can.
	stops := func(n message.NodeID) bool {
		c.machines[n].leaving.Store(true)
		check()
		s.repair()
		check()
		return c.machines[n].Released()
	}
	has := func(when string, copies int, local uint64) {
		t.Helper()
		if got := s.Copies(); got[copies] != pageSize || c.machines[0].Bytes() != local || !p.loads(1) {
			t.Fatalf("%s: the sizes by copies are %v, and %d bytes are stored here", when, got, c.machines[0].Bytes())
		}
	}

	if !stops(1) {
		t.Fatal("node 1 must wait, although node 2 has a copy")
	}
	has("after one stop", 1, 0)
	c.machines[0].full.Store(true)
	if stops(2) {
		t.Fatal("the last copy was released, although no node has room for it")
	}
	if c.machines[0].full.Store(false); !stops(2) {
		t.Fatal("the last copy was not released, although this node has room for it")
	}
	c.restart(1)
	c.restart(2)
	has("after both stops", 0, pageSize)
	check()
	s.repair()
	has("after both restarts", 2, 0)

	c.others = append(c.others, 3)
	c.machines[1].leaving.Store(true)
	if check(); c.machines[1].Released() {
		t.Fatal("node 1 was released before its copy had moved to node 3")
	}
	if !stops(1) {
		t.Fatal("node 1 was not released")
	}
	has("with a spare node", 2, 0)
}

func TestHeapThatDoesNotFitIsNotRecalled(t *testing.T) {
	_, s := newCluster(t)
	p := start(t, s, nil)
	p.evict(t, 1)
	p.evict(t, 2)
	for _, spare := range []int64{pageSize, 2 * pageSize} {
		_, stays := s.RecallFitting(func(uint64) int64 { return spare })
		if stays != (spare < 2*pageSize) || stays != (p.recall.Load() == 0) {
			t.Errorf("with %d spare bytes: stays is %v, and recall is %d", spare, stays, p.recall.Load())
		}
	}
}

func TestSpare(t *testing.T) {
	root := fstest.MapFS{}
	for _, step := range []struct {
		file, text string
		spare      int64
	}{
		{"proc/meminfo", "MemTotal:    1000 kB\nMemFree: 1 kB\nMemAvailable:   500 kB\n", 250 << 10},
		{"proc/7/cgroup", "4:cpu,memory:/old\n3:pids:/other\n0::/a/b\n", 250 << 10},
		{"sys/fs/cgroup/other/memory.max", "1\n", 250 << 10},
		{"sys/fs/cgroup/a/b/memory.max", "max\n", 250 << 10},
		{"sys/fs/cgroup/a/memory.current", "80\n", 250 << 10},
		{"sys/fs/cgroup/a/memory.max", "100\n", -5},
		{"sys/fs/cgroup/a/memory.stat", "anon 60\ninactive_file 14\nactive_file 6\n", 15},
		{"sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n", 15},
		{"sys/fs/cgroup/memory/old/memory.limit_in_bytes", "16\n", 12},
		{"sys/fs/cgroup/memory/old/memory.usage_in_bytes", "10\n", 2},
		{"sys/fs/cgroup/memory/old/memory.stat", "active_file 1\ntotal_active_file 3\n", 5},
	} {
		root[step.file] = &fstest.MapFile{Data: []byte(step.text)}
		if got := Spare(root, 7, 0.25); got != step.spare {
			t.Errorf("with %s: %d bytes are spare, want %d", step.file, got, step.spare)
		}
	}
}

func TestBudgetLeavesMemoryForOthers(t *testing.T) {
	for _, c := range []struct {
		resident uint64
		spare    int64
		want     uint64
	}{{32000, 1000, 33000}, {32000, -1000, 31000}, {32000, -9000, 30000}, {100, -50, minPagedSize}} {
		if got := budgetFor(c.resident, c.spare*pageSize); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
