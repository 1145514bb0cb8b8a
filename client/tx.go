package client

import (
	"context"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"time"

	"dmalloc/internal/client/commit"
	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// This file implements optimistic transactions. A transaction takes no locks while it runs. It records each read as a check, and
// buffers each change; both are items. Its commit (txcommit.go) groups them by company, and passes them to package commit.
//
// Two functions retry a transaction after a conflict. Atomically, below, runs the caller's function again. commitOnce is for a
// transaction that must be applied at most once even if its caller repeats it, such as a keyed one or a Session.

// Tx is an optimistic transaction while its function runs: see Heap.Atomically. It records its reads and buffers its changes, and
// the commit validates the reads. Only that function's goroutine may use it.
//
// A Tx is also a context. A method that receives it, or a context derived from it, takes part in the transaction or fails with
// InvalidArgument. The package comment lists the methods that take part.
type Tx struct {
	h     *Heap
	ctx   context.Context //nolint:containedctx // it lives for one call of Atomically
	items []txItem
	index txIndex // see indexed

	planned *message.Directory // the directory with which its first key was encoded
	ended   bool               // its function has returned
	session *Session           // the session that it belongs to, if any

	// reserved is the space for its new blocks, or nil. An attempt to commit a Session has none: that space outlives the attempt.
	reserved *memory.Reservations

	// These are set only in an attempt of commitOnce.
	steps     *commit.Steps
	readsKeys bool // the items depend on reads, so a repetition may build others
}

// txItem is one check or change of a transaction. Items are kept in program order.
//
// at is the address that the program has used. In an allocation that spans companies, a company may store those bytes at another
// address, the backing address. Tx.parts translates the one to the other.
type txItem struct {
	message.Item
	at      message.Addr
	company message.CompanyID  // where a key is stored; 0 for an item about memory
	named   *message.Reference // the lookup from which at came, or nil
	serial  uint64             // of the block that a TakeBlock allocates
}

// txRefreshDelay is the step of commit.Backoff at which Atomically also refreshes the directory. Repeated conflicts may mean that a
// namespace has become read-only, which the client learns only from the directory.
const txRefreshDelay = 8 * time.Millisecond

// Atomically runs f, which reads and changes the heap through tx. It applies all of f's changes atomically, and only if everything
// that f has read is still unchanged. f may run several times, so it should have no other side effects. If f returns an error,
// Atomically changes nothing and returns that error, unless it cannot validate what f has read: then it returns the reason.
//
// A transaction can have 16,384 checks and changes, and 4 MiB (message.MaxTxItems and MaxTxBytes). Conflict means that others kept
// changing what f had read until ctx ended. The text of Timeout and Unavailable says whether the transaction may have committed.
func (h *Heap) Atomically(ctx context.Context, f func(tx *Tx) error) error {
	if err := scope.Refuse(ctx); err != nil {
		return err
	}

	for delay := commit.Backoff.First; ; delay = commit.Backoff.Next(delay) {
		tx := &Tx{h: h, ctx: ctx}
		userErr, err := tx.run(f)
		if err == nil {
			return userErr
		}

		code := message.CodeOf(err)
		aborted := code == message.Aborted // by clients that it blocked, or by a restore
		conflict := code == message.Conflict
		if !aborted && !conflict {
			return err
		}

		if aborted || delay == txRefreshDelay {
			tx.h.RPC.Refresh(ctx)
		}
		if lost := tx.lostLock(); lost != nil { // no retry can succeed
			return lost
		}
		if !wait.Sleep(ctx, rand.N(delay)) {
			return err
		}
	}
}

// run makes one attempt of Atomically. It returns the errors of f and of the commit.
func (tx *Tx) run(f func(tx *Tx) error) (userErr, commitErr error) {
	defer tx.releaseReservations() // also if f panics, or they would be renewed forever

	userErr = f(tx)
	tx.ended = true
	if userErr != nil { // discard the changes, and keep only the checks
		tx.releaseReservations()
		tx.items = slices.DeleteFunc(tx.items, func(x txItem) bool { return x.Changes() })
		tx.index = txIndex{}
	}
	return userErr, tx.commit() // validate even if f failed: its error means nothing if its reads were inconsistent
}

// ReadAt reads len(p) bytes at a. It sees the transaction's own changes.
func (tx *Tx) ReadAt(p []byte, a message.Addr) error { return tx.readAt(tx.ctx, p, a) }

func (tx *Tx) readAt(ctx context.Context, p []byte, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if len(p) == 0 || len(p) > message.MaxData {
		return message.Errorf(message.InvalidArgument, "a read in a transaction must be 1 to %d bytes, not %d", message.MaxData, len(p))
	}

	// Widen the range to whole words where the transaction adds to one, because a sum needs the whole word.
	from, to := a, a+message.Addr(len(p))
	changes := tx.writesNear(from, to) // indexes into tx.items
	for _, i := range changes {
		x := &tx.items[i]
		if x.Kind == message.AddWord && x.at < to && from < x.at+8 {
			from = min(from, x.at)
			to = max(to, x.at+8)
		}
	}

	// Memory that this transaction has allocated is private and zero. Any other is read, and checked again by the commit.
	b := make([]byte, to-from)
	allocatesRange := func(i int) bool {
		x := &tx.items[i]
		inside := x.at <= from && uint64(to-x.at) <= x.Size
		return x.Kind == message.TakeBlock && inside && x.reachedBy(ctx, a) // TakeBlock is an allocation
	}
	if !slices.ContainsFunc(tx.blocksNear(from, to), allocatesRange) {
		if err := tx.h.ReadAt(ctx, b, from); err != nil {
			return err
		}
		tx.add(message.Item{Kind: message.CheckBytes, Size: uint64(len(b)), Data: slices.Clone(b)}, from)
	}

	// Overlay the transaction's own writes and additions.
	for _, i := range changes {
		tx.items[i].apply(b, from)
	}
	copy(p, b[a-from:])
	return nil
}

// add appends a check or change of the memory at the address at.
func (tx *Tx) add(x message.Item, at message.Addr) {
	item := txItem{Item: x, at: at}
	if x.Kind != message.TakeBlock { // a new allocation cannot have come from a name
		item.named = rpc.ReferenceAt(tx.ctx, at)
	}
	tx.items = append(tx.items, item)
}

// apply applies a buffered change to b, which holds the bytes that start at from.
func (x *txItem) apply(b []byte, from message.Addr) {
	end := from + message.Addr(len(b))
	switch {
	case x.Kind == message.SetBytes && x.at < end && from < x.at+message.Addr(len(x.Data)):
		if x.at >= from {
			copy(b[x.at-from:], x.Data)
		} else {
			copy(b, x.Data[from-x.at:])
		}
	case x.Kind == message.AddWord && x.at >= from && x.at < end:
		word := b[x.at-from:][:8]
		binary.LittleEndian.PutUint64(word, binary.LittleEndian.Uint64(word)+x.Value)
	}
}

// WriteAt writes p at a when the transaction commits.
func (tx *Tx) WriteAt(p []byte, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if len(p) == 0 || len(p) > message.MaxData {
		return message.Errorf(message.InvalidArgument, "a write in a transaction must be 1 to %d bytes, not %d", message.MaxData, len(p))
	}
	tx.add(message.Item{Kind: message.SetBytes, Data: slices.Clone(p)}, a)
	return nil
}

// Load reads the 8 bytes at a, a little-endian number.
func (tx *Tx) Load(a message.Addr) (uint64, error) {
	var word [8]byte
	err := tx.ReadAt(word[:], a)
	return binary.LittleEndian.Uint64(word[:]), err
}

// Store writes n to the 8 bytes at a when the transaction commits.
func (tx *Tx) Store(a message.Addr, n uint64) error {
	return tx.WriteAt(binary.LittleEndian.AppendUint64(nil, n), a)
}

// Add adds delta to the 8 bytes at a, a multiple of 8. It reads nothing, so a concurrent change of those bytes does not invalidate
// the transaction.
func (tx *Tx) Add(a message.Addr, delta uint64) error {
	if err := tx.usable(); err != nil {
		return err
	}
	if a%8 != 0 {
		return message.Errorf(message.InvalidArgument, "%s is not a multiple of 8; `add` requires an aligned address", a)
	}
	tx.add(message.Item{Kind: message.AddWord, Value: delta}, a)
	return nil
}

// Free frees the allocation that starts at a. One that spans companies cannot be freed in a transaction.
func (tx *Tx) Free(a message.Addr) error { return tx.free(tx.ctx, a) }

func (tx *Tx) free(ctx context.Context, a message.Addr) error {
	if err := tx.usable(); err != nil {
		return err
	}
	lookup := tx.h.Memory.LookupStored
	reserved := tx.reservationAt(a)
	freesOwnBlock := tx.session != nil && reserved != nil && reserved.reachedBy(ctx, a)
	if freesOwnBlock {
		lookup = tx.session.Lookup
	}
	x, err := lookup(ctx, a)
	if err != nil {
		return err
	}
	if x.Address != a {
		return message.Errorf(message.InvalidArgument, "%s is inside the allocation that starts at %s; free the start address instead", a, x.Address)
	}

	if freesOwnBlock {
		tx.session.freeReserved(reserved)
		return nil
	}
	tx.h.runs.Report(ctx) // the company may not know yet that a node has handed out this block
	tx.add(message.Item{Kind: message.FreeBlock, Size: x.Size}, a)
	return nil
}

// usable refuses a transaction that has ended. A change added to it would be lost without an error.
func (tx *Tx) usable() error {
	s := tx.session
	sessionEnded := s != nil && s.ended
	switch {
	case tx.ended || sessionEnded:
		return message.Errorf(message.InvalidArgument, "the transaction has ended; start a new one")
	case s != nil && s.inDoubt: // the outcome of the session's Commit is unknown
		return message.Errorf(message.InvalidArgument, "cannot add to the transaction, because it may already have committed; commit again, which is safe to retry")
	}
	return nil
}
