//go:build long && !race

package integration_test

import (
	"cmp"
	"strings"
	"testing"

	"dmalloc/internal/testing/matrix"
)

// TestEveryKindOfFileIsDamaged flips, truncates and removes a file of each kind that a node writes, under load.
func TestEveryKindOfFileIsDamaged(t *testing.T) {
	for _, kind := range matrix.FileKinds() {
		if kind.Transient {
			continue
		}
		t.Run(strings.ReplaceAll(kind.Pattern, "/", " "), func(t *testing.T) {
			r := matrix.Run(t, matrix.Config{
				Operation: matrix.DamageOf(kind),
				Seed:      cmp.Or(*matrixSeed, 2),
				Only:      []string{"memory", "registers"},
			})
			for name, findings := range r.Findings {
				for _, f := range findings {
					t.Errorf("%s: %s", name, f)
				}
			}
			if t.Failed() || testing.Verbose() {
				t.Log(r.Story)
			}
		})
	}
}
