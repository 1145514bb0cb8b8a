package sim

import (
	"fmt"
	"slices"

	"dmalloc/internal/core/leases/cache"
	"dmalloc/message"
)

// cell is 8 bytes of an allocation that all clients share. It is a counter, which clients read and add to, or a word, which they
// read, write and compare-and-swap.
type cell struct {
	name      string
	h         *allocation // the allocation that contains it
	which     int         // 0 for the allocation's first 8 bytes, 1 for its last
	counter   bool
	company   message.CompanyID
	at        message.Addr   // the address within its company
	txn       message.Txn    // set if it is in a part of a spanning allocation
	block     cache.Extent   // the block that contains it
	leaseNode message.NodeID // the node that was last asked to lease it

	uses, unknown     int    // operations, and those with an unknown outcome
	added, maybeAdded uint64 // sums of the acknowledged adds, and of those with an unknown outcome

	// These model the loss of cached writes (writeback.go).
	committed uint64            // a word's value in the log
	absorbed  []cachedWrite     // newer values in holders' caches
	ends      map[uint64]uint64 // the log's value when each write-back lease ended, by token
}

// allocateShared allocates the shared cells before the faults start: two small allocations, and one that spans companies.
func (w *world) allocateShared() bool {
	c := w.newClient("the setup client", 0)                                // 0: it starts no random operations
	sizes := []uint64{64, 128, slices.Max(c.freeSpace) + message.PageSize} // the last one fits into no single company
	for i, size := range sizes {
		w.allocateSharedOne(c, i, size)
		if !w.run(func() bool { return len(w.shared) > i }) { // each earlier allocation has added one cell
			return false
		}
	}

	for i, x := range w.shared {
		x.locate()
		x.name = fmt.Sprintf("word %d", i+1)
		if x.counter {
			x.name = fmt.Sprintf("counter %d", i+1)
		}
	}
	return true
}

// allocateSharedOne allocates shared allocation i, and adds its cells. Allocation 0 holds a counter, allocation 1 a word, and
// allocation 2 one of each. It retries after a failure, because the client's view of free space may be stale.
func (w *world) allocateSharedOne(c *client, i int, size uint64) {
	c.malloc(size, finishTimeout/2, func(h *allocation) {
		if h == nil {
			w.after(20, func() { w.allocateSharedOne(c, i, size) })
			return
		}
		h.name = fmt.Sprintf("shared allocation %d", i+1)
		h.shared = true
		w.addAllocation(h)
		w.shared = append(w.shared, &cell{h: h, counter: i == 0})
		if i == 2 { // the spanning allocation has a cell at each end
			w.shared = append(w.shared, &cell{h: h, which: 1, counter: true})
		}
	})
}

// locate computes the cell's company, address and block.
func (x *cell) locate() {
	var m *message.Message
	x.company, m = x.h.bytesAt(x.which, message.READ) // a request for the cell shows how it is addressed
	x.at = m.Address
	x.txn = m.Txn
	x.leaseNode = message.NoNode
	x.ends = map[uint64]uint64{}

	b := x.h.blocks[0]
	x.block = cache.Extent{Address: x.h.at, Size: b.Size}
	if m.Flags&message.PartOf != 0 { // the cell is in the last block of a spanning allocation
		b = x.h.blocks[len(x.h.blocks)-1]
		x.block = cache.Extent{Address: b.Behind, Size: b.Size, Txn: m.Txn} // Behind is the block's address within its company
	}
}

// Limits per cell that keep the linearizability check fast. Each operation with an unknown outcome may double its work.
const (
	maxUses    = 40
	maxUnknown = 6
)

// useCell performs a random operation on a shared cell. If the cell has reached its limits, the client uses its own memory instead.
func (c *client) useCell(x *cell) {
	w := c.w
	if x.uses >= maxUses || x.unknown >= maxUnknown {
		c.useOwn()
		return
	}

	// In a record, in is the value that is written or added, and old is the value that a swap expects.
	r := record{about: x.name, kind: opRead}
	switch roll := w.rng.IntN(6); {
	case roll < 2: // a read
	case x.counter:
		r.kind = opAdd
		r.in = 1 + w.rng.Uint64N(99)
	case roll < 5:
		r.kind = opWrite
		r.in = w.newValue()
	default:
		r.kind = opSwap
		r.in = w.newValue()
		r.old = x.recent(w)
	}
	c.cell(x, r, c.timeout())
}

// recent returns a likely value of the word, so that some swaps succeed: the last one written or read in the history.
func (x *cell) recent(w *world) uint64 {
	for i := len(w.history) - 1; i >= 0; i-- {
		if r := &w.history[i]; r.about == x.name {
			switch r.kind {
			case opWrite, opSwap:
				return r.in
			case opRead:
				return r.out
			}
		}
	}
	return 0
}

var cellOps = [...]message.Op{opRead: message.READ, opWrite: message.WRITE, opSwap: message.CAS, opAdd: message.ADD}

// cell performs one operation on a cell and records it in the history.
func (c *client) cell(x *cell, r record, timeout int64) {
	w := c.w
	company, m := x.h.bytesAt(x.which, cellOps[r.kind])
	switch r.kind {
	case opWrite:
		m.Data = encodeWord(r.in)
	case opSwap:
		message.Set(m, message.CASRequest{Old: r.old, New: r.in})
	case opAdd:
		m.Size = 0     // bytesAt has set a size, but an ADD has none
		m.Value = r.in // the amount to add
	}

	r.call = w.stamp()
	x.uses++
	recordUnknown := func() {
		if r.kind != opRead { // an unanswered read has no effect, so the history does not need it
			x.unknown++
			w.addRecord(r)
		}
		if r.kind == opAdd {
			x.maybeAdded += r.in
		}
	}
	end := c.begin(recordUnknown)

	w.say(x.name, "%s begins: %s", c.name, r.describe())
	// The request usually goes to the cell's lease holder first, if it has one.
	c.s.doViaHolder(x, company, m, timeout, func(a *message.Message, sent bool) {
		switch {
		case a == nil && !sent: // the request certainly had no effect, so it stays out of the history
		case a == nil:
			w.unknown++
			w.say(x.name, "%s gives up: %s", c.name, r.describe())
			recordUnknown()
		case a.Status != message.Done:
			w.fail("SIM9", x.name, "%s tried to %s and got %s: %s", c.name, r.describe(), a.Status, a.Text)
		default:
			r.ret = w.stamp()
			r.out = a.WordReply().Old // the previous value, for a swap or an addition; a read's value is in Data instead
			r.swapped = a.WordReply().Changed
			if r.kind == opRead {
				r.out = decodeWord(a.Data)
			}
			if r.kind == opAdd {
				x.added += r.in
			}
			w.addRecord(r)
			w.say(x.name, "%s completes: %s", c.name, r)
		}
		end()
	})
}
