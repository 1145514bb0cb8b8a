//go:build linux

package swap

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/core/programs/readahead"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/server/programs/mapd/stash"
	"dmalloc/internal/sys/memfile"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// This file keeps the set of heaps: it restores them after a crash, releases those of programs that have exited, and recalls
// them.
//
// mapd consists of a worker process, which runs this package, and a supervisor, which starts a new worker after a crash. The
// worker hands its files and sockets to the supervisor as it gets them (Host.KeepSwap), and the next worker gets them back
// (Restore, and then Start).
//
// Start also runs the background work on slots: a sweep frees those that no heap uses any more, and a repair copies those that
// have too few copies (repair.go).
//
// Every program registers its heap. One that is "not paging" evicts nothing: its table has only the head, or no pages yet.

const (
	maxHeaps = 2048
	tickTime = 200 * time.Millisecond
)

// Kind is a kind of state that the supervisor keeps for the next worker. Restore needs them in this order.
type Kind uint32

const (
	keptSlots  Kind = iota // the file that records where each evicted page is stored
	keptPeer               // the address and session of a node that stores pages
	keptTable              // a heap's table
	keptFaults             // a heap's userfaultfd
	keptLine               // a program's line
)

// Host is what Heaps needs from mapd.
type Host interface {
	stash.PeerHost
	// KeepSwap hands a note and descriptors to the supervisor, under k and id. A nil note takes them back. A caller that has
	// only descriptors to keep passes the note true.
	KeepSwap(k Kind, id uint64, note any, fds ...int)
	// Others returns the cluster's other nodes: far ones are on other machines, and near ones on this one. With refresh, it first
	// asks the cluster for the newest list.
	Others(ctx context.Context, refresh bool) (far, near []message.Node)
	// Leaving reports whether the node is stopping.
	Leaving() bool
	// Expect announces that a reply or a fault is about to arrive, so that mapd busy-polls for it briefly.
	Expect() bool
	// ServeSocket takes a socket, and serves it like a new connection of a program.
	ServeSocket(fd int)
	// Waiting handles Notify and Asleep, which concern shared memory.
	Waiting(q *ctlsock.Message)
}

// Heaps is the private heaps of one node's programs. Its goroutines end with the process, which is mapd's worker.
type Heaps struct {
	host  Host
	self  message.Mapper // identifies this mapd; Node is its node
	lines atomic.Int32   // the number of open lines (see Line)

	mu        sync.Mutex       // guards what follows; it is taken after that of a heap
	heaps     map[uint64]*heap // by the inode number of the table
	resumed   []func()         // what Start has to do for restored state
	recalling bool             // set by RecallFitting: the pages of all heaps are returning, so slots need no repair
	recalled  bool             // they have all returned, so ping may tell the nodes that stored them
	slots                      // where the evicted pages are stored
}

// heap is one process's private heap. head and table point into the memory file that the process shares with mapd (table.go).
// Their fields are promoted, so the atomic fields that the methods use, such as h.recall and h.resident, are shared with the
// program. Each paging heap has a goroutine, drain, which empties its outbox and carries out a recall.
type heap struct {
	*head
	*table        // nil if the file has only the head
	s      *Heaps // the Heaps that it belongs to
	id     uint64 // the inode number of file
	file   memfile.File
	mapped []byte // the mapping of file

	ctx       context.Context // ends with the program
	cancel    context.CancelFunc
	users     sync.WaitGroup // goroutines that use mapped or faults
	nudged    chan struct{}  // capacity 1; wakes drain
	recalling time.Time      // when the recall began; used only by drain
	swept     uint64         // head.left + head.discards at the last sweep, to detect a change; guarded by s.mu

	mu       sync.Mutex // guards what follows
	faults   *os.File   // the program's userfaultfd, from which its page faults are read; nil until it has sent Attach
	uffd     uffd.FD
	reads    readahead.Tracker // detects sequential faults on pages that other nodes store
	growth   readahead.Tracker // the same for pages of zeros, which it counts in clusters of pages
	fetching map[int]bool      // the pages that belong to a running job
	progress chan struct{}     // closed when the evictor has finished a batch; nil if nobody waits
	stalled  uint64            // 1 + head.left (the count of evicted pages) when eviction was last found stalled; 0 if it is not
	unstored bool              // no node accepted the last batch of the outbox
	warned   map[string]bool   // the topics that warn has already reported
}

// New returns Heaps without programs. The caller restores the previous worker's state, and then calls Start.
func New(host Host, self message.Mapper) *Heaps {
	return &Heaps{
		host:  host,
		self:  self,
		heaps: map[uint64]*heap{},
		slots: slots{peers: map[message.NodeID]*peer{}, stored: map[nodes]int{}},
	}
}

// Restore takes over what the previous worker passed to KeepSwap. Work that needs all of the state is left to Start.
func (s *Heaps) Restore(k Kind, id uint64, note []byte, fd int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch k {
	case keptSlots:
		return s.useSlots(memfile.File(fd))
	case keptPeer:
		return s.restorePeer(message.NodeID(id), note)
	case keptTable:
		h, err := s.open(memfile.File(fd))
		if err != nil {
			return err
		}
		h.recover()
		s.heaps[id] = h
		s.resumed = append(s.resumed, h.start)
	case keptFaults:
		s.resumed = append(s.resumed, func() { s.with(id, func(h *heap) { h.attach(fd) }) })
	case keptLine:
		s.resumed = append(s.resumed, func() { s.Line(fd, nil) })
	}
	return nil
}

// Start begins to serve the restored heaps, and to sweep and repair slots.
func (s *Heaps) Start() {
	for _, resume := range s.resumed {
		resume()
	}
	s.resumed = nil

	// Pings have their own goroutine, because a repair can take longer than a stopping node waits for a sign of life.
	go func() {
		for range time.Tick(tickTime) {
			s.ping()
		}
	}()
	go func() {
		for {
			began := time.Now()
			s.sweep()
			swept := time.Since(began)
			s.repair()
			time.Sleep(tickTime + min(4*swept, 10*time.Second)) // so that sweeps take only a small share of the time
		}
	}()
}

// open maps a table, and takes its file.
func (s *Heaps) open(f memfile.File) (*heap, error) {
	b, err := f.Mapped()
	if err != nil {
		f.Close()
		return nil, err
	}

	h := &heap{
		head:   &memfile.As[head](b)[0],
		s:      s,
		id:     f.Stat().Ino,
		file:   f,
		mapped: b,
		nudged: make(chan struct{}, 1),
	}
	h.knownBase.Store(h.base.Load()) // shows the program that this version of mapd supports its base address
	if int64(len(b)) == tableSize {  // a program that is not paging has only the head
		h.table = &memfile.As[table](b)[0]
		h.fetching = map[int]bool{}
		h.warned = map[string]bool{}
	}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	return h, nil
}

// recover clears the flags that a crashed worker has left in the table (SWAP3).
func (h *heap) recover() {
	h.coming.Store(0) // no pages are being fetched any more
	for page, e := range h.all() {
		if e&filling != 0 { // the worker was adding the page (SWAP2)
			h.swap(page, e, e&^filling)
		}
	}
}

// start begins to send the heap's evicted pages to other nodes, unless the program is not paging.
func (h *heap) start() {
	if h.table != nil {
		h.users.Go(h.drain)
	}
}

// close releases the heap once its goroutines have ended.
func (h *heap) close() {
	h.cancel()
	go func() {
		h.mu.Lock()
		if h.faults != nil {
			_ = h.faults.SetReadDeadline(time.Unix(1, 0)) // a time in the past, which interrupts readFaults
		}
		h.mu.Unlock()

		h.users.Wait()
		if h.faults != nil {
			_ = h.faults.Close()
		}
		_ = unix.Munmap(h.mapped)
		h.file.Close()
	}()
}

// with calls f if the heap exists, and reports whether it does. Its table stays mapped until f returns.
func (s *Heaps) with(id uint64, f func(*heap)) bool {
	s.mu.Lock()
	h := s.heaps[id]
	if h != nil {
		h.users.Add(1)
		defer h.users.Done()
	}
	s.mu.Unlock()
	if h != nil {
		f(h)
	}
	return h != nil
}

// each calls f for the heaps of running programs.
func (s *Heaps) each(f func(*heap)) {
	s.mu.Lock()
	s.reapExited()
	ids := slices.Collect(maps.Keys(s.heaps))
	s.mu.Unlock()
	for _, id := range ids {
		s.with(id, f)
	}
}

// reapExited releases the heaps whose tables no process has mapped any more. The caller holds s.mu.
func (s *Heaps) reapExited() {
	for id, h := range s.heaps {
		if ctlsock.Locked(int(h.file), 0) { // the program's lock on the file lasts as long as its mapping
			continue
		}
		delete(s.heaps, id)
		if h.table != nil {
			s.needsSweep = true // its slots are garbage now
			s.host.KeepSwap(keptFaults, id, nil)
		}
		s.host.KeepSwap(keptTable, id, nil)
		h.close()
	}
}

// Empty reports whether no program is running.
func (s *Heaps) Empty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reapExited()
	return len(s.heaps) == 0
}

// Recall starts to return all pages to their programs, and reports whether that is complete.
func (s *Heaps) Recall() bool {
	done := true
	s.each(func(h *heap) {
		if h.table != nil { // this includes a heap that has a table but no pages yet
			done = h.startRecall() && done
		}
	})
	return done
}

// startRecall starts to return the heap's pages to its program, and reports whether that is complete. It may be called
// repeatedly. The flag h.recall requests the recall, and h.recalled is set when it is complete.
func (h *heap) startRecall() bool {
	h.recall.Store(1) // the evictor stops, and drain fetches the pages
	h.nudge()
	return h.pages() == 0 || h.recalled.Load() != 0
}

// RecallFitting is like Recall, but for a mapd that can keep running after its node has stopped. It recalls only the heaps whose
// pages fit into memory, because a recall that does not fit would get the program killed. spare returns the bytes that a process
// can still allocate.
//
// stays reports that some heap does not fit, so that mapd must keep running. done reports that the other heaps are back and,
// unless one stays, that the nodes which stored their pages have been told that these are no longer needed.
func (s *Heaps) RecallFitting(spare func(pid uint64) int64) (done, stays bool) {
	s.mu.Lock()
	used := int64(s.top()) - int64(len(s.free)) // the slots in use, each of which holds one evicted page
	s.mu.Unlock()

	// away returns an upper bound for the bytes of a heap that are paged out.
	away := func(h *heap) int64 {
		notResident := int64(h.pages()) - h.resident.Load()
		return max(min(notResident, used), 0) * pageSize
	}

	var coming int64 // the bytes that the recalls in progress will bring back
	s.each(func(h *heap) {
		if h.recall.Load() != 0 && h.recalled.Load() == 0 {
			coming += away(h)
		}
	})

	// Start to recall each further heap that fits beside those, and check on the ones in progress.
	done = true
	s.each(func(h *heap) {
		if h.table == nil {
			return
		}
		if size := away(h); h.recall.Load() == 0 && size > 0 { // recall is 0 unless a recall has already started
			if coming+size > spare(h.pid.Load()) {
				stays = true
				return
			}
			coming += size
		}
		done = h.startRecall() && done
	})

	// Once all pages are back, ping tells the nodes that stored them, and sets released. Report done only when each one knows.
	s.mu.Lock()
	defer s.mu.Unlock()
	s.recalling = !stays
	s.recalled = done && !stays
	for _, p := range s.peers {
		if done && !stays {
			done = p.released.Load() || p.Silent(0) // do not wait for a node that does not answer
		}
	}
	return done, stays
}

// Report lists the heaps by process ID. name returns the name of a process.
func (s *Heaps) Report(name func(pid int) string) (all []message.Mapped) {
	s.each(func(h *heap) {
		p := message.Program{Node: s.self.Node, Pid: int(h.pid.Load())}
		p.Name = name(p.Pid)
		x := message.Mapped{
			Name:     p.Name,
			Kind:     message.PrivateMemory,
			Address:  message.Addr(h.address(0)),
			Home:     p.Node,
			Programs: []message.Program{p},
		}
		if h.pages() == 0 { // the program is not paging, so its whole heap is here
			x.Here = h.used.Load() * pageSize
		}

		s.mu.Lock()
		defer s.mu.Unlock()
		// Count each page as here (resident or in the outbox), lost or elsewhere. Pages of zeros take no memory. Copies is the
		// lowest number of copies of any page.
		for _, e := range h.all() {
			if e.state() != absent {
				x.Here += pageSize
			} else if !e.remote() {
				continue
			} else if copies := s.reachable(s.slot(e.slot()), 0).count(); copies == 0 { // no node of its slot answers
				x.Lost += pageSize
			} else {
				x.Elsewhere += pageSize
				x.Copies = min(cmp.Or(x.Copies, copies), copies)
			}
		}
		x.Size = x.Here + x.Elsewhere + x.Lost
		all = append(all, x)
	})
	slices.SortFunc(all, func(a, b message.Mapped) int { return cmp.Compare(a.Programs[0].Pid, b.Programs[0].Pid) })
	return all
}

// warn has the evictor write a line to the program's standard error, once for each topic. It waits briefly for that, because the
// program may be about to die.
func (h *heap) warn(topic, text string) {
	h.mu.Lock()
	if !h.warned[topic] && h.textLength.Load() == 0 { // textLength is 0 once the evictor has written the previous line
		h.warned[topic] = true
		length := copy(h.text[:len(h.text)-1], "dmalloc: "+text+"\n")
		h.textLength.Store(uint64(length))
		h.wakeEvictor()
	}
	h.mu.Unlock()

	for end := time.Now().Add(time.Second); h.textLength.Load() != 0 && time.Now().Before(end); {
		time.Sleep(time.Millisecond)
	}
}
