package history

import "slices"

// unseen is the placeholder that resolve puts in place of every written value that no call observed. It has all bits set
// except the spare bits, which are the low bits that a written value leaves clear for additions (see MakeValue).
const unseen = ^uint64(0) >> valueSpare << valueSpare

// resolve removes the uncertainty of writes with an unknown outcome. The result is legal if and only if ops is. Such a write is
// concurrent with the rest of the history, so each one would otherwise double the work of a search.
//
//   - If a call observed its value, the write took effect before the first such call returned.
//   - If none did, the write is removed: it never happened, or was overwritten or lost without a trace.
//
// This requires that a value identifies its write (HISTORY4). Other histories are returned unchanged.
func resolve(ops []Op) []Op {
	spare := uint64(0) // the bits of a value that additions may have changed
	if slices.ContainsFunc(ops, func(o Op) bool { return o.Do == Add }) {
		spare = 1<<valueSpare - 1
	}
	if !sumsFit(ops) || !distinct(ops, spare) { // sumsFit: all additions together stay within the spare bits
		return ops
	}

	first := firstObservations(ops, spare)
	if _, seen := first[unseen]; seen {
		return ops // some call really saw that value, so it cannot serve as a placeholder
	}

	out := slices.Clone(ops)
	for i := range out {
		o := &out[i]
		at, observed := first[o.Arg]
		switch {
		case o.Do != Write && o.Do != Swap: // it stores no value
		case !observed && o.Unknown:
			o.Do = Lease // no real Lease has an unknown outcome, so this marks the call for the deletion below
		case !observed:
			o.Arg = unseen // unobserved values are interchangeable, so this reduces the number of states
		case o.Unknown && at > o.Call: // the write took effect by the time that its value was observed
			o.Return = at
			if o.Do == Swap {
				o.Unknown = false
				o.Swapped = true
			}
		}
	}
	return slices.DeleteFunc(out, func(o Op) bool { return o.Do == Lease && o.Unknown })
}

// firstObservations returns, for each value without its spare bits, the earliest time by which some call had seen it.
func firstObservations(ops []Op, spare uint64) map[uint64]int64 {
	first := map[uint64]int64{}
	see := func(v uint64, at int64) (changed bool) {
		v &^= spare
		if was, ok := first[v]; ok && was <= at {
			return false
		}
		first[v] = at
		return true
	}

	// A read, an addition and a failed swap report the value that they found. A successful swap has found the one it expected.
	for _, o := range ops {
		switch {
		case o.Unknown:
		case o.Do == Read || o.Do == Add || o.failedSwap():
			see(o.Got, o.Return)
			if o.Split {
				see(o.Tail, o.Return)
			}
		case o.Do == Swap:
			see(o.Old, o.Return)
		}
	}

	// Seeing the result of an unanswered swap proves that the swap saw its expected value. Such swaps can form chains.
	for changed := true; changed; {
		changed = false
		for _, o := range ops {
			at, observed := first[o.Arg]
			if observed && o.Unknown && o.Do == Swap {
				changed = see(o.Old, at) || changed
			}
		}
	}
	return first
}

// distinct reports whether all written values differ from each other and from the initial 0, and leave the spare bits clear.
func distinct(ops []Op, spare uint64) bool {
	used := map[uint64]bool{0: true}
	for _, o := range ops {
		if o.Do == Write || o.Do == Swap {
			if used[o.Arg] || o.Arg&spare != 0 {
				return false
			}
			used[o.Arg] = true
		}
	}
	return true
}
