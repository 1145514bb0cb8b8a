package client

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"dmalloc/client/internal/idempotency"
	"dmalloc/client/internal/rpc"
	"dmalloc/internal/command/scatter"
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

// reserve reserves a block in the first company that has the space, and adds the item that allocates it.
func (tx *Tx) reserve(ctx context.Context, size uint64, acks message.Acks) (message.Allocation, error) {
	ctx = fenceIfKeyed(ctx, tx.h) // under an idempotency key, fail if the heap is restored meanwhile

	var alarm error // the first refusal that a nearly full disk has caused
	for tried := map[message.CompanyID]bool{}; ; {
		c, ok := tx.h.chooseCompany(scatter.Grouping(ctx), size, tried)
		// The estimates may be out of date, so ask the other companies too, unless the size exceeds any company's address range.
		if !ok && !tx.h.seqs.Keyed && size <= message.WindowSize {
			c, ok = tx.h.emptiestCompany(0, tried) // size 0 accepts a company whatever its estimated free space
		}
		if !ok && alarm != nil {
			return message.Allocation{}, alarm
		}
		if !ok {
			return message.Allocation{}, message.Errorf(message.OutOfMemory, "cannot allocate %s: an allocation in a transaction must fit in one company, and none has that much free space; allocate before the transaction, or request less", message.SizeText(size))
		}

		tried[c] = true
		seq, _ := tx.h.seqs.Begin()
		m := message.New(message.RESERVE)
		m.Txn = message.Txn{Client: tx.h.id, Seq: seq}
		if tx.session != nil {
			m.Txn = tx.session.renewer.txn(seq)
		}
		m.Size = size
		m.Value = uint64(c) // the reservation's home
		m.SetAcks(acks)
		a, err := tx.h.sendReferable(ctx, c, m, size, tx.h.do)
		tx.h.seqs.End(seq)
		if err == nil {
			err = a.Err()
		}

		if message.CodeOf(err) == message.OutOfMemory {
			tx.h.setFreeSpace(c, a.AllocReply().Largest)
			alarm = cmp.Or(alarm, diskAlarm(size, err))
			continue
		}
		if err != nil {
			return message.Allocation{}, err
		}

		if tx.session != nil { // its blocks are placed like those of Heap.Malloc, and not together for a quick commit
			tx.h.noteAllocated(c, size)
		}
		tx.h.noteReply(ctx, c, a, 0) // updates the estimate of c's free space; 0, because the reply already counts this block
		handle := tx.h.handleIn(a, a.Address, size)
		take := message.Item{Kind: message.TakeBlock, Of: m.Txn, Size: size}
		tx.items = append(tx.items, txItem{Item: take, at: a.Address, serial: handle.Serial})

		home, _ := a.Address.Company() // after a referral, it is not c
		block := message.Block{Address: a.Address, Size: size, Company: home, Behind: a.Address}
		return message.Allocation{
			Address: a.Address,
			Size:    size,
			State:   message.Allocated,
			Blocks:  tx.h.withNodes([]message.Block{block}),
			Acks:    acks,
			Handle:  handle,
		}, nil
	}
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
	r := referenceAt(ctx, a)
	return r == nil || r.Serial == 0 || r.Serial == x.serial
}

// releaseReservations releases the space reserved by a transaction that does not commit. Those that it cannot reach expire. It
// leaves the reservations of a Session, which outlive each attempt to commit it.
func (tx *Tx) releaseReservations() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(tx.ctx), rpc.CleanupTimeout)
	defer cancel()
	for _, x := range tx.items {
		if c, ok := x.at.Company(); ok && x.Kind == message.TakeBlock && !x.Of.Renewable() {
			_ = tx.h.sendTxnOp(ctx, c, message.ABORT, x.Of) // Of identifies the reservation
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
	return &renewer{h: h, id: idempotency.NewID(), companies: map[message.CompanyID]bool{}}
}

// txn returns the ID for a reservation. seq must be unique.
func (r *renewer) txn(seq uint64) message.Txn {
	return message.Txn{Client: r.id, Seq: message.RenewableSeq | seq}
}

// keep renews the reservations in company c from now on.
func (r *renewer) keep(c message.CompanyID) {
	r.mu.Lock()
	r.companies[c] = true
	r.mu.Unlock()

	if r.cancel == nil {
		ctx, cancel := context.WithCancel(r.h.background.ctx)
		r.cancel = cancel
		r.h.background.renewers.Go(func() { r.run(ctx) })
	}
}

func (r *renewer) run(ctx context.Context) {
	for wait.Sleep(ctx, renewInterval) {
		r.mu.Lock()
		companies := slices.Sorted(maps.Keys(r.companies))
		r.mu.Unlock()

		round, cancel := context.WithTimeout(ctx, renewInterval)
		// The next round makes up for a failure. If a reservation lapses, the commit reports it.
		_ = wait.Each(companies, func(c message.CompanyID) error { return r.h.sendTxnOp(round, c, message.LOOK, r.txn(0)) })
		cancel()
	}
}

func (r *renewer) stop() {
	if r.cancel != nil {
		r.cancel()
	}
}
