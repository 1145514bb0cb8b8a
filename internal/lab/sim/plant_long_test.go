//go:build long

package sim

import (
	"testing"
)

// Some seed detects each planted bug.
func TestPlantedBugsAreFound(t *testing.T) {
	for b := noBug + 1; b < bugEnd; b++ {
		t.Run(b.String(), func(t *testing.T) {
			r, ok := findBug(b)
			if !ok {
				t.Fatal("no seed finds it")
			}
			if want := expectedInvariant[b]; want != "" && r.Check != want {
				t.Errorf("it breaks %s, not %s", r.Check, want)
			}
			t.Logf("seed %d: %s", r.Config.Seed, r.Err.Text)
		})
	}
}
