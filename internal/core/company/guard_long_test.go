//go:build long

package company

import (
	"fmt"
	"math/rand/v2"
	"testing"
)

func TestNoFlippedBitInAnyItemGivesAWrongAnswer(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 2))
			checkFlips(t, random, func(n int) int { return random.IntN(1 + random.IntN(n)) }) // prefers those in use
		})
	}
}
