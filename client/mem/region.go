//go:build unix

package mem

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"

	"dmalloc/internal/client/scope"
	"dmalloc/internal/preload/ctlsock"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// A Region talks to the node on its machine through a local control socket (package ctlsock). It works in one of two ways. With
// userfaultfd, the node's paging daemon (mapd) serves the region's page faults. Without it, the region is explicit: Acquire
// copies a range into private memory, and Release stores it back.

// Mode is the kind of access for which pages are acquired.
type Mode uint64

const (
	Read  Mode = 0
	Write Mode = ctlsock.Write
)

// Region is shared memory that is mapped into this process. It is safe for concurrent use.
type Region struct {
	socket   string // the path of the local control socket
	address  message.Addr
	token    uint64  // identifies the memory at that address, which may be freed and reused; only Open compares it
	claim    uint64  // the node's number for this process's reference, which requests carry; it ends when file is closed
	bytes    []byte  // the mapped memory; set by attach
	file     int     // the descriptor of the memory that backs the region
	faults   uffd.FD // the userfaultfd; it stays open, because without it missing pages would read as zeros
	explicit error   // nil if mapd serves the page faults; otherwise why it cannot, and the region is explicit
	opens    int     // the calls of Open that have not been closed; guarded by regions

	// Only an explicit region uses these two channels. Each has a capacity of 1.
	acquireSlot chan struct{}    // full from Acquire until Release, so that there is one Acquire at a time (MEM2)
	copied      chan copiedRange // passes that Acquire's range to Release
}

// copiedRange is a range that an explicit Acquire has copied into this process.
type copiedRange struct {
	conn         *ctlsock.Conn // the node holds the pages for this process until Release uses and closes this connection
	offset, size uint64
	mode         Mode
}

// regions holds the regions that this process has open.
var regions struct {
	sync.RWMutex
	all []*Region
}

// regionAt returns the open region that contains a, or nil. The caller holds the lock of regions.
func regionAt(a message.Addr) *Region {
	for _, r := range regions.all {
		if uint64(a-r.address) < uint64(len(r.bytes)) {
			return r
		}
	}
	return nil
}

// Open maps the shared memory with a name, or the allocation at an address such as "0x500000001000". If size is not 0 and the
// memory does not exist, Open creates it, filled with zeros. Each Open needs its own Close.
func Open(ctx context.Context, name string, size uint64) (*Region, error) {
	if err := scope.Refuse(ctx); err != nil {
		return nil, err
	}
	socket, err := ctlsock.Find("", message.NoNode) // the control socket of a node on this machine
	if err != nil {
		return nil, err
	}

	// The arguments of ctlsock.Open are an address, a token, a size and flags.
	q := ctlsock.Message{Op: ctlsock.Open, Data: []byte(name)}
	if size > 0 {
		q.Args[2] = size
		q.Args[3] = ctlsock.Create
	}
	reply, err := ctlsock.Call(ctx, socket, q)
	if err == nil && len(reply.FDs) == 0 { // the kernel drops a descriptor that this process has no room for
		err = unix.EMFILE
	}
	if err != nil {
		return nil, fmt.Errorf("open shared memory %s: %w", message.Quote(name), err)
	}

	// The results are the address, the token, the size and a claim.
	r := &Region{
		socket:      socket,
		address:     message.Addr(reply.Args[0]),
		token:       reply.Args[1],
		claim:       reply.Args[3],
		file:        reply.FDs[0],
		opens:       1,
		acquireSlot: make(chan struct{}, 1),
		copied:      make(chan copiedRange, 1),
	}
	actualSize := reply.Args[2]

	regions.Lock()
	defer regions.Unlock()
	if existing := regionAt(r.address); existing != nil && existing.token == r.token { // this process has it open already
		reply.Close() // closes the new descriptor, which ends the new claim
		existing.opens++
		return existing, nil
	}
	if err := r.attach(ctx, actualSize); err != nil {
		r.detach()
		return nil, fmt.Errorf("map shared memory %s at %s: %w", message.Quote(name), r.address, err)
	}
	regions.all = append(regions.all, r)
	return r, nil
}

// pointer converts an address of shared memory, which the garbage collector neither moves nor frees. It reinterprets the
// variable, because go vet rejects a direct conversion of an integer to a pointer.
func pointer(a message.Addr) unsafe.Pointer { return *(*unsafe.Pointer)(unsafe.Pointer(&a)) }

// detach unmaps the region, and closes its descriptors.
func (r *Region) detach() {
	if r.bytes != nil {
		_ = unix.MunmapPtr(pointer(r.address), uintptr(len(r.bytes))) // it cannot fail, because the range is mapped
	}
	r.faults.Close()
	_ = unix.Close(r.file)
}

// Close unmaps the memory. Its bytes stay in the cluster.
func (r *Region) Close() error {
	regions.Lock()
	defer regions.Unlock()
	if r.opens == 0 {
		return message.Errorf(message.InvalidArgument, "the shared memory region at %s is already closed", r.address)
	}
	r.opens--
	if r.opens == 0 {
		regions.all = slices.DeleteFunc(regions.all, func(x *Region) bool { return x == r })
		r.detach()
	}
	return nil
}

// Address returns the region's address, which is the same in this process and in the cluster's heap.
func (r *Region) Address() message.Addr { return r.address }

// Bytes returns the mapped memory.
func (r *Region) Bytes() []byte { return r.bytes }

// Explicit returns the reason why the region needs Acquire and Release on this machine, or nil if it does not.
func (r *Region) Explicit() error { return r.explicit }

// request builds a message for the control socket about size bytes at an offset. value has the flags of Get and Pin, the
// expected word of Wait, or the count of Wake. The message's last argument is the timeout of Wait, and is always -1, for none.
func (r *Region) request(op uint32, offset, size, value uint64) ctlsock.Message {
	return ctlsock.Message{Op: op, Args: [6]uint64{uint64(r.address), r.claim, offset, size, value, math.MaxUint64}}
}

// call sends a request to the node, and waits for the reply. It refuses a context that carries a transaction or a snapshot.
func (r *Region) call(ctx context.Context, q ctlsock.Message) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	_, err := ctlsock.Call(ctx, r.socket, q)
	return err
}

func (r *Region) checkBounds(offset, size uint64) error {
	n := uint64(len(r.bytes))
	if size == 0 || offset >= n || size > n-offset {
		return message.Errorf(message.OutOfBounds,
			"cannot access %d bytes at offset %d: the region at %s has %d bytes", size, offset, r.address, n)
	}
	return nil
}

// pages returns size bytes at an offset, extended backwards to the start of their first page.
func (r *Region) pages(offset, size uint64) []byte {
	return r.bytes[offset&^(message.PageSize-1) : offset+size]
}

// Acquire fetches the pages of size bytes at an offset to this node. It is not a lock: other nodes may take them at any time.
func (r *Region) Acquire(ctx context.Context, offset, size uint64, mode Mode) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	if err := r.checkBounds(offset, size); err != nil {
		return err
	}

	mode &= Write // ignores other bits, which would be flags of the request
	if r.explicit != nil {
		return r.copyIn(ctx, copiedRange{offset: offset, size: size, mode: mode})
	}

	// Fast path: fault the pages in directly. That cannot be interrupted, so ctx must be one that never ends.
	if ctx.Done() == nil && size <= message.PageSize {
		if ok := populate(r.pages(offset, size), mode); ok {
			return nil
		}
	}
	return r.call(ctx, r.request(ctlsock.Get, offset, size, uint64(mode)))
}

// copyIn is Acquire for a region without page faults (MEM2). It copies the range into this process and makes it accessible.
func (r *Region) copyIn(ctx context.Context, held copiedRange) error {
	select {
	case r.acquireSlot <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}

	// Have the node hold the pages and send their bytes. The connection stays open until Release.
	q := r.request(ctlsock.Pin, held.offset, held.size, uint64(held.mode)|ctlsock.Copy)
	conn, reply, err := ctlsock.Begin(ctx, r.socket, q)
	if err == nil {
		err = unix.Mprotect(r.pages(held.offset, held.size), unix.PROT_READ|unix.PROT_WRITE)
		if err != nil {
			_ = conn.Close()
		}
	}
	if err != nil {
		<-r.acquireSlot
		return err
	}

	copy(r.bytes[held.offset:], reply.Data)
	if held.mode == Read {
		_ = unix.Mprotect(r.pages(held.offset, held.size), unix.PROT_READ) // it has just succeeded for the same pages
	}
	held.conn = conn
	r.copied <- held
	return nil
}

// Release ends an Acquire. Fenced means that the pages were held for too long, and nothing was stored (MEM2).
func (r *Region) Release(ctx context.Context) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}
	if r.explicit == nil { // with page faults, Acquire holds nothing
		return nil
	}

	var held copiedRange
	select {
	case held = <-r.copied:
	default:
		return message.Errorf(message.InvalidArgument, "no part of the region at %s has been acquired", r.address)
	}
	defer func() {
		_ = held.conn.Close()
		<-r.acquireSlot
	}()

	// Put ends the hold, and stores the bytes if they were acquired for writing.
	q := ctlsock.Message{Op: ctlsock.Put}
	pages := r.pages(held.offset, held.size)
	if held.mode == Write {
		q.Data = r.bytes[held.offset:][:held.size]
	}
	_, err := held.conn.Ask(ctx, q)
	if err == ctlsock.ErrBroken {
		err = message.Errorf(message.Unavailable,
			"mapd restarted while storing the bytes at %s; the outcome is unknown; acquire them again to check",
			r.address+message.Addr(held.offset))
	}

	// Make the local copy inaccessible, and discard it.
	protectErr := unix.Mprotect(pages, unix.PROT_NONE)
	discardErr := unix.Madvise(pages, unix.MADV_DONTNEED)
	return errors.Join(err, protectErr, discardErr)
}

// Sync waits until a majority has the size bytes at an offset on disk.
func (r *Region) Sync(ctx context.Context, offset, size uint64) error {
	return r.call(ctx, r.request(ctlsock.Sync, offset, size, 0))
}

// Fence returns nil once this node's lease on the memory is valid, so that the other nodes cannot have given this machine up and
// gone on without its pages. Pages that it has handed over normally do not matter. Call Fence before you make your writes known
// outside the cluster.
func (r *Region) Fence(ctx context.Context) error {
	return r.call(ctx, r.request(ctlsock.Fence, 0, 1, 0)) // the range, here the first byte, only identifies the region
}

// Accept makes lost pages accessible again, with the older content that remains of them.
func (r *Region) Accept(ctx context.Context) error {
	return r.call(ctx, r.request(ctlsock.Accept, 0, 1, 0))
}

// Wait blocks if the 4 bytes at an offset equal value, until Wake is called on any node. Like a futex, it may return early.
func (r *Region) Wait(ctx context.Context, offset uint64, value uint32) error {
	return r.call(ctx, r.request(ctlsock.Wait, offset, 4, uint64(value)))
}

// Wake wakes up to n waiters at an offset on each node.
func (r *Region) Wake(ctx context.Context, offset uint64, n int) error {
	return r.call(ctx, r.request(ctlsock.Wake, offset, 4, uint64(n)))
}
