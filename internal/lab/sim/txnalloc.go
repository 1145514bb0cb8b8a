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
func (t *bankTxn) chooseAllocs() {
	c := t.c
	if c.w.oneIn(4) {
		t.allocs.size = 16 + c.w.rng.Uint64N(300)
	}

	if len(c.held) == 0 || !c.w.oneIn(3) {
		return
	}
	i := c.w.rng.IntN(len(c.held))
	if h := c.held[i]; len(h.blocks) == 1 { // groupByCompany handles only allocations within one company
		c.held = slices.Delete(c.held, i, i+1)
		t.allocs.freed = h
		h.freeRequested = true // finishAllocs undoes this if the transaction is not applied
	}
}

// reserveAndCommit reserves the block, if any, in the company with the most estimated free space, and then commits.
func (t *bankTxn) reserveAndCommit() {
	to, ok := t.c.emptiestCompany(t.allocs.size, nil)
	if t.allocs.size == 0 || !ok {
		t.commit()
		return
	}

	seq, _ := t.s.begin() // a new sequence number serves as the reservation's ID
	of := message.Txn{Client: t.s.id, Seq: seq}
	m := message.New(message.RESERVE)
	m.Txn = of
	m.Size = t.allocs.size
	m.Value = uint64(to) // the reservation's home, which here is the same company
	t.s.do(to, m, t.timeout(), func(a *message.Message, _ bool) {
		t.s.finished(seq)
		if succeeded(a) {
			b := message.Block{Address: a.Address, Size: m.Size, Company: to, Behind: a.Address}
			t.allocs.allocated = &allocation{
				name:   "an allocation made by a transaction",
				size:   m.Size,
				at:     a.Address,
				blocks: []message.Block{b},
			}
			t.allocs.reservation = of
		}
		t.commit()
	})
}

// abortReservation cancels an unused reservation. If the request is lost, the owners cancel it later.
func (t *bankTxn) abortReservation() {
	if h := t.allocs.allocated; h != nil && !t.s.closed {
		t.s.sendAll(message.ABORT, t.allocs.reservation, []message.CompanyID{h.blocks[0].Company}, 400, func(bool) {})
	}
	t.allocs.allocated = nil
}

// finishAllocs updates the client's allocations according to the transaction's outcome.
func (t *bankTxn) finishAllocs() {
	w, l := t.c.w, &t.allocs
	if h := l.freed; h != nil {
		switch t.outcome {
		case notApplied: // the client still holds the allocation
			h.freeRequested = false
			t.c.held = append(t.c.held, h)
		default:
			h.freed = t.outcome == applied
			// Unanswered writes to the freed block may still arrive, and then change whichever allocation has the address.
			w.lateWrites = slices.Concat(w.lateWrites, h.edges[0].maybe, h.edges[1].maybe)
		}
	}

	if h := l.allocated; h != nil {
		switch t.outcome {
		case notApplied:
			t.abortReservation()
		case maybeApplied:
			w.lostMallocs = append(w.lostMallocs, h) // the final audit then accepts the block, although no client holds it
		case applied:
			w.count(statTxnAllocated)
			w.addAllocation(h)
			t.c.held = append(t.c.held, h)
		}
	}
	t.allocs = txnAllocs{}
}
