//go:build long

package registers

import (
	"errors"
	"strings"
	"testing"
)

// The random simulation also detects every variant.
func TestVariantsFailTheSimulation(t *testing.T) {
	for v := range variantEnd {
		t.Run(v.String(), func(t *testing.T) {
			for seed := range uint64(20_000) {
				w, err := simulate(seed, 1<<v, false)
				if err != nil && !errors.Is(err, errStuck) {
					t.Logf("seed %d, %d operations: %s", seed, len(w.history), strings.SplitN(err.Error(), "\n", 2)[0])
					return
				}
			}
			t.Errorf("no seed found it")
		})
	}
}

func TestManySimulations(t *testing.T) { simulateSeeds(t, 3000) }
