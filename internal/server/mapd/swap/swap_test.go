//go:build linux

package swap

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/mapd/stash"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// cluster is node 0's view of three nodes, whose servers run in this process.
type cluster struct {
	t       *testing.T
	mu      sync.Mutex
	cut     map[message.NodeID]bool
	servers map[message.NodeID]*stash.Server
}

func (c *cluster) Cut(n message.NodeID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cut[n]
}

func (*cluster) Lag(message.NodeID) time.Duration                       { return 0 }
func (*cluster) Locate(context.Context, message.NodeID) (string, error) { return "pipe", nil }
func (*cluster) KeepSwap(Kind, uint64, any, ...int)                     {}
func (*cluster) KeepStash(message.NodeID, uint64, memfile.File)         {}
func (*cluster) Leaving() bool                                          { return false }
func (*cluster) Expect() bool                                           { return false }
func (*cluster) Full() bool                                             { return false }
func (*cluster) ServeSocket(int)                                        {}

func (*cluster) Others(context.Context, bool) (far, near []message.NodeID) {
	return []message.NodeID{1, 2}, nil
}

func (c *cluster) DialStash(n message.NodeID, _ string) (net.Conn, uint64, error) {
	ours, theirs := net.Pipe()
	c.t.Cleanup(func() { _ = ours.Close() })
	go c.servers[n].Serve(theirs, 0, 1)
	return ours, 1, nil
}

// program plays the C library's part.
type program struct {
	*heap
	file memfile.File
}

func newCluster(t *testing.T) (*cluster, *Heaps) {
	c := &cluster{t: t, cut: map[message.NodeID]bool{}}
	c.servers = map[message.NodeID]*stash.Server{1: stash.NewServer(c), 2: stash.NewServer(c)}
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
	if got := c.servers[1].Bytes() + c.servers[2].Bytes(); got != copies*pageSize || !parent.loads(2) {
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
