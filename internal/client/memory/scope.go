package memory

import (
	"context"
	"encoding/binary"
	"slices"

	"dmalloc/internal/client/rpc"
	"dmalloc/internal/client/scope"
	"dmalloc/internal/core/snapshots/past"
	"dmalloc/message"
)

// This file has the memory operations for a context that carries a transaction or a snapshot (SCOPE1, in package scope).

// Transaction is a transaction as a context carries it. The context that its methods receive carries none.
type Transaction interface {
	// Join fails if the transaction has ended, or belongs to another client.
	Join(cl *rpc.Client) error
	ReadAt(ctx context.Context, p []byte, a message.Addr) error
	WriteAt(p []byte, a message.Addr) error
	Malloc(ctx context.Context, size uint64) (message.Allocation, error)
	Free(ctx context.Context, a message.Addr) error
}

// join returns the transaction that ctx carries. It fails if that transaction cannot be used through mc, or if ctx carries a
// snapshot instead.
func (mc *Client) join(ctx context.Context) (Transaction, error) {
	tx, ok := ctx.Value(scope.Key{}).(Transaction)
	if !ok {
		return nil, scope.ErrSnapshot
	}
	return tx, tx.Join(mc.Client)
}

func (mc *Client) readScoped(ctx context.Context, p []byte, a message.Addr) error {
	if snapshot := scope.Snapshot(ctx); snapshot != nil {
		return snapshot.ReadAt(p, a)
	}
	tx, err := mc.join(ctx)
	if err != nil {
		return err
	}
	return tx.ReadAt(scope.Without(ctx), p, a)
}

func (mc *Client) writeScoped(ctx context.Context, p []byte, a message.Addr) error {
	tx, err := mc.join(ctx)
	if err != nil {
		return err
	}
	return tx.WriteAt(p, a)
}

// updateScoped reads the word at a in the transaction of ctx, and stores the value that next returns, unless next returns false.
func (mc *Client) updateScoped(
	ctx context.Context,
	a message.Addr,
	next func(old uint64) (uint64, bool),
) (old uint64, stored bool, err error) {
	tx, err := mc.join(ctx)
	if err != nil {
		return 0, false, err
	}
	if a%8 != 0 {
		return 0, false, message.Errorf(message.InvalidArgument, "%s is not a multiple of 8; atomic operations require an aligned address", a)
	}

	var word [8]byte
	if err := tx.ReadAt(scope.Without(ctx), word[:], a); err != nil {
		return 0, false, err
	}
	old = binary.LittleEndian.Uint64(word[:])
	n, store := next(old)
	if !store {
		return old, false, nil
	}
	return old, true, tx.WriteAt(binary.LittleEndian.AppendUint64(nil, n), a)
}

// mallocScoped refuses options, because a transaction's allocation can have neither a name nor its own acks.
func (mc *Client) mallocScoped(ctx context.Context, size uint64, o Options) (message.Allocation, error) {
	if o != (Options{}) {
		return message.Allocation{}, scope.ErrRefused
	}
	tx, err := mc.join(ctx)
	if err != nil {
		return message.Allocation{}, err
	}
	return tx.Malloc(scope.Without(ctx), size)
}

func (mc *Client) freeScoped(ctx context.Context, a message.Addr) error {
	tx, err := mc.join(ctx)
	if err != nil {
		return err
	}
	return tx.Free(scope.Without(ctx), a)
}

// lookupInSnapshot is Lookup in a snapshot. The nodes of each block are the current owners of its company, which store the snapshot.
func (mc *Client) lookupInSnapshot(p *past.Heap, a message.Addr) (message.Allocation, error) {
	x, err := p.Find(a)
	x.Blocks = mc.withNodes(slices.Clone(x.Blocks)) // withNodes modifies its argument
	return x, err
}

// tableInSnapshot is Table in a snapshot.
func (mc *Client) tableInSnapshot(p *past.Heap, from message.Addr, limit int) (all []message.Allocation, err error) {
	for x, err := range p.Table(from) {
		if err != nil || len(all) >= limit {
			return all, err
		}
		x.Blocks = mc.withNodes(slices.Clone(x.Blocks))
		all = append(all, x)
	}
	return all, nil
}
