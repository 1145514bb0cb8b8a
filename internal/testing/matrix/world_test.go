package matrix

import (
	"math/rand/v2"
	"testing"
)

// The search for a cluster would never end for an operation that no sequence can have.
func TestEverySeedHasAWorld(t *testing.T) {
	for seed := range uint64(300) {
		if w := drawWorld(rand.New(rand.NewPCG(seed, 0))); w.madeFor.family == fixedOnly {
			t.Errorf("the world of seed %d is made for %q, which no sequence can have", seed, w.madeFor.Name)
		}
	}
}
