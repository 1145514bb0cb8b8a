package client

import (
	"context"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/message"
)

// A transaction needs the address of a new block before it commits. So it reserves space (memory.Reservations), and its commit turns
// that into allocations (TakeBlock). A company reclaims a reservation whose transaction has gone silent, so a client that dies leaks
// nothing.

// Malloc allocates size bytes, all zero, in one company. They are reserved for as long as the transaction is open, and
// freed if it does not commit. If the program dies, or cannot reach the company for 30 seconds, the reservation lapses.
func (tx *Tx) Malloc(size uint64) (message.Addr, error) {
	x, err := tx.malloc(tx.ctx, size)
	return x.Address, err
}

func (tx *Tx) malloc(ctx context.Context, size uint64) (message.Allocation, error) {
	if err := tx.usable(); err != nil {
		return message.Allocation{}, err
	}
	if tx.session != nil {
		return tx.session.malloc(ctx, size, MallocOptions{})
	}

	if tx.reserved == nil {
		const interactive = false
		tx.reserved = tx.h.Memory.NewReservations(interactive)
	}
	b, err := tx.reserved.Block(ctx, size, message.AcksDefault)
	if err == nil {
		tx.take(b)
	}
	return b.Allocation, err
}

// take adds the item that allocates a reserved block.
func (tx *Tx) take(b memory.ReservedBlock) {
	item := message.Item{Kind: message.TakeBlock, Of: b.Txn, Size: b.Size}
	tx.items = append(tx.items, txItem{Item: item, at: b.Address, serial: b.Handle.Serial})
}

// reservationAt returns the TakeBlock item of the reserved block that contains a, or nil if there is none.
func (tx *Tx) reservationAt(a message.Addr) *txItem {
	for _, i := range tx.blocksNear(a, a+1) {
		if x := &tx.items[i]; x.Kind == message.TakeBlock && x.at <= a && uint64(a-x.at) < x.Size {
			return x
		}
	}
	return nil
}

// reachedBy reports whether x, a TakeBlock item, is the block that ctx means by the address a. It is not if ctx has the handle of an
// earlier allocation there. No company checks that for a read of a reserved block.
func (x *txItem) reachedBy(ctx context.Context, a message.Addr) bool {
	r := rpc.ReferenceAt(ctx, a)
	return r == nil || r.Serial == 0 || r.Serial == x.serial
}

// releaseReservations gives back the space that the transaction has reserved, unless its commit has allocated that.
func (tx *Tx) releaseReservations() { tx.reserved.Release(tx.ctx, nil) }
