//go:build linux

package mapd

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/grant"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

const pageSize = message.PageSize

type memoryNote struct {
	Address     message.Addr
	Size, Token uint64
	Name        string
}

func (n memoryNote) count() int { return int((n.Size + pageSize - 1) / pageSize) }

// standing is what outlives a worker of its membership.
type standing struct {
	until time.Duration // programs may use the pages until then; 0: the memory is frozen
	since uint64        // the epoch in which the log got to know this node
}

// memory is a shared memory on this node. All that happens to it happens in do.
type memory struct {
	memoryNote
	w      *worker
	pages  memfile.File // programs map it
	spares memfile.File // the spares, then a page with standing, then the table
	mapped []byte
	ctx    context.Context // ends with the memory
	end    context.CancelFunc

	mu sync.Mutex // guards what follows
	*standing
	membership
	table   []grant.Entry
	holder  *grant.Holder
	own     []grant.Message // to this node
	unsent  []*link
	buffer  []byte
	claims  map[uint64]*claim
	used    time.Time // when it last had a program
	shedAt  time.Time
	waiters []*waiter
	holds   []*hold
	held    []grant.Message // that wait for holds to end
	lost    map[int]bool    // in this epoch
	flushes map[uint64]*flush
	serial  uint64
	sleeps  []*sleep
	uses    map[int]*use
}

// makeMemory makes the files of a mapping that this node has just joined.
func makeMemory(w *worker, note memoryNote) (*memory, error) {
	pages, err := memfile.New(fmt.Sprintf("dmalloc-shared-%x-%x", uint64(note.Address), note.Token), int(note.Size)) // the C library reads the name
	if err != nil {
		return nil, err
	}
	spares, err := memfile.New("dmalloc-spares", (note.count()+1)*pageSize+8*note.count())
	if err != nil {
		pages.Close()
		return nil, err
	}
	m, err := newMemory(w, note, pages, spares)
	if err != nil {
		pages.Close()
		spares.Close()
		return nil, err
	}
	w.keep(keptSpares, uint64(note.Address), true, int(spares))
	w.keep(keptMemory, uint64(note.Address), note, int(pages))
	return m, nil
}

func newMemory(w *worker, note memoryNote, pages, spares memfile.File) (m *memory, err error) {
	m = &memory{memoryNote: note, w: w, pages: pages, spares: spares, used: time.Now(),
		claims: map[uint64]*claim{}, lost: map[int]bool{}, flushes: map[uint64]*flush{}, uses: map[int]*use{}}
	if m.mapped, err = spares.Mapped(); err != nil {
		return nil, err
	}
	rest := m.mapped[m.count()*pageSize:]
	m.standing, m.table = &memfile.As[standing](rest)[0], memfile.As[grant.Entry](rest[pageSize:])
	m.holder = grant.NewHolder(w.self.Node, m.table, m, m)
	m.ctx, m.end = context.WithCancel(context.Background())
	return m, nil
}

// do runs f and all that follows from it on this node. False means that the memory has ended.
func (m *memory) do(f func()) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holder == nil {
		return false
	}
	f()
	for i := 0; i < len(m.own) && m.holder != nil; i++ {
		m.hear(m.w.self.Node, m.own[i])
	}
	clear(m.own)
	for _, l := range m.unsent {
		l.flush()
	}
	m.own, m.unsent = m.own[:0], m.unsent[:0]
	return true
}

// Send is for grant.Sender.
func (m *memory) Send(to message.NodeID, x grant.Message) {
	if to == m.w.self.Node {
		x.Data = slices.Clone(x.Data)
		m.own = append(m.own, x)
	} else if l := m.links[to]; l != nil {
		l.put(m.Address, m.Token, &x)
		m.unsent = append(m.unsent, l)
	}
}

// hear takes a message.
func (m *memory) hear(from message.NodeID, x grant.Message) {
	switch {
	case x.Kind == grant.Wake:
		m.wake(x.Stamp, x.Pages)
	case x.Epoch != m.epoch || m.epoch == 0:
	case x.Kind.ForHome():
		if m.home != nil {
			m.home.Handle(from, x)
		}
	case x.Kind.Takes() && m.keeps(x):
		x.Data = nil
		m.held = append(m.held, x)
	case m.holder.Handle(x):
		m.handled(x)
	}
}

// handled does what programs need after the holder has done a message.
func (m *memory) handled(x grant.Message) {
	switch x.Kind {
	case grant.Give, grant.Drop, grant.Show:
		m.taken(x.First, x.Pages)
		return
	case grant.Begin:
		m.begun()
	case grant.Lost:
		m.lost[x.First] = true
	case grant.Flushed:
		m.flushed(x.Stamp, x.Write)
	}
	m.serve()
}

// clip leaves out what lies behind the end of the memory.
func (m *memory) clip(b []byte, first int) []byte { return b[:min(len(b), int(m.Size)-first*pageSize)] }

func (m *memory) spare(first, n int) []byte { return m.mapped[first*pageSize:][:n*pageSize] }

// Fill and the next are for grant.Memory.
func (m *memory) Fill(first int, data []byte) { m.pages.Write(m.clip(data, first), first*pageSize) }
func (m *memory) Punch(first, n int)          { m.pages.Punch(first*pageSize, n*pageSize) }
func (m *memory) Unstow(first, n int)         { m.Fill(first, m.spare(first, n)) }
func (m *memory) Forget(first, n int)         { m.spares.Punch(first*pageSize, n*pageSize) }

func (m *memory) Protect(first, n int) {
	for _, c := range m.claims {
		if start, size := c.where(first, n); size > 0 {
			must("protect pages", c.uffd.Protect(start, size))
		}
	}
}

func (m *memory) Read(first, n int) []byte {
	m.buffer = slices.Grow(m.buffer[:0], n*pageSize)[:n*pageSize]
	m.pages.Read(m.clip(m.buffer, first), first*pageSize)
	return m.buffer
}

func (m *memory) Stow(first, n int) []byte {
	b := m.Read(first, n)
	m.spares.Write(b, first*pageSize)
	return b
}

// close ends the memory on this node, and tells its programs why: MAPD4.
func (m *memory) close(why string) {
	var notes []claimNote
	for _, c := range m.claims {
		notes = append(notes, c.claimNote)
	}
	abandon(m.pages, m.memoryNote, notes, why)
	for _, c := range m.claims {
		c.wake()
		m.dismiss(c)
	}
	m.w.keep(keptMemory, uint64(m.Address), nil)
	m.w.keep(keptSpares, uint64(m.Address), nil)
	m.w.links.give(m.links)
	m.end()
	m.holder, _ = nil, unix.Munmap(m.mapped)
	m.pages.Close()
	m.spares.Close()
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	delete(m.w.memories, m.Address)
}
