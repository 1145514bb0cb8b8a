package company

import (
	"dmalloc/block"
	"dmalloc/internal/core/company/keyupdate"
	"dmalloc/message"
)

// This file estimates how much space a request can take before it is applied. The estimates are upper bounds that need no state.

// valueSlack bounds the space that a value takes, as a multiple of its footprint. A value that fits into no arena opens a new one, so
// arenas may stay half empty, and values of a page or more are aligned.
const valueSlack = 3

// Demand is what a key with a value of this size adds to the argument of SpaceForValues. It allows for the longest key. The key's cost
// (its bytes and keyOverhead) is divided by valueSlack, rounding up, because SpaceForValues multiplies the whole sum by it.
func Demand(size int) uint64 {
	return block.Footprint(uint64(size)) + (keyOverhead+message.MaxKey+valueSlack-1)/valueSlack
}

// SpaceForValues returns an upper bound on the space needed to store keys and values whose demands add up to n.
func SpaceForValues(n uint64) uint64 {
	if n == 0 {
		return 0
	}
	return valueSlack*n + 2*arenaSize
}

// SpaceFor returns an upper bound on how much a request reduces Status.LargestFree. The request must have passed Precheck.
func SpaceFor(m *message.Message) uint64 {
	switch m.Op {
	case message.MALLOC:
		return m.Size + 2*message.PageSize // the extra pages allow for rounding to whole pages
	case message.RESERVE:
		footprint := block.Footprint(max(m.Size, 1))
		spare := min(m.ReserveRequest().Spare, message.WindowSize/footprint)
		return m.Size + spare*footprint + 2*message.PageSize
	case message.RUN: // preallocates up to Count blocks
		q := m.RunRequest()
		count := min(q.Count, message.WindowSize/message.PageSize)
		return count * (block.Footprint(q.BlockSize) + 2*message.PageSize)
	case message.MAP:
		if m.Value > message.MapExpire { // MapCreate and MapChange allocate, and their size is not known here
			return message.WindowSize
		}
		return 0
	case message.BATCH:
		return batchSpace(m)
	case message.CAPACITY: // a lower capacity can take away all free space
		return message.WindowSize
	case message.CHANGE, message.PREPARE:
		items, _ := message.ParseItems(m.Data)
		var values uint64
		for i := range items {
			switch x := &items[i]; x.Kind {
			case message.SetKey:
				values += Demand(keyupdate.MaxSize(x))
			case message.EditKey: // the size of the edited document is not known here
				values += Demand(message.MaxValue)
			}
		}
		return SpaceForValues(values)
	}
	return 0
}
