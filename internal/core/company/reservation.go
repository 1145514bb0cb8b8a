package company

import (
	"dmalloc/block"
	"dmalloc/message"
)

// This file implements the allocations of a transaction.
//
// A client needs a new block's address before it commits. So it first reserves an extent with RESERVE (spanning.go), under a
// separate transaction ID whose home is this company. It can ask for spare space, and place further blocks there without another
// request. The commit has a TakeBlock item for each block. If it never comes, the leader reclaims the reservation.
//
//	RESERVATION1  One transaction takes all the blocks of a reservation. That ends the reservation, and frees the rest of it.
//	RESERVATION2  These blocks are aligned as those of MALLOC are, and their footprints do not overlap.

// spareDivisor limits the spare space of a reservation to this fraction of what would remain free. Space that may never be used
// must not make other allocations fail.
const spareDivisor = 16

// reservationSize returns how many bytes a RESERVE gets: its block, and as many of the spare ones as the company can afford.
func (c *Company) reservationSize(e *entry, q message.ReserveRequest) uint64 {
	if q.Spare == 0 || !e.rules.spareBlocks {
		return q.Size
	}

	footprint := block.Footprint(q.Size)
	remaining := max(c.largestAllocation(e.rules), footprint) - footprint
	spare := min(q.Spare, remaining/spareDivisor/footprint)
	if spare == 0 {
		return q.Size
	}
	return (1 + spare) * footprint
}

// satisfies reports whether a reservation of size bytes can be the result of q.
func satisfies(e *entry, size uint64, q message.ReserveRequest) bool {
	mayHaveSpare := q.Spare > 0 && e.rules.spareBlocks
	return size == q.Size || (size > q.Size && mayHaveSpare)
}

// misleadsRetry reports whether r, the stored reply to m, has spare blocks of which m knows nothing. A client of the previous
// release would then reserve its next blocks elsewhere, get the stored reply to the commit, and report the wrong addresses.
func misleadsRetry(e *entry, m *message.Message, r *Result) bool {
	if m.Op != message.RESERVE || r.Code != message.Done || !e.rules.spareBlocks {
		return false
	}
	return r.Size > m.Size && m.ReserveRequest().Spare == 0
}

// reservationOf returns the reservation in which a TakeBlock has placed its block, if it still exists.
func (c *Company) reservationOf(x *message.Item) (record, bool) {
	r, ok := c.recordContaining(x.Address)
	if !ok || r.state != message.Reserved || c.linkAt(r.at).txn != x.Of {
		return record{}, false
	}

	// Only a reservation from format 10 on has a serial, and may be divided. The entry's own format must not decide that: just
	// after an upgrade, it can be older than that of the RESERVE.
	if r.serial == 0 {
		return r, c.addr(r.at) == x.Address && r.size == x.Size
	}

	footprint := block.Footprint(x.Size)
	alignment := uint64(message.Alignment)
	if footprint >= message.PageSize {
		alignment = message.PageSize
	}
	aligned := uint64(x.Address)%alignment == 0
	return r, aligned && footprint <= uint64(c.extentOf(r).End()-x.Address)
}

// validateTake validates a TakeBlock.
func (c *Company) validateTake(rules *rules, m *message.Message, x *message.Item) *Result {
	r, ok := c.reservationOf(x)
	if !ok {
		return new(refuse(message.Conflict, "what was reserved at %s has come back; nothing was done, allocate again", x.Address))
	}
	// No other prepared transaction may have a block anywhere in the reservation: RESERVATION1.
	return c.checkBlockChange(rules, m, x, c.extentOf(r))
}

// checkPadding refuses a TakeBlock whose footprint overlaps that of a neighbor: RESERVATION2. blocks is as in findOverlap, and
// position is where x belongs in it.
func checkPadding(items []message.Item, blocks []int, position int, x *message.Item) *Result {
	end := func(y *message.Item) message.Addr { return y.Address + message.Addr(block.Footprint(y.Size)) }
	overlapsPrevious := position > 0 && end(&items[blocks[position-1]]) > x.Address
	overlapsNext := position < len(blocks) && end(x) > items[blocks[position]].Address
	if overlapsPrevious || overlapsNext {
		return wrong("cannot allocate %s at %s: with its padding, the block overlaps another one of the transaction; nothing was changed", // REFUSAL5
			message.SizeText(x.Size), x.Address)
	}
	return nil
}

// takenReservations has the reservations that the items of a transaction have ended so far. Most end none, and leave it nil.
type takenReservations map[message.Txn]record

// takeBlock applies a TakeBlock. The first one of a reservation ends it, and adds it to taken, where the others find it.
func (c *Company) takeBlock(e *entry, x *message.Item, taken *takenReservations) message.Acks {
	if *taken == nil {
		*taken = takenReservations{}
	}
	reservation, ok := (*taken)[x.Of]
	if !ok {
		reservation, _ = c.recordContaining(x.Address)
		(*taken)[x.Of] = reservation
		c.removeZeroedRecord(reservation)
		c.ended.add(x.Of, c.clock)
		if start := c.addr(reservation.at); start != x.Address {
			e.Changed = append(e.Changed, start)
		}
	}

	r := record{
		at:     c.at(x.Address),
		state:  message.Allocated,
		acks:   reservation.acks,
		size:   x.Size,
		serial: reservation.serial,
	}
	if err := c.space.TakeAt(c.extentOf(r)); err != nil {
		c.noteDefect("RESERVATION2: %v", err)
		return r.acks
	}
	c.insertRecord(r, nil)
	return r.acks
}
