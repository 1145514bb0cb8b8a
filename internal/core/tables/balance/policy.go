package balance

import (
	"slices"

	"dmalloc/internal/core/cluster/packing"
	"dmalloc/message"
)

// This file has the policy for packed tables, and two of the four rules that Policy.Next tries: unblock and divert. Both concern a
// company that has refused a change for lack of space. The rules use three measures of a company's space:
//
//	Free         its capacity less what it stores, which limits how much a move may bring
//	LargestFree  its largest hole, which decides whether one change fits
//	Full         whether it stores three quarters of its capacity or more

const (
	// A packed table is one that is kept in few companies. It spreads over all companies once it takes a quarter of one
	// (1/packedDivisor). Spreading later would move more keys, and leave more gaps that allocations cannot use.
	packedDivisor = 4
	// ampleFill is one half. A company that is at most half full can take the largest packed table, a quarter, and is then at
	// most three quarters full (fullShare), where it would need relief.
	ampleFill = fullShare - 1.0/packedDivisor
	// placementMargin exceeds the space that a move itself needs in its target, for the record of which company has which slots.
	placementMargin = 64 << 10
)

// Policy holds the properties of a cluster that the rules depend on.
type Policy struct {
	Companies  int  // not counting the directory
	InUse      int  // small tables use the companies 1 to InUse
	Packed     bool // tables may be in fewer companies than their data will need
	Overloaded bool // one log has limited the throughput, so small tables are worth spreading too
}

// PolicyOf returns the policy of a cluster.
func PolicyOf(d *message.Directory) Policy {
	return Policy{
		Companies:  len(d.Companies) - 1,
		InUse:      int(slices.Max(packing.InUse(d))), // the highest ID among the companies in use
		Packed:     d.Settings.Packed,
		Overloaded: d.Widened > 0, // Widened counts how often an overload has added a company to those in use
	}
}

// Outgrows reports whether a table of the given size is too large to stay packed.
func Outgrows(size, capacity uint64) bool { return size >= capacity/packedDivisor }

// sharers returns how many companies should share a table that has size bytes in the company from.
func (p Policy) sharers(t *message.Table, from Load, size uint64) int {
	slots := len(t.SlotsOf(from.Company))
	if slots == 0 {
		return p.InUse
	}
	// Slots are about equally large, so the part in this company gives an estimate for the whole table.
	estimatedTotal := size * uint64(t.SlotCount()) / uint64(slots)
	if Outgrows(estimatedTotal, from.Capacity) {
		return p.Companies
	}
	return p.InUse
}

// maxSlots returns how many slots of a part one move may take. That is all of them, but only half in a packed cluster, unless
// the part is empty. During a move, writers keep adding keys to the moving slots in the source, and those keys must move too. A
// move of all slots might therefore never catch up with a fast writer. If half of the slots stay, so do half of the new keys.
func (p Policy) maxSlots(from Load, part Part) int {
	n := len(part.Table.SlotsOf(from.Company))
	if !p.Packed || part.total() == 0 {
		return n
	}
	return (n + 1) / 2
}

// HasAmpleSpace reports whether a company has enough space to start a packed table.
func (l Load) HasAmpleSpace() bool { return l.Free() > 0 && l.fill() <= ampleFill }

// Start returns the company for a new packed table whose first company lacks ample space ([Load.HasAmpleSpace]). That is the first
// of the others that has ample space, or else the emptiest one, if it is at least minGap emptier than the first company. It returns
// false if there is none. others must be in ascending order of their IDs.
func Start(first Load, others []Load) (message.CompanyID, bool) {
	if i := slices.IndexFunc(others, Load.HasAmpleSpace); i >= 0 {
		return others[i].Company, true
	}
	for _, to := range byFill(others) {
		if to.canRelieve(first) {
			return to.Company, true
		}
	}
	return 0, false
}

// unblock is the rule for a company that has refused a change for lack of space. It tries the targets in others, which has the
// emptiest first, and moves two kinds of slots:
//   - Slots with data, which frees space. They may total level(from, to) bytes: the most that leaves the target neither full nor
//     fuller than the source.
//   - Empty slots, if a refused change belongs to this table (part.Waiting is not nil) and the target has more free space.
func (p Policy) unblock(from Load, others []Load, part Part) (Move, bool) {
	for _, to := range others {
		roomier := to.LargestFree > from.LargestFree+placementMargin
		// A move helps if the source is really short of space, or if the target has a larger hole. Otherwise the cause is a full
		// disk, which makes all companies refuse changes although they look empty.
		mayHelp := roomier || from.Full()
		if to.Free() == 0 || !mayHelp {
			continue
		}

		m := Move{Table: part.Table, To: to.Company}
		var moved uint64
		limit := p.maxSlots(from, part)
		for _, slot := range part.Table.SlotsOf(from.Company) {
			n := part.Bytes[slot]
			if len(m.Slots) >= limit {
				continue
			}
			// Moving an empty slot frees nothing, but sends the table's future keys in that slot to a company with more space.
			emptyButWanted := n == 0 && part.Waiting != nil && roomier
			dataFits := n > 0 && moved+n <= level(from, to)
			if emptyButWanted || dataFits {
				m.Slots = append(m.Slots, slot)
				moved += n
			}
		}

		worthwhile := part.Waiting != nil || moved >= from.Capacity/negligibleDivisor // another table must free enough to matter
		if len(m.Slots) > 0 && worthwhile {
			return m, true
		}
	}
	return Move{}, false
}

// divert is the rule for waiting changes that are too large for what unblock can free. It moves their slots to a company in
// which they are certain to fit.
func (p Policy) divert(from Load, others []Load, part Part) (Move, bool) {
	if part.Waiting == nil {
		return Move{}, false
	}
	// level, below, compares the target with the source as it would be with the waiting changes.
	for _, n := range part.Waiting {
		from.Stored += n
	}

	for _, to := range others {
		m := Move{Table: part.Table, To: to.Company}
		var moved uint64
		limit := p.maxSlots(from, part)
		for _, slot := range part.Table.SlotsOf(from.Company) {
			after := moved + part.Bytes[slot] + part.Waiting[slot] // what the target would get in all, with this slot
			fits := after+placementMargin <= min(to.LargestFree, to.Free())
			if part.Waiting[slot] == 0 || !fits || len(m.Slots) >= limit {
				continue
			}
			// Only the first slot may make the target fuller than the source.
			if moved == 0 || after <= level(from, to) {
				m.Slots = append(m.Slots, slot)
				moved = after
			}
		}
		if moved > 0 {
			return m, true
		}
	}
	return Move{}, false
}
