package history

import (
	"maps"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"

	"dmalloc/message"
)

// Shrink shortens an illegal history of one key, to make a counterexample that a person can read. It finds the shortest illegal
// prefix, and then removes units for as long as the rest stays illegal: first many at a time, then fewer. A unit is a set of
// calls whose removal cannot make a legal history illegal (HISTORY5). At the deadline, Shrink returns what it has.
func Shrink(s Space, ops []Op, deadline time.Time) []Op {
	illegal := func(ops []Op) bool {
		if !time.Now().Before(deadline) {
			return false // so nothing more is removed
		}
		verdict, _ := judgeOne(s, ops, shrinkTime)
		return verdict == porcupine.Illegal
	}

	ops = beginning(ops, illegal)
	for size := len(units(s, ops)); size >= 1; size /= 2 {
		ops = without(s, ops, size, illegal)
	}

	// A removal can make further removals possible.
	for before := len(ops) + 1; len(ops) < before; {
		before = len(ops)
		ops = without(s, ops, 1, illegal)
	}
	return ops
}

// beginning returns the shortest illegal prefix of a history. Later calls cannot make an illegal prefix legal, so a binary
// search over the times of the returns finds it.
func beginning(ops []Op, illegal func([]Op) bool) []Op {
	var ends []int64
	for _, o := range ops {
		if o.Return != Forever {
			ends = append(ends, o.Return)
		}
	}
	slices.Sort(ends)

	i := sort.Search(len(ends), func(i int) bool { return illegal(knownAt(ops, ends[i])) })
	if i == len(ends) {
		return ops
	}
	return knownAt(ops, ends[i])
}

// knownAt returns the history as it was known at time t. A write that was in flight then has an unknown outcome.
func knownAt(ops []Op, t int64) []Op {
	var out []Op
	for _, o := range ops {
		switch {
		case o.Call > t: // not begun yet
		case o.Return <= t:
			out = append(out, o)
		case o.Unknown, o.Do == Loss: // these may still take effect
			out = append(out, o)
		// An in-flight call that may have changed the state is kept. A malloc is not, because its address was not yet known.
		case o.Changes() && o.Do != Malloc && o.Code == message.Done && !o.failedSwap():
			o.forgetResult()
			out = append(out, o)
		}
	}
	return out
}

// without tries to remove each run of size consecutive units, and keeps a removal if the remaining history is still illegal.
func without(s Space, ops []Op, size int, illegal func([]Op) bool) []Op {
	all := units(s, ops)
	for i := 0; i < len(all); {
		drop := map[int]bool{}
		for _, u := range all[i:min(i+size, len(all))] {
			for _, j := range u {
				drop[j] = true
			}
		}

		var rest []Op
		for j, o := range ops {
			if !drop[j] {
				rest = append(rest, o)
			}
		}

		if len(rest) > 0 && illegal(rest) {
			ops = rest
			all = units(s, ops)
			continue // the next unit is now at i
		}
		i += size
	}
	return ops
}

// units returns the sets of calls whose removal keeps a legal history legal (HISTORY5):
//
//   - a read, and a swap that did not happen, since they change nothing;
//   - a Sync or a Lease, but not a Loss, on which other calls depend;
//   - all calls that wrote, saw or added to one value, together with the values that swaps link to it;
//   - the lifetime of an allocation: its malloc and its frees.
func units(s Space, ops []Op) [][]int {
	if s == Table {
		return allocationUnits(ops)
	}
	var out [][]int
	for i, o := range ops {
		if o.Do == Read || o.Do == Sync || o.Do == Lease || o.failedSwap() {
			out = append(out, []int{i})
		}
	}
	return append(out, valueUnits(ops)...)
}

// sumsFit reports whether the total of all additions fits into the spare bits: the low bits that a written value leaves clear.
func sumsFit(ops []Op) bool {
	var sum uint64
	for _, o := range ops {
		if o.Do == Add {
			sum += o.Arg
		}
	}
	return sum < 1<<valueSpare
}

// valueUnits groups the calls by the written or initial value that they concern. The result of additions belongs to the value
// that they were added to, which clearing the spare bits recovers, but only if sumsFit. An addition with an unknown outcome may
// belong to any value, so it is in no unit.
func valueUnits(ops []Op) [][]int {
	if !sumsFit(ops) {
		return nil
	}
	base := func(v uint64) uint64 { return v >> valueSpare << valueSpare }

	// A union-find structure joins the values that one call links.
	parent := map[uint64]uint64{}
	var root func(v uint64) uint64
	root = func(v uint64) uint64 {
		p, ok := parent[v]
		if !ok || p == v {
			return v
		}
		parent[v] = root(p)
		return parent[v]
	}

	// A swap links the value that it expects to the one that it writes. A read that is split at a page boundary links the values
	// of its two pages.
	for _, o := range ops {
		switch {
		case o.Do == Swap && (o.Swapped || o.Unknown):
			parent[root(base(o.Arg))] = root(base(o.Old))
		case o.Do == Read && o.Split:
			parent[root(base(o.Got))] = root(base(o.Tail))
		}
	}

	// Assign each call to the set of the value that it wrote, or else of the one that it found.
	sets := map[uint64][]int{}
	for i, o := range ops {
		unansweredAdd := o.Do == Add && o.Unknown
		if unansweredAdd || o.Do == Sync || o.Do == Lease || o.Do == Loss {
			continue
		}
		v := o.Got
		if o.mayStoreArg() {
			v = o.Arg
		}
		r := root(base(v))
		sets[r] = append(sets[r], i)
	}
	return slices.SortedFunc(maps.Values(sets), slices.Compare)
}

// allocationUnits groups the calls by allocation. A free with an unknown outcome may have ended a later allocation at the same address,
// so all allocations at that address form one unit.
func allocationUnits(ops []Op) [][]int {
	joined := map[message.Addr]bool{} // the addresses that have a call with an unknown outcome
	for _, o := range ops {
		joined[o.Addr] = joined[o.Addr] || o.Unknown
	}

	lives := map[Extent][]int{}
	for i, o := range ops {
		e := Extent{o.Addr, o.Size}
		if joined[o.Addr] {
			e.Size = 0 // gives all calls to the address the same key
		}
		lives[e] = append(lives[e], i)
	}
	return slices.SortedFunc(maps.Values(lives), slices.Compare)
}
