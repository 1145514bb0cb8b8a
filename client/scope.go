package client

import (
	"context"
	"encoding/binary"
	"slices"

	"dmalloc/client/internal/rpc"
	"dmalloc/client/internal/scope"
	"dmalloc/message"
)

// A scope is the transaction or snapshot that a context carries. This file has the memory operations for such a context (SCOPE1,
// in internal/scope). The public methods call them, and they remove the scope from ctx before they send requests of their own.

// join returns the transaction that ctx carries. It fails if that transaction cannot be used through h, or if ctx carries a
// snapshot instead.
func (h *Heap) join(ctx context.Context) (*Tx, error) {
	tx := txOf(ctx)
	switch {
	case tx == nil:
		return nil, errSnapshot
	case tx.h != h:
		return nil, message.Errorf(message.InvalidArgument, "the transaction belongs to a different Heap; use the Heap that started it")
	}
	return tx, tx.usable()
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

// unscoped returns the context for a session's own requests. ctx may carry the session's transaction, but no other scope.
func (s *Session) unscoped(ctx context.Context) (context.Context, error) {
	if txOf(ctx) == s.tx {
		return scope.Without(ctx), nil
	}
	return ctx, scope.Refuse(ctx)
}

// catalog returns a directory with the tables as of the snapshot in ctx, or with the current ones if ctx has no snapshot. A
// context with a transaction is refused, because its commit could not check that the list of tables is unchanged.
func (h *Heap) catalog(ctx context.Context) (*message.Directory, error) {
	if p := snapshotOf(ctx); p != nil {
		return &message.Directory{Tables: p.Record.Tables}, nil
	}
	return rpc.ListDirectory(ctx, caller{h})
}

func (h *Heap) readScoped(ctx context.Context, p []byte, a message.Addr) error {
	if past := snapshotOf(ctx); past != nil {
		return past.ReadAt(p, a)
	}
	tx, err := h.join(ctx)
	if err != nil {
		return err
	}
	return tx.readAt(scope.Without(ctx), p, a)
}

func (h *Heap) writeScoped(ctx context.Context, p []byte, a message.Addr) error {
	tx, err := h.join(ctx)
	if err != nil {
		return err
	}
	return tx.WriteAt(p, a)
}

// updateScoped reads the word at a in the transaction of ctx, and stores the value that next returns, unless next returns false.
func (h *Heap) updateScoped(
	ctx context.Context,
	a message.Addr,
	next func(old uint64) (uint64, bool),
) (old uint64, stored bool, err error) {
	tx, err := h.join(ctx)
	if err != nil {
		return 0, false, err
	}
	if a%8 != 0 {
		return 0, false, message.Errorf(message.InvalidArgument, "%s is not a multiple of 8; atomic operations require an aligned address", a)
	}

	var word [8]byte
	if err := tx.readAt(scope.Without(ctx), word[:], a); err != nil {
		return 0, false, err
	}
	old = binary.LittleEndian.Uint64(word[:])
	n, store := next(old)
	if !store {
		return old, false, nil
	}
	return old, true, tx.Store(a, n)
}

// mallocScoped refuses options, because a transaction's allocation can have neither a name nor its own acks.
func (h *Heap) mallocScoped(ctx context.Context, size uint64, o MallocOptions) (message.Allocation, error) {
	if o != (MallocOptions{}) {
		return message.Allocation{}, scope.ErrRefused
	}
	tx, err := h.join(ctx)
	if err != nil {
		return message.Allocation{}, err
	}
	return tx.malloc(scope.Without(ctx), size)
}

func (h *Heap) freeScoped(ctx context.Context, a message.Addr) error {
	tx, err := h.join(ctx)
	if err != nil {
		return err
	}
	return tx.free(scope.Without(ctx), a)
}

// lookupInSnapshot is Lookup in a snapshot. The nodes of each block are the current owners of its company, which store the snapshot.
func (h *Heap) lookupInSnapshot(p *Past, a message.Addr) (message.Allocation, error) {
	x, err := p.Find(a)
	x.Blocks = h.withNodes(slices.Clone(x.Blocks)) // withNodes modifies its argument
	return x, err
}

// tableInSnapshot is Table in a snapshot.
func (h *Heap) tableInSnapshot(p *Past, from message.Addr, limit int) (all []message.Allocation, err error) {
	for x, err := range p.Table(from) {
		if err != nil || len(all) >= limit {
			return all, err
		}
		x.Blocks = h.withNodes(slices.Clone(x.Blocks))
		all = append(all, x)
	}
	return all, nil
}
