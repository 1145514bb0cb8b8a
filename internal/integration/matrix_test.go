package integration_test

import (
	"flag"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/slow"
)

var (
	matrixTime      = flag.Duration("matrix.time", 0, "run TestFullMatrix for this long, with new seeds")
	matrixSeed      = flag.Uint64("matrix.seed", 0, "run TestFullMatrix with this seed only")
	matrixOperation = flag.String("matrix.operation", "", "run TestFullMatrix with this operation only")
	matrixWorkload  = flag.String("matrix.workload", "", "run TestFullMatrix with these workloads only, separated by commas")
)

// matrixHang is several times what the runs of one seed take on two busy cores.
const matrixHang = 15 * time.Minute

func matrixOperationNamed(t *testing.T, name string) matrix.Operation {
	t.Helper()
	var names []string
	for _, op := range matrix.Operations() {
		if op.Name == name {
			return op
		}
		names = append(names, op.Name)
	}
	t.Fatalf("unknown operation %q: expected one of %q", name, names)
	return matrix.Operation{}
}

// matrixTotals adds up runs.
type matrixTotals struct {
	mu                              sync.Mutex
	runs, cells, operations, faults int
	requests                        workload.Counts
}

// run does a run in a parallel subtest, and fails that for each finding.
func (all *matrixTotals) run(t *testing.T, op matrix.Operation, seed uint64, only []string) {
	t.Run(fmt.Sprintf("%s, seed %d", op.Name, seed), func(t *testing.T) {
		r := matrix.Run(t, matrix.Config{Operation: op, Seed: seed, Only: only})
		all.mu.Lock()
		defer all.mu.Unlock()
		all.runs, all.cells = all.runs+1, all.cells+len(r.Findings)-1
		all.operations, all.faults = all.operations+r.Operations, all.faults+r.Faults
		all.requests.Add(r.Counts)
		for _, name := range slices.Sorted(maps.Keys(r.Findings)) {
			for _, f := range r.Findings[name] {
				t.Errorf("%s: %s", name, f)
			}
		}
		if t.Failed() || only != nil {
			again := fmt.Sprintf("-matrix.operation %q -matrix.seed %d", op.Name, seed)
			if only != nil {
				again += fmt.Sprintf(" -matrix.workload %q", strings.Join(only, ","))
			}
			t.Logf("what was done to the cluster, in seconds of virtual time:\n%s\nto run it again: go test -tags long ./internal/integration -run 'TestFullMatrix$' -v %s",
				r.Story, again)
		}
	})
}

// newMatrixTotals returns totals that are logged when the test and its subtests have ended.
func newMatrixTotals(t *testing.T) *matrixTotals {
	all := new(matrixTotals)
	t.Cleanup(func() { all.log(t) })
	return all
}

func (all *matrixTotals) log(t *testing.T) {
	t.Logf("%d runs, %d cells, %d administrative operations, %d faults; requests: %+v", all.runs, all.cells, all.operations, all.faults, all.requests)
}

// TestMatrix is the sample of the matrix that go test and the race detector run.
func TestMatrix(t *testing.T) {
	slow.Skip(t)
	t.Parallel()
	all := newMatrixTotals(t)
	for _, name := range []string{"power failure of all nodes", "snapshot"} {
		all.run(t, matrixOperationNamed(t, name), 2, nil)
	}
}
