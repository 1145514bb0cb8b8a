package integration_test

import (
	"testing"

	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/slow"
)

// TestMatrix is the sample of the matrix that go test and the race detector run.
func TestMatrix(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	for _, op := range matrix.Operations() {
		if op.Name != "power failure of all nodes" && op.Name != "snapshot" {
			continue
		}
		t.Run(op.Name, func(t *testing.T) {
			r := matrix.Run(t, matrix.Config{Operation: op, Seed: 2})
			for name, findings := range r.Findings {
				for _, f := range findings {
					t.Errorf("%s: %s", name, f)
				}
			}
			if t.Failed() {
				t.Log(r.Story)
			}
		})
	}
}
