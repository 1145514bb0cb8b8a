package history

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// maxUndivided is the length up to which a history is checked without being divided.
const maxUndivided = 64

// pieces divides the allocator's history into parts that are all legal if and only if the whole is (HISTORY6). The checker's work is
// quadratic in a history's length, and a long run reuses every address many times.
//
// The history is cut in time where no call is in flight, because only one state is possible there. The mallocs of the
// allocations that are live at the cut are copied into the later part. Each part is also divided by address range, since
// allocations that do not overlap are independent.
func pieces(ops []Op) [][]Op {
	var out [][]Op
	// settled gives a return time to the unanswered frees that must have happened, so that they do not prevent cuts. neighbours
	// divides by address, and halves divides in time.
	for _, part := range neighbours(settled(ops)) {
		out = append(out, halves(part)...)
	}
	return out
}

// halves cuts a long history, which is sorted by Call, near its middle, and then does the same with each part.
func halves(ops []Op) [][]Op {
	if len(ops) <= maxUndivided {
		return [][]Op{ops}
	}
	for _, at := range cuts(ops) {
		live, sure := liveAfter(ops[:at]) // the mallocs of the allocations that exist at the cut
		// The live mallocs are checked in both parts, so a cut with many of them gains little.
		if !sure || len(live) > at/2 {
			continue
		}

		out := halves(ops[:at:at])
		for _, part := range neighbours(slices.Concat(live, ops[at:])) {
			if !slices.ContainsFunc(part, func(o Op) bool { return o.Call >= ops[at].Call }) {
				continue // no later call touches this range
			}
			out = append(out, halves(part)...)
		}
		return out
	}
	return [][]Op{ops}
}

// cuts returns the positions at which no call is in flight, nearest to the middle first. Position i means that all of ops[:i]
// returned before ops[i] began. cuts returns only a few, because if those are unusable, the others usually are too.
func cuts(ops []Op) []int {
	var all []int
	latest := int64(0)
	for i, o := range ops {
		if i > 0 && latest < o.Call {
			all = append(all, i)
		}
		latest = max(latest, o.Return)
	}

	const maxCuts = 8
	middle := len(ops) / 2
	slices.SortStableFunc(all, func(a, b int) int {
		return cmp.Compare(distance(a, middle), distance(b, middle))
	})
	return all[:min(len(all), maxCuts)]
}

func distance(a, b int) int { return max(a-b, b-a) }

// liveAfter returns, in call order, the mallocs of the allocations that are live after ops, whose outcomes must all be known. sure
// is false if the result depends on the order of concurrent calls, or if no order is legal.
func liveAfter(ops []Op) (live []Op, sure bool) {
	// place sums up the calls to one address.
	type place struct {
		count  int   // mallocs minus successful frees
		last   Op    // the malloc that was called last
		latest int64 // the latest return of a malloc
		clear  bool  // every other malloc at this address returned before last was called
	}
	places := map[message.Addr]*place{}
	for _, o := range ops { // in call order
		p := cmp.Or(places[o.Addr], &place{latest: -1})
		places[o.Addr] = p
		switch {
		case o.Do == Malloc:
			p.clear = p.latest < o.Call
			p.count = p.count + 1
			p.last = o
			p.latest = max(p.latest, o.Return)
		case o.Code == message.Done: // a successful free
			p.count--
		}
	}

	for _, p := range places {
		switch {
		case p.count == 1 && !p.clear:
			return nil, false // it is unknown which of the concurrent mallocs is the live one
		case p.count == 1:
			live = append(live, p.last)
		case p.count != 0:
			return nil, false // no order is legal; leave it to the checker to report that
		}
	}
	sortByCall(live)
	return live, true
}

// neighbours groups the calls by address range, such that no allocation spans two ranges. It keeps their order.
func neighbours(ops []Op) [][]Op {
	group := tableGroups(ops)
	at := map[uint64]int{} // by range, its index in out
	var out [][]Op
	for _, o := range ops {
		g := group(o.Addr)
		if _, some := at[g]; !some {
			at[g] = len(out)
			out = append(out, nil)
		}
		out[at[g]] = append(out[at[g]], o)
	}
	return out
}

// settled gives a return time to each unanswered free that provably happened: if nobody else freed the block, it was gone when its
// bytes were allocated again. Otherwise that free would stay in flight and prevent all later cuts.
func settled(ops []Op) []Op {
	var here map[message.Addr][]int // the indexes of the calls to each address, in call order
	out := ops
	for i, u := range ops {
		if u.Do != Free || !u.Unknown {
			continue
		}
		if here == nil { // the first unanswered free; most histories have none, and need neither the copy nor the index
			out = slices.Clone(ops)
			here = map[message.Addr][]int{}
			for j, o := range ops {
				here[o.Addr] = append(here[o.Addr], j)
			}
		}
		if end, sure := endOf(out, here[u.Addr], i); sure {
			out[i].Unknown = false
			out[i].Return = end
		}
	}
	return out
}

// maxTried bounds how many later allocations are looked at to settle one free.
const maxTried = 16

// endOf returns a time by which the unanswered free ops[i] must have happened, if it can prove one. here holds the indexes of
// all calls to the freed address. The proof is a later malloc that overlaps the block: if the other frees are too few to have
// freed all earlier allocations at the address, this free must have happened before that malloc returned.
//
// For example: malloc A succeeds, free A is not answered, and a later malloc returns A again. Nothing else can have freed A, so
// the free had happened when the second malloc returned.
func endOf(ops []Op, here []int, i int) (end int64, sure bool) {
	from := ops[i].Addr // the start of the freed block
	tried := 0
	for m := i + 1; m < len(ops) && tried < maxTried; m++ {
		over := ops[m] // a candidate for the overlapping malloc
		if over.Do != Malloc {
			continue
		}
		endsBefore := over.Addr+message.Addr(max(over.Size, 1)) <= from
		beginsAfter := over.Addr >= from+message.Addr(ops[i].Size)
		if endsBefore || beginsAfter {
			continue
		}
		tried++

		// Count the earlier allocations at the address, and the other frees that can have ended them in time.
		var mallocs, frees int
		smallest := uint64(1 << 63) // the size of the smallest of those allocations
		alone := true               // no other such free has an unknown outcome
		for _, j := range here {
			o := ops[j]
			switch {
			case o.Do == Malloc && o.Return < over.Call:
				mallocs++
				smallest = min(smallest, max(o.Size, 1))
			case o.Do == Malloc || j == i:
			// A later malloc, or the free in question.
			case o.Call > over.Return || o.Code != message.Done:
			// A free that came too late, or was refused.
			case o.Unknown:
				alone = false
			default:
				frees++
			}
		}

		// The malloc must overlap even the smallest allocation, because it is unknown which one this free has ended.
		if alone && mallocs > frees && over.Addr < from+message.Addr(smallest) {
			return over.Return, true
		}
	}
	return 0, false
}
