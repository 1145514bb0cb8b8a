package integration_test

import (
	"testing"

	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/slow"
)

// TestMatrix is the sample of the matrix that go test and the race detector run.
func TestMatrix(t *testing.T) {
	slow.Thorough(t)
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

// fixedCellSeeds returns the seeds of an operation's fixed cells.
func fixedCellSeeds(op matrix.Operation) (seeds []uint64) {
	for _, cell := range matrix.FixedCells() {
		if cell.Operation.Name == op.Name {
			seeds = append(seeds, cell.Seed)
		}
	}
	return seeds
}

// Sequences draw their operations at random, so only a fixed cell guarantees that CI performs one.
func TestEveryOperationHasAFixedCell(t *testing.T) {
	named := map[string]bool{}
	for _, op := range matrix.Operations() {
		if len(fixedCellSeeds(op)) == 0 {
			t.Errorf("operation %q has no fixed cell, want at least one in matrix.FixedCells", op.Name)
		}
		if named[op.Name] {
			t.Errorf("two operations are named %q, want a name for each", op.Name)
		}
		named[op.Name] = true
	}
}
