package memory

import (
	"context"
	"sync"

	"dmalloc/internal/client/idempotency"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/command/longread"
	"dmalloc/internal/command/multistep"
	"dmalloc/internal/core/company/span"
	"dmalloc/message"
)

// This file has the reads, writes and lookups of memory. An address normally belongs to the company whose address range contains
// it. But a spanning allocation stores its later blocks in other companies. The client learns such an allocation's block list
// from a reply with the status Elsewhere, and caches it. A transfer (a read or write of any length) is a single message if
// it fits into one, and into one block. largeread.go and largewrite.go keep the other transfers from being torn.

// Written is the result of a write.
type Written struct {
	Index uint64 // the log index of the write, or the highest of its pieces; 0 if none of it is in the log
	// WriteBack reports that some of the bytes are only cached on the node that holds the lease. They are lost if that node dies
	// before it writes them back. Sync and Release force the write-back.
	WriteBack bool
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
func (mc *Client) access(ctx context.Context, a message.Addr, n uint64, m *message.Message) (*message.Message, error) {
	answer, err := mc.accessBy(ctx, a, n, m, mc.Do)
	m.Data = nil // it belongs to the caller
	messagePool.Put(m)
	return answer, err
}

// maxRelocations is how often accessBy retries a request after a reply has corrected the location of its bytes.
const maxRelocations = 4

// accessBy is access with a custom send function. It does not recycle m.
func (mc *Client) accessBy(ctx context.Context, a message.Addr, n uint64, m *message.Message, send rpc.SendFunc) (*message.Message, error) {
	for try := 0; ; try++ {
		p, err := mc.Find(ctx, a)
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
			mc.ForgetSpan(a)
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
			mc.updateSpans(func(l *span.Lists) { again = l.Heard(a, p, answer) })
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
func (mc *Client) pieceSize(a message.Addr, n int) int {
	n = min(n, message.MaxData)
	p, err := mc.Locate(a)
	if err == nil && p.Left > 0 && uint64(n) > p.Left {
		n = int(p.Left)
	}
	return n
}

// onePiece reports whether a transfer can be tried as a single message, as nearly all can. It may still turn out to cross the end
// of a block.
func (mc *Client) onePiece(n int, a message.Addr) bool { return mc.pieceSize(a, n) == n }

// ReadAt implements client.Heap.ReadAt.
func (mc *Client) ReadAt(ctx context.Context, p []byte, a message.Addr) error {
	if len(p) == 0 {
		return message.Errorf(message.InvalidArgument, "cannot read 0 bytes at %s; the minimum size is 1 byte", a)
	}
	if scope.Active(ctx) {
		return mc.readScoped(ctx, p, a)
	}
	if a.Sparse() {
		return mc.readSparse(ctx, p, a)
	}
	if whole := longread.Containing(ctx, a, uint64(len(p))); whole != nil {
		return mc.readPart(ctx, whole, p, a)
	}
	if mc.readsLocally(ctx, a) && mc.cfg.Local.Read(a, message.Txn{}, p) { // this process is a node, and caches the pages
		return nil
	}

	if mc.onePiece(len(p), a) {
		if err := mc.readPiece(ctx, p, a); err != errCrossesBlock {
			return err
		}
	}
	return mc.readLarge(ctx, p, a)
}

// readPiece reads p with one message, or from this process's cache. It fails with errCrossesBlock if p must be split.
func (mc *Client) readPiece(ctx context.Context, p []byte, a message.Addr) error {
	if mc.readsLocally(ctx, a) { // a known part of a spanning allocation may be cached
		place, err := mc.Locate(a)
		inOneBlock := err == nil && (place.Left == 0 || uint64(len(p)) <= place.Left)
		if inOneBlock && mc.cfg.Local.Read(place.Backing, place.Txn, p) {
			return nil
		}
	}

	m := pooledMessage(message.READ)
	m.Size = uint64(len(p))
	if mc.Config.Confirm {
		m.Flags |= message.Confirm // the leader asks a majority before it answers
	}
	answer, err := mc.access(ctx, a, uint64(len(p)), m)
	if err != nil {
		return err
	}
	if len(answer.Data) != len(p) {
		return message.Errorf(message.Internal, "requested %d bytes at %s, but received %d", len(p), a, len(answer.Data))
	}
	copy(p, answer.Data)
	return nil
}

// Write implements client.Heap.Write.
func (mc *Client) Write(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	if len(p) == 0 {
		return Written{}, message.Errorf(message.InvalidArgument, "cannot write 0 bytes at %s; the minimum size is 1 byte", a)
	}
	if scope.Active(ctx) {
		return Written{}, mc.writeScoped(ctx, p, a)
	}
	if a.Sparse() {
		return Written{}, mc.writeSparse(ctx, p, a)
	}

	if mc.onePiece(len(p), a) {
		if w, err := mc.writePiece(ctx, p, a); err != errCrossesBlock {
			return w, err
		}
	}
	if len(p) <= message.MaxAtomic {
		return mc.writeAtomically(ctx, p, a)
	}

	// Check the bounds first, so that a write that does not fit writes nothing.
	ctx = multistep.Begin(ctx) // a restore between the pieces must fail the write
	if err := mc.checkBoundsCached(ctx, "write", len(p), a); err != nil {
		return Written{}, err
	}
	return mc.writePieces(ctx, p, a)
}

// writePiece writes p with one message. It fails with errCrossesBlock if p must be split.
func (mc *Client) writePiece(ctx context.Context, p []byte, a message.Addr) (Written, error) {
	m := pooledMessage(message.WRITE)
	m.Size = uint64(len(p))
	m.Data = p
	answer, err := mc.access(ctx, a, uint64(len(p)), m)
	if err != nil {
		return Written{}, err
	}
	return Written{Index: answer.Index, WriteBack: answer.Flags&message.WriteBack != 0}, nil
}

// CompareAndSwap implements client.Heap.CompareAndSwap.
func (mc *Client) CompareAndSwap(ctx context.Context, a message.Addr, old, new uint64) (current uint64, swapped bool, err error) {
	if scope.Active(ctx) {
		return mc.updateScoped(ctx, a, func(is uint64) (uint64, bool) { return new, is == old })
	}
	m := pooledMessage(message.CAS)
	message.Set(m, message.CASRequest{Old: old, New: new})
	answer, err := mc.access(ctx, a, 8, m)
	if err == errCrossesBlock {
		err = wordOutOfBounds(a)
	}
	if err != nil {
		return 0, false, err
	}
	return answer.WordReply().Old, answer.WordReply().Changed, nil
}

// FetchAdd implements client.Heap.FetchAdd.
func (mc *Client) FetchAdd(ctx context.Context, a message.Addr, delta uint64) (old uint64, err error) {
	if scope.Active(ctx) {
		old, _, err = mc.updateScoped(ctx, a, func(is uint64) (uint64, bool) { return is + delta, true })
		return old, err
	}
	m := pooledMessage(message.ADD)
	m.Value = delta
	answer, err := mc.access(ctx, a, 8, m)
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

// Lookup implements client.Heap.Lookup.
func (mc *Client) Lookup(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if a.Sparse() && scope.Snapshot(ctx) == nil {
		return mc.lookupSparse(ctx, a)
	}
	return mc.LookupStored(ctx, a)
}

// LookupStored is Lookup for the allocations that companies store.
func (mc *Client) LookupStored(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if p := scope.Snapshot(ctx); p != nil {
		return mc.lookupInSnapshot(p, a)
	}
	c, err := mc.CompanyOf(ctx, a)
	if err != nil {
		return message.Allocation{}, err
	}
	m := message.New(message.DUMP) // describes one allocation
	m.Address = a
	answer, err := mc.Ask(ctx, c, m)
	if err != nil {
		return message.Allocation{}, err
	}
	x := mc.Complete(answer.Allocation())
	x.Acks = answer.Acks()
	return x, nil
}

// readsLocally reports whether a read at a may be served from the pages that this process caches.
func (mc *Client) readsLocally(ctx context.Context, a message.Addr) bool {
	return mc.cfg.Local != nil && rpc.ReferenceAt(ctx, a) == nil
}

// PinAllocation is Lookup. Under an idempotency key it returns the first result that any repetition of the request had. TooOld
// means that the allocation's company has been restored or recovered since.
func (mc *Client) PinAllocation(ctx context.Context, a message.Addr) (message.Allocation, error) {
	if err := scope.Refuse(ctx); err != nil {
		return message.Allocation{}, err
	}
	return pinAt(ctx, mc, "allocation "+a.String(), a, func() (message.Allocation, error) { return mc.Unkeyed().Lookup(ctx, a) })
}

// pinAt calls lookUp, which describes the memory at a. Under an idempotency key, every repetition gets the first result.
func pinAt[T any](ctx context.Context, mc *Client, label string, a message.Addr, lookUp func() (T, error)) (T, error) {
	if mc.Key() == nil {
		return lookUp()
	}

	var own idempotency.Lookup[T]
	d, err := mc.Decided(ctx)
	if err != nil {
		own.Err = err
	} else {
		own.FoundIn = rpc.CompanyIn(d, a)
		own.Value, own.Err = lookUp()
	}
	return idempotency.Pin(ctx, mc.Client, label, own)
}

// AccessAt addresses m to the block that has the byte at a, and calls send. It calls send again if the block turns out to be elsewhere.
func (mc *Client) AccessAt(ctx context.Context, a message.Addr, m *message.Message, send rpc.SendFunc) (*message.Message, error) {
	return mc.accessBy(ctx, a, 1, m, send)
}
