package batch

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"dmalloc/message"
)

// checkRounds requires each element once, and conflicting elements in their order.
func checkRounds(t *testing.T, n int, rounds [][]int, conflict func(i, j int) bool) {
	t.Helper()
	if all := slices.Sorted(slices.Values(slices.Concat(rounds...))); !slices.Equal(all, All(n)) {
		t.Fatalf("the rounds %v do not have each of %d elements once", rounds, n)
	}
	roundOf := make([]int, n)
	for r, round := range rounds {
		for _, i := range round {
			roundOf[i] = r
		}
	}
	conflicts := 0
	for j := range n {
		for i := range j {
			if !conflict(i, j) {
				continue
			}
			if conflicts++; roundOf[i] >= roundOf[j] {
				t.Fatalf("element %d must precede %d in %v", i, j, rounds)
			}
		}
	}
	if len(rounds) > conflicts+1 {
		t.Fatalf("%d rounds for %d conflicts", len(rounds), conflicts)
	}
}

func TestRoundsKeepTheOrderOfConflicts(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		n, space := r.IntN(30), 1+r.IntN(2000)
		from, size := make([]int, n), make([]int, n)
		for i := range n {
			from[i], size[i] = r.IntN(space), 1+r.IntN(20)
		}
		if seed%4 == 0 {
			slices.Sort(from)
		}
		checkRounds(t, n, ByKey(n, func(i int) int { return from[i] }), func(i, j int) bool { return from[i] == from[j] })
		checkRounds(t, n, ByRange(n, func(i int) (message.Addr, int) { return message.Addr(from[i]), size[i] }),
			func(i, j int) bool { return from[i] < from[j]+size[j] && from[j] < from[i]+size[i] })
	}
}

func TestRangesAtTheEndOfTheAddressSpaceDoNotWrap(t *testing.T) {
	from := []message.Addr{math.MaxUint64 - 8, 4, math.MaxUint64 - 4}
	checkRounds(t, 3, ByRange(3, func(i int) (message.Addr, int) { return from[i], 16 }), func(i, j int) bool { return i == 0 && j == 2 })
}
