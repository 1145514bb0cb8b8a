//go:build linux

package mapd

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// A private heap is its program's own memory. The program decides which chunks go, and mapd only keeps them: slots.go. The two share
// a table, which heap.h of the C library describes, too.

const (
	chunkSize = 32 << 10
	maxChunks = message.PrivateSize / chunkSize
	tableSize = pageSize + 4*maxChunks
	maxHeaps  = 2048
	allBack   = math.MaxUint64
	sweepTime = 200 * time.Millisecond
)

// heapHead is the first page of a table. Sizes are in chunks.
type heapHead struct {
	pid        atomic.Uint64
	top        atomic.Uint64 // no chunk from here on was ever used
	used, away atomic.Uint64
	wish       atomic.Uint64 // from mapd: how many chunks the program should keep here; 0: as it likes
	session    atomic.Uint64 // of the mapd whose slots the table names
}

type heap struct {
	*heapHead
	file   memfile.File
	mapped []byte          // nil when the program has ended
	slots  []atomic.Uint32 // by chunk; 0: it is with the program
}

// each lists the slots of the heap's chunks.
func (h *heap) each(f func(slot uint32)) {
	if h.away.Load() == 0 {
		return
	}
	for i := range min(h.top.Load(), maxChunks) {
		if s := h.slots[i].Load(); s != 0 {
			f(s)
		}
	}
}

// heaps is the private heaps of this node's programs.
type heaps struct {
	w *worker

	mu    sync.Mutex       // guards what follows
	all   map[uint64]*heap // by the inode of the table
	peers map[message.NodeID]*peer
	slots []slot // the first counts those that were ever used
	free  []uint32
}

func newHeaps(w *worker) *heaps {
	return &heaps{w: w, all: map[uint64]*heap{}, peers: map[message.NodeID]*peer{}}
}

// meet finds the heap of a table that a program has sent.
func (s *heaps) meet(theirs memfile.File) (*heap, error) {
	seals, _ := unix.FcntlInt(uintptr(theirs), unix.F_GET_SEALS, 0)
	if seals < 0 || seals&unix.F_SEAL_SHRINK == 0 || theirs.Stat().Size != tableSize {
		return nil, message.Errorf(message.Unsupported, "the heap's page table has an incompatible version; use the library from the same dmalloc version as the node")
	}
	f, err := theirs.Reopen(unix.O_RDWR) // without the program's lock
	if err != nil {
		return nil, err
	}
	return s.add(f)
}

// add takes the file of a table.
func (s *heaps) add(f memfile.File) (*heap, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := f.Stat().Ino
	if h := s.all[id]; h != nil {
		f.Close()
		return h, nil
	}
	if len(s.all) >= maxHeaps {
		if s.bury(); len(s.all) >= maxHeaps {
			f.Close()
			return nil, message.Errorf(message.OutOfMemory, "node %s already serves %d programs with private heaps, which is the limit", s.w.self.Node, maxHeaps)
		}
	}
	b, err := f.Mapped()
	if err != nil {
		f.Close()
		return nil, err
	}
	head := &memfile.As[heapHead](b)[0]
	if head.session.Load() != s.w.self.Session && head.away.Load() > 0 {
		f.Close()
		_ = unix.Munmap(b)
		return nil, message.Errorf(message.Lost, "the mapd that tracked their locations was lost with its machine")
	}
	head.session.Store(s.w.self.Session)
	s.all[id] = &heap{heapHead: head, file: f, mapped: b, slots: memfile.As[atomic.Uint32](b[pageSize:])}
	if s.w.started.Load() {
		s.w.keep(keptHeap, id, true, int(f))
	}
	return s.all[id], nil
}

// bury forgets the heaps of programs that have ended (MAPD3). s.mu is held.
func (s *heaps) bury() {
	maps.DeleteFunc(s.all, func(id uint64, h *heap) bool {
		if ctlsock.Locked(int(h.file), 0) {
			return false
		}
		h.mapped, _ = nil, unix.Munmap(h.mapped)
		h.file.Close()
		s.w.keep(keptHeap, id, nil)
		return true
	})
}

// recall asks all programs to take their chunks back, and says whether they have.
func (s *heaps) recall() (back bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bury()
	back = true
	for _, h := range s.all {
		h.wish.Store(allBack)
		back = back && h.away.Load() == 0
	}
	return back
}

func (s *heaps) report() (all []message.Mapped) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bury()
	for _, h := range s.all {
		p := message.Program{Node: s.w.self.Node, Pid: int(h.pid.Load())}
		p.Name = programName(p.Pid)
		x := message.Mapped{Name: p.Name, Kind: message.PrivateMemory, Address: message.PrivateBase, Home: p.Node, Programs: []message.Program{p}}
		h.each(func(slot uint32) {
			if copies := len(s.answering(s.slot(slot), 0)); copies == 0 {
				x.Lost += chunkSize
			} else {
				x.Elsewhere, x.Copies = x.Elsewhere+chunkSize, min(cmp.Or(x.Copies, copies), copies)
			}
		})
		x.Size = max(h.used.Load()*chunkSize, x.Elsewhere+x.Lost)
		x.Here = x.Size - x.Elsewhere - x.Lost
		all = append(all, x)
	}
	slices.SortFunc(all, func(a, b message.Mapped) int { return cmp.Compare(a.Programs[0].Pid, b.Programs[0].Pid) })
	return all
}

// run looks after slots and memory for as long as the worker lives.
func (s *heaps) run() {
	go func() {
		for range time.Tick(sweepTime) {
			s.relieve()
			s.w.stash.forget(func(_ message.NodeID, x *stashed) bool { return time.Since(x.heard) > forgetTime })
		}
	}()
	for range time.Tick(sweepTime) {
		s.sweep()
		s.repair()
	}
}
