package client

import (
	"context"
	"maps"
	"slices"
	"sync"

	"dmalloc/internal/client/memory"
	"dmalloc/internal/client/rpc"
	"dmalloc/internal/sys/wait"
	"dmalloc/message"
)

// A transaction needs the address of a new block before it commits. So it reserves the block (RESERVE), and its commit turns the
// reservation into an allocation (TakeBlock). A company reclaims a reservation whose transaction has gone silent, so a client that
// dies leaks nothing.

// Malloc allocates size bytes, all zero, in one company. They are freed if the transaction does not commit.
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
	return tx.reserve(ctx, size, message.AcksDefault)
}

// reserve reserves a block, and adds the item that allocates it.
func (tx *Tx) reserve(ctx context.Context, size uint64, acks message.Acks) (message.Allocation, error) {
	var owner message.ClientID
	if tx.session != nil {
		owner = tx.session.renewer.id
	}
	r, err := tx.h.Memory.Reserve(ctx, size, acks, owner)
	if err == nil {
		take := message.Item{Kind: message.TakeBlock, Of: r.Txn, Size: size}
		tx.items = append(tx.items, txItem{Item: take, at: r.Address, serial: r.Handle.Serial})
	}
	return r.Allocation, err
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

// releaseReservations releases the space reserved by a transaction that does not commit. Those that it cannot reach expire. It
// leaves the reservations of a Session, which outlive each attempt to commit it.
func (tx *Tx) releaseReservations() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(tx.ctx), rpc.CleanupTimeout)
	defer cancel()
	for _, x := range tx.items {
		if c, ok := x.at.Company(); ok && x.Kind == message.TakeBlock && !x.Of.Renewable() {
			_ = tx.h.RPC.SendTxnOp(ctx, c, message.ABORT, x.Of) // Of identifies the reservation
		}
	}
}

// renewInterval leaves time for several renewals to fail before a reservation lapses.
const renewInterval = message.ReservationTTL / 6

// renewer keeps the reservations of a Session from lapsing. Its goroutine runs from the first reservation until stop is called, or
// until the client is closed.
type renewer struct {
	h      *Heap
	id     message.ClientID   // the Txn.Client of all the reservations
	cancel context.CancelFunc // stops the goroutine; nil until it has started

	mu        sync.Mutex // guards companies
	companies map[message.CompanyID]bool
}

func newRenewer(h *Heap) *renewer {
	return &renewer{h: h, id: rpc.NewID(), companies: map[message.CompanyID]bool{}}
}

// keep renews the reservations in company c from now on.
func (r *renewer) keep(c message.CompanyID) {
	r.mu.Lock()
	r.companies[c] = true
	r.mu.Unlock()

	if r.cancel == nil {
		r.cancel = r.h.RPC.Keep(r.run)
	}
}

func (r *renewer) run(ctx context.Context) {
	all := memory.RenewableTxn(r.id, 0) // stands for all reservations of its client ID
	for wait.Sleep(ctx, renewInterval) {
		r.mu.Lock()
		companies := slices.Sorted(maps.Keys(r.companies))
		r.mu.Unlock()

		round, cancel := context.WithTimeout(ctx, renewInterval)
		// The next round makes up for a failure. If a reservation lapses, the commit reports it.
		_ = wait.Each(companies, func(c message.CompanyID) error { return r.h.RPC.SendTxnOp(round, c, message.LOOK, all) })
		cancel()
	}
}

func (r *renewer) stop() {
	if r.cancel != nil {
		r.cancel()
	}
}
