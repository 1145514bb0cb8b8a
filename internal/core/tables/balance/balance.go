package balance

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

const (
	fullShare = 0.75 // the fraction of its capacity at which a company needs relief
	minGap    = 0.10 // the target of a relief must be emptier than its source by at least this fraction
	// A table is large in a company if it has at least largeTable bytes there, or at least capacity/largeDivisor.
	largeTable   = 1 << 20
	largeDivisor = 16
	// A move that frees less than capacity/negligibleDivisor in its source is not worthwhile.
	negligibleDivisor = 1000
)

// Load is how full a company is, in bytes.
type Load struct {
	Company          message.CompanyID
	Stored, Capacity uint64
	LargestFree      uint64 // the largest allocation that fits
	// Refuses means that the company has recently refused a move although Stored is below Capacity, as it does when its free
	// space is fragmented. It then gets no keys.
	Refuses bool
	Blocked bool // it has refused changes for lack of space, and they are waiting for a move
}

// Free returns how many bytes a move may bring to the company.
func (l Load) Free() uint64 {
	if l.Refuses || l.Stored >= l.Capacity {
		return 0
	}
	return l.Capacity - l.Stored
}

// canRelieve reports whether the company may be the target of the relief rule.
func (l Load) canRelieve(from Load) bool { return l.Free() > 0 && from.fill()-l.fill() >= minGap }

// fill returns the fraction of the capacity that is used.
func (l Load) fill() float64 { return float64(l.Stored) / float64(max(l.Capacity, 1)) }

// Full reports whether a company is full enough to need relief.
func (l Load) Full() bool { return l.fill() >= fullShare }

// large returns the size at which a table's part in this company is worth spreading.
func (l Load) large() uint64 { return min(largeTable, l.Capacity/largeDivisor) }

// byFill returns the loads with the emptiest first.
func byFill(loads []Load) []Load {
	return slices.SortedFunc(slices.Values(loads), func(a, b Load) int {
		return cmp.Or(cmp.Compare(a.fill(), b.fill()), cmp.Compare(a.Company, b.Company))
	})
}

// Part is what one company stores of a table.
type Part struct {
	Table *message.Table
	Bytes []uint64 // by slot; its length is Table.SlotCount()
	// Waiting has, for each slot, the bytes that would be stored by the changes that are waiting for space. It is nil if none of
	// them changes this table.
	Waiting []uint64
}

func (p Part) total() (sum uint64) {
	for _, n := range p.Bytes {
		sum += n
	}
	return sum
}

// Move is a planned move of slots.
type Move struct {
	Table *message.Table
	To    message.CompanyID
	Slots []int // ascending
}

// Next plans the next move out of one company. from is the load of that company, and parts is what it stores of each table.
// others are the companies that can take keys now. Next tries the rules in the order of the package comment, and returns false
// if none applies. The type Policy and the rules unblock and divert are in policy.go.
func (p Policy) Next(from Load, others []Load, parts []Part) (Move, bool) {
	// Prefer the emptiest target and the largest table. Skip the tables that are already moving.
	others = byFill(others)
	parts = slices.DeleteFunc(slices.Clone(parts), func(part Part) bool { return part.Table.Move != nil })
	slices.SortStableFunc(parts, func(a, b Part) int { return cmp.Compare(b.total(), a.total()) })

	rules := []func(Load, []Load, Part) (Move, bool){p.relieve, p.share}
	if from.Blocked {
		rules = slices.Insert(rules, 0, p.unblock, p.divert)
	}
	for _, rule := range rules {
		for _, part := range parts {
			if m, ok := rule(from, others, part); ok {
				slices.Sort(m.Slots)
				return m, true
			}
		}
	}
	return Move{}, false
}

// Relievable reports whether the relief rule could apply, whatever the company stores.
func Relievable(from Load, others []Load) bool {
	return from.Full() && slices.ContainsFunc(others, func(to Load) bool { return to.canRelieve(from) })
}

// Uneven reports whether the share rule could move slots of a table out of a company. The caller asks before it measures the
// table, and skips the measurement if the answer is no. Uneven therefore knows only that the table's size is at most from.Stored.
func (p Policy) Uneven(t *message.Table, from Load) bool {
	if !p.worthSharing(from, from.Stored) {
		return false
	}
	// How many companies share a table depends on its size: the p.InUse companies that are in use if it is small, and all if it
	// is large. Try the number for the smallest possible size, and that for the largest.
	for _, companies := range slices.Compact([]int{p.InUse, p.sharers(t, from, from.Stored)}) {
		for to := 1; to <= companies; to++ {
			if surplus(t, from.Company, message.CompanyID(to), companies) > 0 {
				return true
			}
		}
	}
	return false
}

// worthSharing reports whether the share rule applies to a table that has size bytes in the company from. Once a leader has been
// overloaded, it applies to small tables too.
func (p Policy) worthSharing(from Load, size uint64) bool {
	return size >= from.large() || p.Overloaded
}

// surplus returns how many slots the share rule would move from one company to another, if the companies 1 to companies share the
// table. That is what the source has above a fair share, or what the target lacks of one, whichever is less. The result may be
// negative. A target that has three quarters of its share gets nothing more, so that small differences cause no moves.
func surplus(t *message.Table, from, to message.CompanyID, companies int) int {
	fair := t.SlotCount() / companies
	has := len(t.SlotsOf(to))
	if int(max(from, to)) > companies || 4*has >= 3*fair { // one of the two is not among the sharers, or the target has enough
		return 0
	}
	return min(len(t.SlotsOf(from))-fair, fair-has)
}

// level returns how many bytes can move before the target is full (BALANCE3), or fuller than the source (BALANCE1).
func level(from, to Load) uint64 {
	a := float64(from.Capacity)
	b := float64(to.Capacity)
	// Solve from.fill() - n/a = to.fill() + n/b for n.
	n := (from.fill() - to.fill()) * a * b / max(a+b, 1)
	return min(to.Free(), uint64(max(0, n)))
}

// relieve is the relief rule: it moves slots from a full company to the emptiest one, until either reaches the cluster's
// average.
func (p Policy) relieve(from Load, others []Load, part Part) (Move, bool) {
	if !Relievable(from, others) {
		return Move{}, false
	}

	cluster := from // the total of all companies
	for _, l := range others {
		cluster.Stored += l.Stored
		cluster.Capacity += l.Capacity
	}
	to := others[slices.IndexFunc(others, func(to Load) bool { return to.canRelieve(from) })] // the emptiest one that qualifies

	// Going only as far as the average leaves the rest of the target to the other full companies, so no key moves twice.
	aboveAverage := (from.fill() - cluster.fill()) * float64(from.Capacity)
	belowAverage := (cluster.fill() - to.fill()) * float64(to.Capacity)
	wanted := uint64(max(0, min(aboveAverage, belowAverage))) // in bytes

	m := Move{Table: part.Table, To: to.Company}
	var moved uint64
	limit := p.maxSlots(from, part) // in a packed cluster, half of the slots stay
	for _, slot := range part.Table.SlotsOf(from.Company) {
		n := part.Bytes[slot]
		if n == 0 || len(m.Slots) >= limit {
			continue
		}
		fits := moved+n <= level(from, to)
		// Take the first slot in any case, and a further one if it brings the total closer to wanted than it was.
		closerToWanted := moved == 0 || moved+n/2 <= wanted
		if fits && closerToWanted {
			m.Slots = append(m.Slots, slot)
			moved += n
		}
	}
	return m, moved > 0 && moved >= from.Capacity/negligibleDivisor
}

// share is the share rule: it moves slots to the first of others that has much less than a fair share of the table.
func (p Policy) share(from Load, others []Load, part Part) (Move, bool) {
	if !p.worthSharing(from, part.total()) {
		return Move{}, false
	}

	companies := p.sharers(part.Table, from, part.total()) // how many companies should share the table
	for _, to := range others {
		wanted := surplus(part.Table, from.Company, to.Company, companies) // in slots
		space := level(from, to)                                           // the most bytes that may move
		// After an overload, the aim is to divide the requests, not the bytes. The target may then end up fuller than the source,
		// up to ampleFill of its capacity (BALANCE1).
		if p.Overloaded && to.HasAmpleSpace() {
			space = max(space, uint64(ampleFill*float64(to.Capacity))-to.Stored)
		}
		if wanted <= 0 || space == 0 {
			continue
		}

		m := Move{Table: part.Table, To: to.Company}
		var moved uint64
		for _, slot := range part.Table.SlotsOf(from.Company) {
			if n := part.Bytes[slot]; len(m.Slots) < wanted && moved+n <= space {
				m.Slots = append(m.Slots, slot)
				moved += n
			}
		}
		// Skip a target that can take less than half of what it should get. Empty slots are worth moving only to divide requests.
		halfOfWanted := 2*len(m.Slots) >= wanted
		if halfOfWanted && (moved > 0 || p.Overloaded) {
			return m, true
		}
	}
	return Move{}, false
}
