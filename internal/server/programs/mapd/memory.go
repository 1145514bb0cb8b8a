//go:build linux

package mapd

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// A memory connects the programs of this node to the coherence protocol, which moves pages between the nodes. A program that
// lacks a page waits, and the holder asks the home for it. The protocol's messages arrive in receive, which passes most of them
// to the holder or the home. Those two call back into this file: Send to send a message, and Fill, Read, Protect and others to
// change the pages. handled then lets the waiting programs continue. All of this happens inside do, under the memory's lock.

const pageSize = message.PageSize

// memoryRecord identifies a shared memory and its size. The supervisor saves it for the next worker.
type memoryRecord struct {
	Address message.Addr
	Size    uint64 // the length of the pages file: that of the allocation, or 0 for an empty POSIX object
	Token   uint64 // tells this mapping from others of the same address
	Name    string
	Exact   uint64 // the size that fstat reports
	Slot    uint64 // 0 or 1: which of the supervisor's two entries for this memory holds the record (see resize)
	Sparse  bool   // it is a sparse mapping, so Size and Exact are its span (sparse.go)
}

func (n memoryRecord) title() string { return cmp.Or(n.Name, n.Address.String()) }

// count is the number of pages in the allocation.
func (n memoryRecord) count() int { return max(1, int((n.Size+pageSize-1)/pageSize)) }

// has reports whether programs can access a page.
func (n memoryRecord) has(page int) bool { return uint64(page)*pageSize < n.Size }

// Besides the file that programs map, each memory has a spares file. It contains a page with the leaseState, the page table, and
// the spares (backup copies of pages). The file is sparse, and each part has space for the largest possible memory, so a resize
// moves nothing.
//
//	0             the leaseState
//	pageSize      the page table, with 8 bytes for each page
//	sparesOffset  the spares, each at the offset of its page
const (
	entrySize      = 8
	sparesFileSize = pageSize + entrySize*message.SparseSize/pageSize + message.SparseSize
)

// sparesOffset returns where the spares begin. A memory becomes sparse before it has any.
func (n memoryRecord) sparesOffset() int {
	if n.Sparse {
		return pageSize + entrySize*message.SparseSize/pageSize
	}
	return pageSize + entrySize*message.WindowSize/pageSize
}

// leaseState is the part of a memory's state that survives a crash of the worker, because it is stored in the spares file.
type leaseState struct {
	until time.Duration // the end of the lease, on the boottime clock; 0 if the memory is frozen, so that programs have no access
	since uint64        // the epoch in which the log added this node as a member

	renewed  time.Duration // when the last successful RENEW was sent
	accepted uint64        // Mapping.Accepted in the node's last epoch; it changes whenever a loss of pages is accepted
	locked   bool          // this node's programs keep POSIX synchronization objects in the memory
	robust   bool          // some node's programs keep robust mutexes in it
	jobs     bool          // it is a scratch mapping: the heap of a job

	// A program may ask for pages to be saved to the log soon, without waiting for that (ctlsock.Later). Such requests are merged
	// into the range of pages [unsavedFirst, unsavedEnd), which is empty once they have been saved (save.go).
	unsavedFirst, unsavedEnd int
}

// memory is this node's state of one shared memory. All access to it goes through do.
type memory struct {
	memoryRecord
	w      *worker
	pages  memfile.File       // the file that programs map
	spares memfile.File       // see sparesFileSize
	mapped []byte             // the start of spares, mapped into memory: the leaseState and the page table
	ctx    context.Context    // canceled when the memory is closed
	end    context.CancelFunc // cancels ctx

	mu sync.Mutex // guards what follows

	// This node as a member of the mapping (member.go).
	*leaseState // points into mapped
	membership  // the current epoch, the home if this node is it, and the links to the other members

	// The coherence protocol. Send fills own and unsent, and run empties them.
	table     []coherence.Entry   // the state of each page; points into mapped
	holder    *coherence.Holder   // this node's side of the protocol, which maintains table; nil once the memory is closed
	own       []coherence.Message // messages from this node to itself
	deferDone bool                // set by handle, for Send: a Done message may wait for the next message on its link
	unsent    []*link             // links that have buffered messages for other nodes
	buffer    []byte              // the buffer that scratch returns

	// The programs that use the memory.
	claims  map[uint64]*claim // by ID
	inode   memfile.File      // the file behind handles (resize.go); -1 until the first is opened
	used    time.Time         // when a program last used the memory
	shedAt  time.Time         // when shed (private.go) last saved and dropped all of this node's pages
	waiters []*waiter         // faults and requests that wait for pages

	// Pages that may not leave this node for now, or that it cannot get.
	pins     []*pagePin
	deferred []coherence.Message // messages that would take pinned pages away; they are handled when the pins end
	lost     map[int]bool        // the pages that were reported as lost in this epoch

	// Saving pages to the log (save.go). A flush is such a request to the home, and is unrelated to link.flush.
	flushes   map[uint64]*flush // the flushes that the home has yet to answer, by ID
	saving    bool              // saveDeferred has a flush of the range from unsavedFirst to unsavedEnd running
	deferrals uint64            // counts the additions to that range, so that a flush can tell whether there were any while it ran

	// Prefetching (claim.go).
	scanner *claim    // the last claim for which pages were prefetched; they are mapped for it when they arrive
	lostRun time.Time // when another node last took several pages at once; for a second after that, less is prefetched

	charges // only for a sparse mapping

	serial uint64 // the last ID that was given to a flush

	// Synchronization between programs.
	sleeps    []*sleep             // programs that wait for a Wake message
	questions map[uint64]*question // unanswered questions to other nodes about locks, by ID
	mailboxes map[uint64]*mailbox  // those of the ranks on this node, by ID

	stats pageStats // by page: its faults, and how often it has moved between nodes lately
}

// createMemory creates the files for a mapping that this node has just joined.
func createMemory(w *worker, record memoryRecord) (*memory, error) {
	// The pages file gets no seals (0), because its size changes when the memory is resized.
	pages, err := memfile.NewSealed(fmt.Sprintf("dmalloc-shared-%x-%x", uint64(record.Address), record.Token), int(record.Size), 0)
	if err != nil {
		return nil, err
	}
	spares, err := memfile.New("dmalloc-spares", sparesFileSize)
	if err != nil {
		pages.Close()
		return nil, err
	}
	m, err := newMemory(w, record, pages, spares)
	if err != nil {
		pages.Close()
		spares.Close()
		return nil, err
	}

	m.saveRecord(record)
	return m, nil
}

// newMemory returns the state for a memory's files, which are either new or inherited from the previous worker.
func newMemory(w *worker, record memoryRecord, pages, spares memfile.File) (m *memory, err error) {
	m = &memory{
		memoryRecord: record,
		w:            w,
		pages:        pages,
		spares:       spares,
		inode:        -1,
		used:         time.Now(),
		claims:       map[uint64]*claim{},
		lost:         map[int]bool{},
		flushes:      map[uint64]*flush{},
		questions:    map[uint64]*question{},
		mailboxes:    map[uint64]*mailbox{},
		stats:        pageStats{},
	}
	if err := m.mapTable(record.count()); err != nil {
		return nil, err
	}
	m.dropRecord(1 - record.Slot) // the other of the two entries is left over if the previous worker died during a resize
	m.ctx, m.end = context.WithCancel(context.Background())
	return m, nil
}

// mapTable maps the leaseState and a table of n pages, and starts a holder that continues from the table.
func (m *memory) mapTable(n int) error {
	mapped, err := unix.Mmap(int(m.spares), 0, pageSize+entrySize*n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	if m.mapped != nil {
		_ = unix.Munmap(m.mapped)
	}

	m.mapped = mapped
	m.leaseState = &memfile.As[leaseState](mapped)[0]
	m.table = memfile.As[coherence.Entry](mapped[pageSize:])
	m.holder = coherence.NewHolder(m.w.self.Node, m.table, m, m) // m serves as both its Memory and its Sender
	m.holder.KeepSpares = m.keepsSpares()
	return nil
}

// keepsSpares reports whether the memory has locks that must survive a loss of pages (COHERENCE9). The job of a sparse mapping
// does not survive one.
func (m *memory) keepsSpares() bool { return m.locked && !m.Sparse }

// do runs f under the lock, then handles the resulting local messages and sends the remote ones. It returns false without
// running f if the memory is closed.
func (m *memory) do(f func()) bool { return m.run(f, true) }

// run is like do. If send is false, it leaves the messages for other nodes buffered until a later call sends them.
func (m *memory) run(f func(), send bool) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holder == nil {
		return false
	}

	f()
	for i := 0; i < len(m.own) && m.holder != nil; i++ { // handling a message may append more, or close the memory
		m.receive(m.w.self.Node, m.own[i])
	}
	clear(m.own)
	m.own = m.own[:0]

	if send {
		for _, l := range m.unsent {
			l.flush()
		}
		m.unsent = m.unsent[:0]
	}
	return true
}

// Send implements coherence.Sender. It only buffers the message, which run delivers or sends before it releases the lock. A
// message to a node that is not a member is dropped.
func (m *memory) Send(to message.NodeID, x coherence.Message) {
	if to == m.w.self.Node {
		x.Data = slices.Clone(x.Data)
		m.own = append(m.own, x)
	} else if l := m.links[to]; l != nil {
		l.put(m.Address, m.Token, &x)
		deferred := m.deferDone && x.Kind == coherence.Done && l.deferFlush()
		if !deferred {
			m.unsent = append(m.unsent, l)
		}
	}
}

// receive dispatches a message of the coherence protocol. The order of the cases matters: a Wake or a Datagram is valid in any
// epoch, all other messages only in the current one, and the holder gets those that no earlier case takes.
func (m *memory) receive(from message.NodeID, x coherence.Message) {
	switch {
	case x.Kind == coherence.Wake: // Stamp is the offset at which threads wait, and Pages the number of them to wake
		m.wake(x.Stamp, x.Pages)                               // wakes the programs that wait through a request to mapd
		if m.w.board.Wake(m.Address + message.Addr(x.Stamp)) { // threads slept on a POSIX synchronization object there
			m.w.Expect()          // busy-poll briefly, because a woken thread is about to need mapd
			if x.Stamp < m.Size { // the thread needs the page, which can travel while the thread wakes up
				m.stats.Woken(int(x.Stamp / pageSize))
				m.want(int(x.Stamp/pageSize), 1, x.Write) // Write says that the thread will write it
			}
		}
	case x.Kind == coherence.Datagram:
		m.deliver(x.Data)
	case x.Epoch != m.epoch || m.epoch == 0: // stale, so it is dropped
	case x.Kind.ForLocks():
		m.handleLockMessage(from, x)
	case x.Kind.ForHome():
		if m.home != nil {
			m.home.Handle(from, x)
			m.chargeIfDue()
		}
	case x.Kind.Takes() && m.blockedByPin(x): // it would take away a pinned page, so it must wait until the pin ends
		x.Data = nil // the buffer is only valid during this call
		m.deferred = append(m.deferred, x)
	case m.handle(x): // false if the holder has ignored it
		m.handled(x)
	}
}

// handle passes a message to the holder, and reports whether that has accepted it. If the message delivers a single page that
// nobody contends for, the holder's acknowledgment (Done) is not urgent, and may share a packet with the next message.
func (m *memory) handle(x coherence.Message) bool {
	u := m.stats[x.First]
	singlePage := x.Kind == coherence.Bytes && x.Pages == 1
	m.deferDone = singlePage && u != nil && u.Rate(time.Now()) == 0 // Rate counts the page's arrivals in the last second
	defer func() { m.deferDone = false }()
	return m.holder.Handle(x)
}

// handled updates waiters and statistics after the holder has processed a message.
func (m *memory) handled(x coherence.Message) {
	switch x.Kind {
	case coherence.Give, coherence.Drop, coherence.Downgrade: // another node has taken the pages, or the right to write them
		m.stats.Taken(x.First, x.Pages)
		if x.Pages > 1 {
			m.lostRun = time.Now()
		}
		return
	case coherence.Bytes, coherence.Zeros, coherence.Upgrade: // pages have arrived, or the right to write them
		m.allowPrefetched(x.First)
	case coherence.Begin: // all members have entered the epoch
		m.begun()
	case coherence.Lost:
		m.lost[x.First] = true
	case coherence.Flushed:
		m.flushed(x)
	}
	m.serve() // retries the waiters
}

// clip removes the part of b that is past the end of the memory. b holds the pages from first on.
func (m *memory) clip(b []byte, first int) []byte { return b[:min(len(b), int(m.Size)-first*pageSize)] }

// scratch returns a buffer of n pages, which is valid until the next call.
func (m *memory) scratch(n int) []byte {
	m.buffer = slices.Grow(m.buffer[:0], n*pageSize)[:n*pageSize]
	return m.buffer
}

// The methods from Fill to Stow implement coherence.Memory. Most work on n pages, starting at page first.

// Fill writes data to the pages.
func (m *memory) Fill(first int, data []byte) { m.pages.Write(m.clip(data, first), first*pageSize) }

// Extents finds the used parts of the table from the holes in its file.
func (m *memory) Extents(first, end int) iter.Seq2[int, int] {
	const table = pageSize // its offset in the file
	return func(yield func(int, int) bool) {
		for from, to := range m.spares.Data(table+first*entrySize, table+end*entrySize) {
			if !yield((from-table)/entrySize, (to-table)/entrySize) {
				return
			}
		}
	}
}

// Punch discards pages.
func (m *memory) Punch(first, n int) { m.pages.Punch(first*pageSize, n*pageSize) }

// Unstow copies the spares back to their pages.
func (m *memory) Unstow(first, n int) {
	spare := m.spares.Read(m.scratch(n), m.sparesOffset()+first*pageSize)
	m.Fill(first, spare)
}

// Forget discards the spares.
func (m *memory) Forget(first, n int) { m.spares.Punch(m.sparesOffset()+first*pageSize, n*pageSize) }

// Protect makes the pages read-only for all programs that have mapped them.
func (m *memory) Protect(first, n int) {
	for _, c := range m.claims {
		if start, size := c.addressRange(first, n); size > 0 {
			must("protect pages", c.uffd.Protect(start, size))
		}
	}
}

// Read returns the contents of the pages in the scratch buffer. Bytes past the end of the memory are zero.
func (m *memory) Read(first, n int) []byte {
	b := m.scratch(n)
	read := m.pages.Read(m.clip(b, first), first*pageSize)
	clear(b[len(read):])
	return b
}

// Stow copies the pages to their spares, and returns their contents as Read does.
func (m *memory) Stow(first, n int) []byte {
	b := m.Read(first, n)
	m.spares.Write(b, m.sparesOffset()+first*pageSize)
	return b
}

// close releases the memory on this node, and tells its programs why (MAPD4).
func (m *memory) close(why string) {
	m.fence(why) // kills the programs that hold its locks
	inUse := func(c claimRecord) bool { return ctlsock.Locked(int(m.pages), c.ID) }
	if slices.ContainsFunc(m.claimRecords(), inUse) {
		abandon(m.pages, m.memoryRecord, m.claimRecords(), why) // warns the others, and truncates the file
	}
	for _, c := range m.claims {
		c.wake() // its blocked threads now get SIGBUS
		m.dropClaim(c)
	}

	m.dropRecord(m.Slot) // from the supervisor
	m.closeInode()
	m.w.links.give(m.links)
	m.end()
	_ = unix.Munmap(m.mapped)
	m.holder = nil             // marks the memory as closed
	go free(m.pages, m.spares) // it ends by itself

	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	delete(m.w.memories, m.Address)
}

// free empties and closes the files of a closed memory. For gigabytes, that takes so long that the worker would miss its heartbeat
// if it waited. Merely closing them could leave the work to the supervisor, which may have the last descriptors.
func free(files ...memfile.File) {
	for _, f := range files {
		_ = unix.Ftruncate(int(f), 0) // fails only if a program has sealed the file
		f.Close()
	}
}
