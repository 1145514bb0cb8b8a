package history

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// enough is the length up to which a history is checked without being divided.
const enough = 64

// pieces divides the allocator's history into parts that are all legal if and only if the whole is (HISTORY6). The checker's work is
// quadratic in a history's length, and a long run reuses every address many times.
//
// A cut is made where no call is in flight, because only one state is possible there. The mallocs of the live allocations are copied
// into the next part, which is then divided further by address range.
func pieces(ops []Op) [][]Op {
	var out [][]Op
	for _, part := range neighbours(settled(ops)) {
		out = append(out, halves(part)...)
	}
	return out
}

func halves(ops []Op) [][]Op {
	if len(ops) <= enough {
		return [][]Op{ops}
	}
	for _, at := range cuts(ops) {
		live, sure := liveAfter(ops[:at])
		if !sure || len(live) > at/2 { // too many calls would be checked twice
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

// cuts returns the positions at which no call is in flight, nearest to the middle first. It returns only a few, because if those are
// unusable, the others usually are too.
func cuts(ops []Op) []int {
	var all []int
	latest := int64(0)
	for i, o := range ops {
		if i > 0 && latest < o.Call {
			all = append(all, i)
		}
		latest = max(latest, o.Return)
	}
	slices.SortStableFunc(all, func(a, b int) int { return cmp.Compare(distance(a, len(ops)/2), distance(b, len(ops)/2)) })
	return all[:min(len(all), 8)]
}

func distance(a, b int) int { return max(a-b, b-a) }

// liveAfter returns, in call order, the mallocs of the allocations that are live after ops, whose outcomes must all be known. Sure is
// false if the result depends on the order of concurrent calls.
func liveAfter(ops []Op) (live []Op, sure bool) {
	type place struct {
		count  int
		last   Op
		latest int64 // return of a malloc
		clear  bool  // every other malloc at this address returned before last was called
	}
	places := map[message.Addr]*place{}
	for _, o := range ops { // by call
		p := cmp.Or(places[o.Addr], &place{latest: -1})
		places[o.Addr] = p
		switch {
		case o.Do == Malloc:
			p.clear = p.latest < o.Call
			p.count, p.last, p.latest = p.count+1, o, max(p.latest, o.Return)
		case o.Code == message.Done:
			p.count--
		}
	}
	for _, p := range places {
		switch {
		case p.count == 1 && !p.clear:
			return nil, false
		case p.count == 1:
			live = append(live, p.last)
		case p.count != 0:
			return nil, false // no order is legal; leave it to the checker to report that
		}
	}
	sortByCall(live)
	return live, true
}

// neighbours groups the calls by the ranges of tableGroups, and keeps their order.
func neighbours(ops []Op) [][]Op {
	group := tableGroups(ops)
	at := map[uint64]int{}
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
		if here == nil {
			out, here = slices.Clone(ops), map[message.Addr][]int{}
			for j, o := range ops {
				here[o.Addr] = append(here[o.Addr], j)
			}
		}
		if end, sure := endOf(out, here[u.Addr], i); sure {
			out[i].Unknown, out[i].Return = false, end
		}
	}
	return out
}

// maxTried bounds how many later allocations are looked at to settle one free.
const maxTried = 16

// endOf returns the latest time by which the free at index i must have happened, if there is one. That is the return of an overlapping
// malloc, if the other frees are too few to have freed all earlier allocations at the address.
func endOf(ops []Op, here []int, i int) (end int64, sure bool) {
	from, tried := ops[i].Addr, 0
	for m := i + 1; m < len(ops) && tried < maxTried; m++ {
		over := ops[m]
		if over.Do != Malloc || over.Addr+message.Addr(max(over.Size, 1)) <= from || over.Addr >= from+message.Addr(ops[i].Size) {
			continue
		}
		tried++
		lives, frees, smallest := 0, 0, uint64(1<<63)
		alone := true
		for _, j := range here {
			switch o := ops[j]; {
			case o.Do == Malloc && o.Return < over.Call:
				lives, smallest = lives+1, min(smallest, max(o.Size, 1))
			case o.Do == Malloc || j == i || o.Call > over.Return || o.Code != message.Done:
			case o.Unknown:
				alone = false
			default:
				frees++
			}
		}
		if alone && lives > frees && over.Addr < from+message.Addr(smallest) {
			return over.Return, true
		}
	}
	return 0, false
}
