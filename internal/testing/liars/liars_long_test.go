//go:build long

package liars

import (
	"testing"

	"dmalloc/internal/core/registers/signed"
)

func TestManyHistories(t *testing.T) { play(t, 1_000_000, 20_000) }

func TestEachRuleIsNeeded(t *testing.T) {
	for _, rule := range signed.Rules() {
		t.Run(rule.String(), func(t *testing.T) {
			total := Many(Config{Without: rule}, 20_000)
			f := total.Failed
			if f == nil {
				t.Fatal("20,000 histories pass without it")
			}
			if with := Run(Config{Seed: f.Config.Seed}); with.Err != nil {
				t.Errorf("seed %d fails with the rule, too: %v", f.Config.Seed, with.Err)
			}
			t.Logf("seed %d: %v", f.Config.Seed, f.Err)
		})
	}
}
