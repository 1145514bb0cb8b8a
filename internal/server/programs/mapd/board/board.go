//go:build linux

package board

import (
	"math"
	"sync/atomic"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// An owner ID identifies a thread in the whole cluster. From the highest bits down, it consists of the thread's node, the index
// of its slot on that node's board, and a random number.
const (
	bucketBits = 12
	slotBits   = 14
	slotShift  = 38

	futexWake     = 1         // FUTEX_WAKE
	futexThreadID = 1<<30 - 1 // FUTEX_TID_MASK: the bits of a robust futex that name its owner
)

// Board is the contents of the file.
type Board struct {
	// Changes increases when the answer to a program's UseLocks request may have changed, so that the program asks again.
	Changes atomic.Uint64
	// Pinning is set when mapd starts to keep a contended page on this node for a thread. The next thread to sleep on a lock
	// clears it, and tells mapd, which can then give up the page early.
	Pinning atomic.Uint64
	_       [message.PageSize - 16]byte
	buckets [1 << bucketBits]atomic.Uint32
	slots   [1 << slotBits]slot
}

// slot describes one thread of a program.
type slot struct {
	life    atomic.Uint32 // the futex word of the thread's pthread_mutex_t (BOARD2)
	_       [36]byte
	id      atomic.Uint64 // the thread's owner ID
	locking atomic.Uint64 // the address of the mutex that the thread is locking or unlocking
	pid     atomic.Uint32
	held    atomic.Uint32 // the number of robust mutexes that the thread holds (BOARD3)
}

// alive reports whether the slot's thread still runs. The kernel clears the thread ID in the futex word when it exits.
func (s *slot) alive() bool { return s.life.Load()&futexThreadID != 0 }

// Create returns the file of an empty board.
func Create() (memfile.File, error) {
	return memfile.NewSealed("dmalloc-board", int(unsafe.Sizeof(Board{})), unix.F_SEAL_GROW|unix.F_SEAL_SHRINK)
}

// Map maps a board for the life of the process.
func Map(f memfile.File) (*Board, error) {
	b, err := f.Mapped()
	if err != nil {
		return nil, err
	}
	return &memfile.As[Board](b)[0], nil
}

// Wake wakes the threads that wait for the object at a heap address (BOARD1). It reports whether there may have been any.
func (b *Board) Wake(a message.Addr) bool {
	hash := uint64(a) * 0x9e3779b97f4a7c15 // Fibonacci hashing
	bucket := &b.buckets[hash>>(64-bucketBits)]
	old := bucket.Load()
	hasSleepers := old&1 != 0
	// Adding 1 clears the low bit, and changes the futex word. If the swap fails, someone else has just woken the sleepers.
	if !hasSleepers || !bucket.CompareAndSwap(old, old+1) {
		return false
	}
	_, _, _ = unix.RawSyscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(bucket)), futexWake, math.MaxInt32)
	return true
}

// NodeOf returns the node in an owner ID.
func NodeOf(id uint64) message.NodeID {
	return message.NodeID((id >> (slotShift + slotBits)) % message.MaxNodes)
}

// Alive reports whether the thread with an owner ID of this node still runs.
func (b *Board) Alive(id uint64) bool {
	s := &b.slots[(id>>slotShift)%(1<<slotBits)]
	return s.id.Load() == id && s.alive()
}

// Holds reports whether a thread of a process holds a robust mutex.
func (b *Board) Holds(pid int) bool {
	return b.anyThread(pid, func(s *slot) bool { return s.held.Load() > 0 })
}

// Locking reports whether a thread of a process is locking or unlocking a mutex in a page. page is the address of that page in
// the process.
func (b *Board) Locking(pid int, page uint64) bool {
	// A lower address wraps around, and fails too.
	return b.anyThread(pid, func(s *slot) bool { return s.locking.Load()-page < message.PageSize })
}

// anyThread reports whether f is true for a live thread of a process.
func (b *Board) anyThread(pid int, f func(*slot) bool) bool {
	for i := range len(b.slots) {
		s := &b.slots[i]
		if s.id.Load() == 0 && s.life.Load() == 0 {
			break // threads take the lowest free slot, so no later one was ever used
		}
		if s.alive() && int(s.pid.Load()) == pid && f(s) {
			return true
		}
	}
	return false
}
