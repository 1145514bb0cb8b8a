package client

import (
	"context"
	"sync"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/internal/command/longread"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// This file has the reads, writes and lookups of memory. An address normally belongs to the company whose address range contains
// it. But a spanning allocation stores its later blocks in other companies. The client learns such an allocation's block list
// from a reply with the status Elsewhere, and caches it. A transfer (a read or write of any length) is a single message if
// it fits into one, and into one block. largeread.go and largewrite.go keep the other transfers from being torn.

// locate returns where the byte at an address is stored, using the cached block lists of spanning allocations.
func (h *Heap) locate(a message.Addr) (span.Place, error) {
	if h.hasSpans.Load() { // most clients have none, and skip the lock
		h.mu.Lock()
		p, ok := h.spans.Find(a)
		h.mu.Unlock()
		if ok {
			return p, nil
		}
	}
	c, ok := a.Company()
	if !ok || h.directory().Company(c) == nil {
		return span.Place{}, h.outsideHeapError(a)
	}
	return span.Place{Company: c, Backing: a}, nil
}

// updateSpans calls f to change the cached block lists.
func (h *Heap) updateSpans(f func(*span.Lists)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	f(&h.spans)
	h.hasSpans.Store(h.spans.Len() > 0)
}

// forgetSpan drops the cached block list that contains an address.
func (h *Heap) forgetSpan(a message.Addr) { h.updateSpans(func(l *span.Lists) { l.Forget(a) }) }

// outsideHeapError returns the error for an address that is in no company's window (address range).
func (h *Heap) outsideHeapError(a message.Addr) error {
	if a >= message.PrivateBase && a < message.PrivateBase+message.PrivateSize {
		return message.Errorf(message.Forbidden, "%s is in the address range of programs' private heaps, which other clients cannot access; run `maps` to list them", a)
	}
	if a.Sparse() {
		return message.Errorf(message.NotAllocated, "%s is in the address range of programs that run with --threads, which supports "+
			"only single reads and writes, outside transactions and snapshots; use `r` or `w`", a)
	}
	last := message.CompanyID(max(1, len(h.directory().Companies)-1))
	return message.Errorf(message.NotAllocated, "%s is outside the heap, which spans %s to %s", a, message.Addr(message.HeapBase), last.Limit()-1)
}

// messagePool recycles the messages of access. Neither a carrier nor a request retains a message after the request has ended.
var messagePool = sync.Pool{New: func() any { return new(message.Message) }}

// pooledMessage is message.New for a message that is passed to access.
func pooledMessage(op message.Op) *message.Message {
	m := messagePool.Get().(*message.Message)
	*m = message.Message{Op: op, Source: message.NoNode, Target: message.NoNode, Final: message.NoNode}
	return m
}

// access sends an operation on n bytes at a to the company that stores them, and returns m to messagePool. If the reply corrects
// the location, access updates its cache and retries a few times: the allocation may have been freed and its addresses reused.
func (h *Heap) access(ctx context.Context, a message.Addr, n uint64, m *message.Message) (*message.Message, error) {
	answer, err := h.accessBy(ctx, a, n, m, h.do)
	m.Data = nil // it belongs to the caller
	messagePool.Put(m)
	return answer, err
}

// maxRelocations is how often accessBy retries a request after a reply has corrected the location of its bytes.
const maxRelocations = 4

// accessBy is access with a custom send function. It does not recycle m.
func (h *Heap) accessBy(ctx context.Context, a message.Addr, n uint64, m *message.Message, send sendFunc) (*message.Message, error) {
	for try := 0; ; try++ {
		p, err := h.find(ctx, a)
		if err != nil {
			return nil, err
		}

		crossesBlock := p.Left > 0 && n > p.Left // Left is 0 if no cached block list covers a
		if crossesBlock {
			// Have the caller split the piece, unless this is the allocation's last block and the list may be stale.
			if try > 0 || !p.Last() {
				return nil, errCrossesBlock
			}
			// The bytes extend past the cached end of the allocation. A longer one may have replaced it, so ask the company.
			h.forgetSpan(a)
			continue
		}

		p.Address(m) // fills in the address at which p.Company has the bytes
		answer, err := send(ctx, p.Company, m)
		if err != nil {
			return nil, err
		}

		// Either status may mean that the cached location is wrong. l.Heard corrects the cache, and reports whether to retry.
		if answer.Status == message.Elsewhere || answer.Status == message.NotAllocated {
			again := false
			h.updateSpans(func(l *span.Lists) { again = l.Heard(a, p, answer) })
			if again && try < maxRelocations {
				continue
			}
		}
		return answer, answer.Err()
	}
}

// errCrossesBlock tells the caller of access to split its piece at the end of the block.
var errCrossesBlock = message.Errorf(message.Internal, "the range crosses the end of a block")

// pieceSize returns the size of the next piece of a transfer: at most MaxData, and not past the end of a known block.
func (h *Heap) pieceSize(a message.Addr, n int) int {
	n = min(n, message.MaxData)
	p, err := h.locate(a)
	if err == nil && p.Left > 0 && uint64(n) > p.Left {
		n = int(p.Left)
	}
	return n
}

// onePiece reports whether a transfer can be tried as a single message, as nearly all can. It may still turn out to cross the end
// of a block.
func (h *Heap) onePiece(n int, a message.Addr) bool { return h.pieceSize(a, n) == n }

// pieceFunc reads or writes one piece of a transfer: the bytes p at address a.
type pieceFunc func(ctx context.Context, p []byte, a message.Addr) error

// transfer runs do on each piece of p, several at once, and returns the first error by address.
func (h *Heap) transfer(ctx context.Context, p []byte, a message.Addr, do pieceFunc) error {
	if err := h.checkSpanBounds(ctx, len(p), a); err != nil {
		return err
	}
	if len(p) <= message.MaxData { // one piece, or two if it crosses the end of a block: not worth any goroutines
		return h.transferPiece(ctx, p, a, do)
	}

	// Start the pieces in address order. slots is a semaphore that limits how many are in flight.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var (
		wg    sync.WaitGroup
		first firstFailure
		slots = make(chan struct{}, h.cfg.Window)
	)
	for len(p) > 0 && ctx.Err() == nil {
		n := h.pieceSize(a, len(p))
		piece, from := p[:n], a
		p = p[n:]
		a += message.Addr(n)

		slots <- struct{}{}
		wg.Go(func() {
			defer func() { <-slots }()
			if err := h.transferPiece(ctx, piece, from, do); err != nil {
				first.note(from, err)
				cancel() // stop the other pieces
			}
		})
	}
	wg.Wait()

	if first.err != nil {
		h.transfers.reset() // the remembered bounds checks may be out of date
		return first.err
	}
	if len(p) > 0 { // ctx ended before all pieces were started
		return message.Errorf(message.Canceled, "canceled")
	}
	return nil
}

// firstFailure keeps the error of the piece with the lowest address. One failure cancels the other pieces, so any other error takes
// precedence over a cancellation.
type firstFailure struct {
	mu  sync.Mutex
	err error
	at  message.Addr
}

func (f *firstFailure) note(at message.Addr, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()

	canceled := message.CodeOf(err) == message.Canceled
	if f.err != nil && canceled {
		return
	}
	if f.err == nil || at < f.at || message.CodeOf(f.err) == message.Canceled {
		f.err = err
		f.at = at
	}
}

// checkSpanBounds refuses a transfer that extends past the end of its spanning allocation, because the following bytes may belong
// to another allocation. The cached block list may be stale, so it asks the company before it refuses. Without a cached list, the
// company checks the bounds itself.
func (h *Heap) checkSpanBounds(ctx context.Context, n int, a message.Addr) error {
	p, err := h.locate(a)
	if err != nil || p.Left == 0 || Fits(p.Whole, "", a, uint64(n)) == nil { // p.Whole is the allocation of the cached list
		return nil
	}
	h.forgetSpan(a)
	return h.checkBounds(ctx, "transfer", n, a)
}

// transferPiece transfers one piece, and splits it further if it turns out to cross block boundaries.
func (h *Heap) transferPiece(ctx context.Context, p []byte, a message.Addr, do pieceFunc) error {
	for len(p) > 0 {
		if err := h.checkSpanBounds(ctx, len(p), a); err != nil {
			return err
		}
		n := h.pieceSize(a, len(p))
		if n < len(p) {
			ctx = multistep.Begin(ctx) // a restore between the pieces must fail the transfer
		}
		err := do(ctx, p[:n], a)
		if err == errCrossesBlock {
			continue // the block list has just become known
		}
		if err != nil {
			return err
		}
		p = p[n:]
		a += message.Addr(n)
	}
	return nil
}

// ReadAt reads len(p) bytes at address a into p. It returns one state of those bytes, whatever their number. After an error, the
// content of p is undefined.
//
// Conflict means that the bytes kept changing during a read of more than 4 MiB (message.MaxAtomic), or in several companies at once.
// NotAllocated means that no allocation contains a, OutOfBounds that the allocation ends before the last byte, and InvalidArgument
// that p is empty. The address may also be a pointer of a program that runs with --threads: see [Heap.Lookup].
func (h *Heap) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	if len(p) == 0 {
		return message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the minimum size is 1 byte", a)
	}
	if scope.Active(ctx) {
		return h.readScoped(ctx, p, a)
	}
	if a.Sparse() {
		return h.readSparse(ctx, p, a)
	}
	if whole := longread.Containing(ctx, a, uint64(len(p))); whole != nil {
		return h.readPart(ctx, whole, p, a)
	}
	if h.readsLocally(ctx, a) && h.cfg.Local.Read(a, message.Txn{}, p) { // this process is a node, and caches the pages
		return nil
	}

	if h.onePiece(len(p), a) {
		if err := h.readPiece(ctx, p, a); err != errCrossesBlock {
			return err
		}
	}
	return h.readLarge(ctx, p, a)
}

// readPiece reads p with one message, or from this process's cache. It fails with errCrossesBlock if p must be split.
func (h *Heap) readPiece(ctx context.Context, p []byte, a message.Addr) error {
	if h.readsLocally(ctx, a) { // a known part of a spanning allocation may be cached
		place, err := h.locate(a)
		inOneBlock := err == nil && (place.Left == 0 || uint64(len(p)) <= place.Left)
		if inOneBlock && h.cfg.Local.Read(place.Backing, place.Txn, p) {
			return nil
		}
	}

	m := pooledMessage(message.READ)
	m.Size = uint64(len(p))
	if h.cfg.Confirm {
		m.Flags |= message.Confirm // the leader asks a majority before it answers
	}
	answer, err := h.access(ctx, a, uint64(len(p)), m)
	if err != nil {
		return err
	}
	if len(answer.Data) != len(p) {
		return message.Errorf(message.Internal, "requested %d bytes at %s, but received %d", len(p), a, len(answer.Data))
	}
	copy(p, answer.Data)
	return nil
}

// WriteAt writes p at address a, and does not retain p. It returns the index of the write in its company's log, or 0 if the holder
// of a lease has only cached the write (see [Written]).
//
// OutOfBounds means that the allocation ends before the last byte; then nothing is written. NotAllocated means that no allocation
// contains a, and InvalidArgument that p is empty. A write of up to 4 MiB (message.MaxAtomic) is atomic. A larger one is split
// into pieces, and an error may leave some of them written.
func (h *Heap) WriteAt(ctx context.Context, p []byte, a message.Addr) (uint64, error) {
	w, err := h.Write(ctx, p, a)
	return w.Index, err
}

// Write is like WriteAt, but its result also reports whether the bytes are in the log yet.
func (h *Heap) Write(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	if len(p) == 0 {
		return Written{}, message.Errorf(message.InvalidArgument, "cannot write 0 bytes at %s; the minimum size is 1 byte", a)
	}
	if scope.Active(ctx) {
		return Written{}, h.writeScoped(ctx, p, a)
	}
	if a.Sparse() {
		return Written{}, h.writeSparse(ctx, p, a)
	}

	if h.onePiece(len(p), a) {
		if w, err := h.writePiece(ctx, p, a); err != errCrossesBlock {
			return w, err
		}
	}
	if len(p) <= message.MaxAtomic {
		return h.writeAtomically(ctx, p, a)
	}

	// Check the bounds first, so that a write that does not fit writes nothing.
	ctx = multistep.Begin(ctx) // a restore between the pieces must fail the write
	if err := h.checkBoundsCached(ctx, "write", len(p), a); err != nil {
		return Written{}, err
	}
	return h.writePieces(ctx, p, a)
}

// writePiece writes p with one message. It fails with errCrossesBlock if p must be split.
func (h *Heap) writePiece(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	m := pooledMessage(message.WRITE)
	m.Size = uint64(len(p))
	m.Data = p
	answer, err := h.access(ctx, a, uint64(len(p)), m)
	if err != nil {
		return Written{}, err
	}
	return Written{Index: answer.Index, WriteBack: answer.Flags&message.WriteBack != 0}, nil
}

// writePieces writes p in several pieces, and combines their results.
func (h *Heap) writePieces(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	var (
		mu      sync.Mutex
		w       Written
		started bool // a piece may have been written
	)
	err := h.transfer(ctx, p, a, func(ctx context.Context, p []byte, a message.Addr) error {
		one, err := h.writePiece(ctx, p, a)
		refused := err == errCrossesBlock || multistep.HadNoEffect(err)

		mu.Lock()
		w.Index = max(w.Index, one.Index)
		w.WriteBack = w.WriteBack || one.WriteBack
		started = started || !refused
		mu.Unlock()
		return err
	})
	if started { // the error of one piece must not claim that nothing was changed
		err = multistep.InterruptedWrite(err, "some of the bytes may have been written")
	}
	return w, err
}

// CompareAndSwap atomically replaces the 8 bytes at a with new if they equal old. The bytes are a little-endian number, and a must
// be a multiple of 8. It returns the previous value, and whether it has swapped.
//
// It fails like WriteAt. InvalidArgument means that a is not a multiple of 8.
func (h *Heap) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	if scope.Active(ctx) {
		return h.updateScoped(ctx, a, func(is uint64) (uint64, bool) { return new, is == old })
	}
	m := pooledMessage(message.CAS)
	message.Set(m, message.CASRequest{Old: old, New: new})
	answer, err := h.access(ctx, a, 8, m)
	if err == errCrossesBlock {
		err = wordOutOfBounds(a)
	}
	if err != nil {
		return 0, false, err
	}
	return answer.WordReply().Old, answer.WordReply().Changed, nil
}

// FetchAdd atomically adds delta to the little-endian number in the 8 bytes at a, and returns the previous value. a must be a
// multiple of 8. The sum wraps around, so adding ^uint64(0) subtracts 1. It fails like CompareAndSwap.
func (h *Heap) FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error) {
	if scope.Active(ctx) {
		old, _, err = h.updateScoped(ctx, a, func(is uint64) (uint64, bool) { return is + delta, true })
		return old, err
	}
	m := pooledMessage(message.ADD)
	m.Value = delta
	answer, err := h.access(ctx, a, 8, m)
	if err == errCrossesBlock {
		err = wordOutOfBounds(a)
	}
	if err != nil {
		return 0, err
	}
	return answer.WordReply().Old, nil
}

// wordOutOfBounds returns the error for a word that crosses the end of a block. Blocks meet at page boundaries, so that can only be
// the end of the allocation.
func wordOutOfBounds(a message.Addr) error {
	return message.Errorf(message.OutOfBounds, "the 8 bytes at %s extend past the end of the allocation; run `who %s` to see its size", a, a)
}

// Lookup describes the allocation that contains a: its address and size, and the companies and nodes that store it. NotAllocated
// means that there is none.
//
// In the sparse heap of a program that runs with --threads, the consecutive pages that the program has touched count as an
// allocation, from the page of a on and up to 1 GiB. InvalidArgument means that several programs have touched that page.
func (h *Heap) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if a.Sparse() && snapshotOf(ctx) == nil {
		return h.lookupSparse(ctx, a)
	}
	return h.lookupStored(ctx, a)
}

// lookupStored is Lookup for the allocations that companies store.
func (h *Heap) lookupStored(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if p := snapshotOf(ctx); p != nil {
		return h.lookupInSnapshot(p, a)
	}
	c, err := h.companyOf(ctx, a)
	if err != nil {
		return message.Allocation{}, err
	}
	m := message.New(message.DUMP) // describes one allocation
	m.Address = a
	answer, err := rpc.Ask(ctx, caller{h}, c, m)
	if err != nil {
		return message.Allocation{}, err
	}
	x := h.allocationIn(answer)
	x.Acks = answer.Acks()
	return x, nil
}

// withNodes fills in the owners of each block.
func (h *Heap) withNodes(blocks []message.Block) []message.Block {
	d := h.directory()
	for i := range blocks {
		if c := d.Company(blocks[i].Company); c != nil {
			blocks[i].Nodes = c.OwnerNodes()
		}
	}
	return blocks
}

// withBehind fills in each block's backing address (Block.Behind) from the cache, where it can. Listings do not include it.
func (h *Heap) withBehind(blocks []message.Block) []message.Block {
	if len(blocks) == 0 {
		return blocks
	}
	blocks[0].Behind = blocks[0].Address // the home company stores the first block at its own address
	if len(blocks) == 1 {
		return blocks
	}
	for i, b := range blocks {
		// Use a cached block only if it matches the listed one.
		if p, err := h.locate(b.Address); err == nil && p.Company == b.Company && p.Left == b.Size {
			blocks[i].Behind = p.Backing
		}
	}
	return blocks
}
