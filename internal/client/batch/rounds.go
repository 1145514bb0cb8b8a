package batch

import (
	"cmp"
	"math"
	"slices"

	"dmalloc/message"
)

// A round lists the indexes of elements that do not conflict, in ascending order. Elements that conflict are in different rounds,
// in the order in which the caller gave them.

// All returns one round with n elements.
func All(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// ByKey divides n elements into rounds in which no key occurs twice.
func ByKey[K comparable](n int, key func(i int) K) [][]int {
	seen := make(map[K]int, n) // how often each key has occurred, which is the round of its next element
	return byGroup(n, func(i int) int {
		k := key(i)
		round := seen[k]
		seen[k] = round + 1
		return round
	})
}

// ByRange divides n elements into rounds in which no ranges overlap. bounds returns the address and the size of an element.
func ByRange(n int, bounds func(i int) (message.Addr, int)) [][]int {
	type interval struct {
		from, to message.Addr
		index    int
	}
	at := func(i int) interval {
		a, size := bounds(i)
		length := min(message.Addr(size), math.MaxUint64-a) // so that the end does not overflow
		return interval{from: a, to: a + length, index: i}
	}

	// In the usual case the ranges are ascending and disjoint, and need no sorting.
	ascending := true
	end := message.Addr(0)
	for i := 0; i < n && ascending; i++ {
		x := at(i)
		ascending = x.from >= end
		end = x.to
	}
	if ascending {
		return [][]int{All(n)}
	}

	sorted := make([]interval, n)
	for i := range sorted {
		sorted[i] = at(i)
	}
	slices.SortFunc(sorted, func(a, b interval) int { return cmp.Compare(a.from, b.from) })

	// Ranges that are connected by overlaps form a group. Each element of a group goes into a different round. end is now the end
	// of the current group.
	groupOf := make([]int, n)
	groups := 0
	for i, x := range sorted {
		if i == 0 || x.from >= end {
			groups++
			end = 0
		}
		groupOf[x.index] = groups - 1
		end = max(end, x.to)
	}

	nextRound := make([]int, groups)
	return byGroup(n, func(i int) int {
		round := nextRound[groupOf[i]]
		nextRound[groupOf[i]]++
		return round
	})
}

// byGroup puts each element, in order, into the round that the function round names. That must be an existing round, or the next
// one.
func byGroup(n int, round func(i int) int) [][]int {
	rounds := [][]int{make([]int, 0, n)}
	for i := range n {
		r := round(i)
		if r == len(rounds) {
			rounds = append(rounds, nil)
		}
		rounds[r] = append(rounds[r], i)
	}
	return rounds
}
