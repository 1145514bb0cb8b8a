package client

import (
	"context"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/command/byname"
	"dmalloc/message"
)

// This file has the API for memory, which package memory implements.

// The types of the memory operations.
type (
	// MallocOptions are the options of an allocation: Name, and Acks, which is how many owners of a company must have each change
	// of it. The zero value selects no name and the cluster's setting.
	MallocOptions = memory.Options
	// Written is the result of a write. Index is its log index. WriteBack reports that some of the bytes are only cached on the node
	// that holds the lease, and are lost if that node dies before Sync or Release.
	Written = memory.Written
	// DetailedAllocation is a row of [Heap.DetailedTable]. Its field Old is an OldCopy unless the row is from the company's leader.
	DetailedAllocation = memory.DetailedAllocation
	// OldCopy says where the rows of an unavailable company come from.
	OldCopy = memory.OldCopy
)

// Malloc allocates size bytes, all of them zero. The other methods take the address in its result.
//
// Companies on the same hosts are filled one after another, unless the cluster was created with --companies. Otherwise the one
// with the most free space comes first. An allocation that fits in no company, or would nearly fill one, spans several, but still
// has one contiguous address range. InvalidArgument means that size is 0. OutOfMemory means that all companies together lack the
// space; its text reports how much is free, and where.
func (h *Heap) Malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	return h.Memory.Malloc(ctx, size, MallocOptions{})
}

// MallocWith is Malloc or MallocNamed with options, which apply for the lifetime of the allocation.
func (h *Heap) MallocWith(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	return h.Memory.Malloc(ctx, size, o)
}

// MallocNamed is Malloc for an allocation with a name. The allocation and its name come into existence together, or not at all.
// Taken means that another allocation has the name.
func (h *Heap) MallocNamed(ctx context.Context, size uint64, name string) (message.Allocation, error) {
	if err := message.CheckName(name); err != nil { // to MallocWith, the empty name means none
		return message.Allocation{}, err
	}
	return h.MallocWith(ctx, size, MallocOptions{Name: name})
}

// MakeBlock allocates a block with the name o.Name unless one exists, and reports whether it has created it. Concurrent callers get
// the same block, and an existing one keeps its contents. Taken means that it has another size, or lacks the Acks that o specifies.
// Like MakeTable, it cannot be part of a transaction.
func (h *Heap) MakeBlock(ctx context.Context, size uint64, o MallocOptions) (x message.Allocation, created bool, err error) {
	return h.Memory.MakeBlock(ctx, size, o)
}

// Free frees the allocation that starts at a. When it returns nil, all of that memory can be allocated again.
//
// AlreadyFree means that a was freed before, and NotAllocated that no allocation has ever started there. InvalidArgument means that
// a is inside an allocation; the text gives its start.
func (h *Heap) Free(ctx context.Context, a message.Addr) error {
	return h.Memory.Free(ctx, a)
}

// ReadAt reads len(p) bytes at address a into p. It returns one state of those bytes, whatever their number. After an error, the
// content of p is undefined.
//
// Conflict means that the bytes kept changing during a read of more than 4 MiB (message.MaxAtomic), or in several companies at once.
// NotAllocated means that no allocation contains a, OutOfBounds that the allocation ends before the last byte, and InvalidArgument
// that p is empty. The address may also be a pointer of a program that runs with --threads: see [Heap.Lookup].
func (h *Heap) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	return h.Memory.ReadAt(ctx, p, a)
}

// WriteAt writes p at address a, and does not retain p. It returns the index of the write in its company's log, or 0 if the holder
// of a lease has only cached the write (see [Written]).
//
// OutOfBounds means that the allocation ends before the last byte; then nothing is written. NotAllocated means that no allocation
// contains a, and InvalidArgument that p is empty. A write of up to 4 MiB (message.MaxAtomic) is atomic. A larger one is split
// into pieces, and an error may leave some of them written.
func (h *Heap) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	w, err := h.Memory.Write(ctx, p, a)
	return w.Index, err
}

// Write is like WriteAt, but its result also reports whether the bytes are in the log yet.
func (h *Heap) Write(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	return h.Memory.Write(ctx, p, a)
}

// CompareAndSwap atomically replaces the 8 bytes at a with new if they equal old. The bytes are a little-endian number, and a must
// be a multiple of 8. It returns the previous value, and whether it has swapped.
//
// It fails like WriteAt. InvalidArgument means that a is not a multiple of 8.
func (h *Heap) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	return h.Memory.CompareAndSwap(ctx, a, old, new)
}

// FetchAdd atomically adds delta to the little-endian number in the 8 bytes at a, and returns the previous value. a must be a
// multiple of 8. The sum wraps around, so adding ^uint64(0) subtracts 1. It fails like CompareAndSwap.
func (h *Heap) FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error) {
	return h.Memory.FetchAdd(ctx, a, delta)
}

// Lookup describes the allocation that contains a: its address and size, and the companies and nodes that store it. NotAllocated
// means that there is none.
//
// In the sparse heap of a program that runs with --threads, the consecutive pages that the program has touched count as an
// allocation, from the page of a on and up to 1 GiB. InvalidArgument means that several programs have touched that page.
func (h *Heap) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	return h.Memory.Lookup(ctx, a)
}

// Table lists at most limit allocations in address order, starting at from. A shorter result means that there are no more. The
// companies' leaders are asked one after another, so the list is not an atomic view. If one fails, Table returns the allocations
// listed so far with the error.
func (h *Heap) Table(ctx context.Context, from message.Addr, limit int) ([]message.Allocation, error) {
	return h.Memory.Table(ctx, from, limit)
}

// DetailedTable is like Table, but also reports the holes next to each allocation. It is meant for display. In the shell, it lists
// the last known rows of an unavailable company. It cannot read a snapshot.
func (h *Heap) DetailedTable(ctx context.Context, from message.Addr, limit int) ([]DetailedAllocation, error) {
	return h.Memory.DetailedTable(ctx, from, limit)
}

// WithHandles returns a context in which the addresses of these allocations reach nothing else. Once such an allocation has been
// freed, a request for its addresses fails with NotAllocated, and Free with AlreadyFree, even if another allocation has them
// now. The context also does what that of [WithRestoreFence] does, and replaces the handles of ctx.
//
// Every message.Allocation has its handle. WithHandles fails with NotAllocated if two of the handles overlap.
func WithHandles(ctx context.Context, handles ...message.Handle) (context.Context, error) {
	ctx = byname.Begin(ctx)
	for _, h := range handles {
		if err := byname.From(ctx).Hold(h); err != nil {
			return nil, err
		}
	}
	return ctx, nil
}

// WithRestoreFence returns a context for one operation that looks up names and then uses their addresses. It keeps the operation from
// reaching another allocation at those addresses:
//
//   - If a named allocation is freed or loses its name in between, every read, change and transaction on its bytes fails with
//     NotAllocated.
//   - If the heap is restored in between, the requests fail with Unavailable.
//
// A request that fails in this way changes nothing.
func WithRestoreFence(ctx context.Context) context.Context { return byname.Begin(ctx) }
