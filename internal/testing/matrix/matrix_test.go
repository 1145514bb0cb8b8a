//go:build long

package matrix_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"dmalloc/internal/lab/workload"
	"dmalloc/internal/testing/matrix"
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
			t.Logf("what was done to the cluster, in seconds of virtual time:\n%s\nto run it again: go test -tags long ./internal/testing/matrix -run 'TestFullMatrix$' -v %s",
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

// TestFullMatrix covers every cell with fixed seeds, or runs what the flags ask for.
func TestFullMatrix(t *testing.T) {
	all, operations := newMatrixTotals(t), matrix.Operations()
	if *matrixOperation != "" {
		operations = []matrix.Operation{matrixOperationNamed(t, *matrixOperation)}
	}
	var only []string
	if *matrixWorkload != "" {
		only = strings.Split(*matrixWorkload, ",")
	}
	seeds := []uint64{1, 2}
	if *matrixSeed != 0 {
		seeds = []uint64{*matrixSeed}
	}
	for end := time.Now().Add(*matrixTime); ; {
		if *matrixTime > 0 {
			seeds = []uint64{matrix.LongSeeds + rand.Uint64N(1e9)}
		}
		t.Run("seeds", func(t *testing.T) { // it returns when its parallel subtests have
			if *matrixTime > 0 { // -timeout would report a hang only after the whole time
				watchdog := time.AfterFunc(matrixHang, func() {
					debug.SetTraceback("all")
					panic(fmt.Sprintf("the runs with seed %d did not finish within %v", seeds[0], matrixHang))
				})
				t.Cleanup(func() { watchdog.Stop() })
			}
			for _, op := range operations {
				for _, seed := range seeds {
					all.run(t, op, seed, only)
				}
			}
		})
		if !time.Now().Before(end) {
			return
		}
		all.log(t) // an interrupted run keeps its counts
	}
}
