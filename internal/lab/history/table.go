package history

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"dmalloc/message"
)

// checkTables compares the cluster's allocation table with the clients' calls. The table was read three times: when the run
// began (e.Before), when the clients had stopped (e.After), and after the run had freed all its blocks (e.End).
func checkTables(e *Evidence) []Finding {
	if !e.Tables { // one of the readings has failed
		return nil
	}

	before := map[message.Addr]bool{}
	for _, a := range e.Before {
		before[a.Address] = true
	}
	out := append(overlaps(e.After), unaccounted(e, before)...)

	must, _, _ := holdings(opsUntilAfter(e)) // the run's allocations that existed before the final frees
	for _, a := range e.End {
		leaked := !before[a.Address]
		if e.Shared {
			// On a heap that the user's program used too, only the run's own allocations must be gone.
			_, leaked = must[Extent{a.Address, a.Size}]
		}
		if leaked {
			text := fmt.Sprintf("%s (%d bytes, %s) is still allocated after the drill freed all its allocations",
				a.Address, a.Size, a.State)
			out = append(out, Finding{Check: Leak, Text: text})
		}
	}

	if !e.Shared && e.UsedEnd != e.UsedBefore {
		text := fmt.Sprintf("the companies used %d bytes before the drill, but %d after everything was freed",
			e.UsedBefore, e.UsedEnd)
		out = append(out, Finding{Check: Leak, Text: text})
	}
	return out
}

// overlaps finds entries of an allocation table that share bytes.
func overlaps(table []message.Allocation) []Finding {
	table = slices.Clone(table)
	slices.SortFunc(table, func(a, b message.Allocation) int { return cmp.Compare(a.Address, b.Address) })
	var out []Finding
	for i := 1; i < len(table); i++ {
		a, b := table[i-1], table[i]
		if a.Address+message.Addr(a.Size) > b.Address {
			text := fmt.Sprintf("allocation %s (%d bytes) overlaps allocation %s in the allocation table", a.Address, a.Size, b.Address)
			out = append(out, Finding{Check: Overlap, Text: text})
		}
	}
	return out
}

// holdings derives from the replies which allocations must exist, which may exist because their free was not answered, and which
// were freed. The first two maps have the malloc of each, and the third has its free.
func holdings(ops []Op) (must, may, freed map[Extent]Op) {
	must = map[Extent]Op{}
	may = map[Extent]Op{}
	freed = map[Extent]Op{}
	for _, o := range ops {
		if o.Key.Space != Table {
			continue
		}
		at := Extent{o.Addr, o.Size}
		switch {
		case o.Do == Malloc && o.Code == message.Done:
			must[at] = o
		case o.Do == Free && o.Unknown:
			if m, ok := must[at]; ok {
				may[at] = m
			}
			delete(must, at)
		case o.Do == Free:
			delete(must, at)
			delete(may, at)
			freed[at] = o
		}
	}
	return must, may, freed
}

// unaccounted compares the table e.After with the calls. It finds acknowledged allocations that are missing, and allocations
// that no call explains. Each malloc with an unknown outcome explains one allocation of its size. before holds the addresses
// that were allocated when the run began.
func unaccounted(e *Evidence, before map[message.Addr]bool) []Finding {
	lost := map[uint64]int{} // by size, the unanswered mallocs that have not explained an allocation yet
	for _, size := range e.Lost {
		lost[size]++
	}
	asked := map[uint64]int{} // by size, the answered mallocs
	for _, o := range e.Ops {
		if o.Do == Malloc {
			asked[o.Size]++
		}
	}

	must, may, freed := holdings(opsUntilAfter(e))
	var out []Finding
	for _, a := range e.After {
		at := Extent{a.Address, a.Size}
		_, isMust := must[at]
		_, isMay := may[at]
		f, isFreed := freed[at]
		switch {
		case isMust:
			delete(must, at)
		case isMay || before[a.Address] || e.Shared: // its free was unanswered, it predates the run, or it may be the user's
		case isFreed:
			text := fmt.Sprintf("%s, but the block is still in the allocation table", f)
			out = append(out, Finding{Check: Leak, Text: text, Ops: []Op{f}, space: Table})
		case lost[a.Size] > 0:
			lost[a.Size]--
		case asked[a.Size] > 0 || slices.Contains(e.Lost, a.Size):
			text := fmt.Sprintf("%s (%d bytes) is allocated, but all mallocs of that size are accounted for, "+
				"so one of them was applied twice", a.Address, a.Size)
			out = append(out, Finding{Check: Twice, Text: text})
		default:
			text := fmt.Sprintf("%s (%d bytes) is allocated, but no client requested that size", a.Address, a.Size)
			out = append(out, Finding{Check: Invented, Text: text})
		}
	}

	// What remains in must is not in the table.
	gone := slices.Collect(maps.Values(must))
	sortByCall(gone)
	for _, m := range gone {
		text := fmt.Sprintf("%s was acknowledged and never freed, but is missing from the allocation table", m)
		out = append(out, Finding{Check: Lost, Text: text, Ops: []Op{m}, space: Table})
	}
	return out
}

// opsUntilAfter returns the calls that began before the table After was read.
func opsUntilAfter(e *Evidence) []Op {
	if e.AfterStamp == 0 {
		return e.Ops
	}
	i, _ := slices.BinarySearchFunc(e.Ops, e.AfterStamp, func(o Op, t int64) int { return cmp.Compare(o.Call, t) })
	return e.Ops[:i]
}
