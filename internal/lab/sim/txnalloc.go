package sim

import (
	"slices"

	"dmalloc/message"
)

// txnAllocs is what a transaction allocates and frees in addition to its transfer, as with Tx.Malloc and Tx.Free.
type txnAllocs struct {
	size        uint64      // bytes to allocate; 0 means none
	allocated   *allocation // the block reserved for that
	reservation message.Txn // the reservation's ID
	freed       *allocation // the allocation to free
}

// outcome is what a client knows about a transaction or an edit.
type outcome uint8

const (
	notApplied outcome = iota
	maybeApplied
	applied
)

// chooseAllocs makes some transactions allocate, and some free one of the client's allocations.
func (d *bankTxn) chooseAllocs() {
	c := d.c
	if c.w.oneIn(4) {
		d.allocs.size = 16 + c.w.rng.Uint64N(300)
	}
	if len(c.held) == 0 || !c.w.oneIn(3) {
		return
	}
	i := c.w.rng.IntN(len(c.held))
	if h := c.held[i]; len(h.blocks) == 1 {
		c.held = slices.Delete(c.held, i, i+1)
		d.allocs.freed, h.freeRequested = h, true
	}
}

// reserveAndCommit reserves the block, if any, in the company with the most estimated free space, and then commits.
func (d *bankTxn) reserveAndCommit() {
	to, ok := d.c.emptiestCompany(d.allocs.size, nil)
	if d.allocs.size == 0 || !ok {
		d.commit()
		return
	}
	seq, _ := d.s.begin()
	of := message.Txn{Client: d.s.id, Seq: seq}
	m := message.New(message.RESERVE)
	m.Txn, m.Size, m.Value = of, d.allocs.size, uint64(to)
	d.s.do(to, m, d.timeout(), func(a *message.Message, _ bool) {
		d.s.finished(seq)
		if a != nil && a.Status == message.Done {
			b := message.Block{Address: a.Address, Size: m.Size, Company: to, Behind: a.Address}
			d.allocs.allocated, d.allocs.reservation = &allocation{name: "an allocation made by a transaction", size: m.Size, at: a.Address, blocks: []message.Block{b}}, of
		}
		d.commit()
	})
}

// abortReservation cancels an unused reservation. If the request is lost, the owners cancel it later.
func (d *bankTxn) abortReservation() {
	if h := d.allocs.allocated; h != nil && !d.s.closed {
		d.s.sendAll(message.ABORT, d.allocs.reservation, []message.CompanyID{h.blocks[0].Company}, 400, func(bool) {})
	}
	d.allocs.allocated = nil
}

// finishAllocs updates the client's allocations according to the transaction's outcome.
func (d *bankTxn) finishAllocs() {
	w, l := d.c.w, &d.allocs
	if h := l.freed; h != nil {
		switch d.outcome {
		case notApplied:
			h.freeRequested = false
			d.c.held = append(d.c.held, h)
		default:
			h.freed = d.outcome == applied
			w.lateWrites = slices.Concat(w.lateWrites, h.edges[0].maybe, h.edges[1].maybe)
		}
	}
	if h := l.allocated; h != nil {
		switch d.outcome {
		case notApplied:
			d.abortReservation()
		case maybeApplied:
			w.lostMallocs = append(w.lostMallocs, h)
		case applied:
			w.count(statTxnAllocated)
			w.addAllocation(h)
			d.c.held = append(d.c.held, h)
		}
	}
	d.allocs = txnAllocs{}
}
