//go:build long && !race

package integration_test

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/testing/matrix"
)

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
