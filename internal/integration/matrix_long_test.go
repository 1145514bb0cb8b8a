//go:build long && !race

package integration_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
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

// matrixHang is several times what the longest run takes on a busy machine.
const matrixHang = 15 * time.Minute

func matrixOperationNamed(t *testing.T, name string) matrix.Operation {
	t.Helper()
	var names []string
	for _, op := range append(matrix.Operations(), matrix.Sequence()) {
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
	t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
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
		if t.Failed() || *matrixSeed != 0 {
			again := fmt.Sprintf("-matrix.operation %q -matrix.seed %d", op.Name, seed)
			if only != nil {
				again += fmt.Sprintf(" -matrix.workload %q", strings.Join(only, ","))
			}
			t.Logf("what was done to the cluster, in seconds of virtual time:\n%s\nto run it again: ./test.sh -tags long ./internal/integration -run 'TestFullMatrix$' -v %s",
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
	all.mu.Lock()
	defer all.mu.Unlock()
	t.Logf("%d runs, %d cells, %d administrative operations, %d faults; requests: %+v", all.runs, all.cells, all.operations, all.faults, all.requests)
}

// sequenceSeeds lists the seeds of the sequences that CI runs. Seed 5 upgrades a cluster, seed 8 has links of 1 Mbit/s, and
// seed 59 sends a large file over slow links.
func sequenceSeeds() []uint64 { return []uint64{1, 2, 3, 4, 5, 6, 7, 8, 59} }

// TestMatrixSequences runs sequences of operations in the worlds that a few fixed seeds choose.
func TestMatrixSequences(t *testing.T) {
	all := newMatrixTotals(t)
	for _, seed := range sequenceSeeds() {
		all.run(t, matrix.Sequence(), seed, nil)
	}
}

// TestFullMatrix covers every fixed cell, or runs what the flags ask for. It has a subtest for each operation.
func TestFullMatrix(t *testing.T) {
	all := newMatrixTotals(t)

	operations := matrix.Operations()
	switch {
	case *matrixOperation != "":
		operations = []matrix.Operation{matrixOperationNamed(t, *matrixOperation)}
	case *matrixTime > 0 || *matrixSeed != 0:
		operations = append(operations, matrix.Sequence())
	}

	var only []string
	if *matrixWorkload != "" {
		only = strings.Split(*matrixWorkload, ",")
	}

	if *matrixTime > 0 {
		for range runtime.GOMAXPROCS(0) {
			t.Run("worker", func(t *testing.T) { all.explore(t, operations, only) })
		}
		return
	}
	for _, op := range operations {
		t.Run(op.Name, func(t *testing.T) {
			t.Parallel()
			for _, seed := range matrixSeeds(op) {
				all.run(t, op, seed, only)
			}
		})
	}
}

// matrixSeeds returns the seeds with which TestFullMatrix runs an operation.
func matrixSeeds(op matrix.Operation) []uint64 {
	switch {
	case *matrixSeed != 0:
		return []uint64{*matrixSeed}
	case op.Name == matrix.Sequence().Name:
		return sequenceSeeds()
	}
	return fixedCellSeeds(op)
}

// explore does runs with new seeds until the time is over. Most are of the last operation.
func (all *matrixTotals) explore(t *testing.T, operations []matrix.Operation, only []string) {
	t.Parallel()
	for end, ran := time.Now().Add(*matrixTime), true; ran; ran = ran && time.Now().Before(end) {
		op, seed := operations[len(operations)-1], matrix.LongSeeds+rand.Uint64N(1e9)
		if rand.IntN(10) == 0 {
			op = operations[rand.IntN(len(operations))]
		}
		watchdog := time.AfterFunc(matrixHang, func() { // -timeout would report a hang only after the whole time
			debug.SetTraceback("all")
			panic(fmt.Sprintf("%s, seed %d did not finish within %v", op.Name, seed, matrixHang))
		})
		ran = false                         // -failfast skips the subtest
		t.Run(op.Name, func(t *testing.T) { // it returns when its parallel subtest has
			ran = true
			all.run(t, op, seed, only)
		})
		watchdog.Stop()
		all.log(t) // an interrupted test keeps its counts
	}
}
