//go:build planted

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"dmalloc/internal/daemon"
	"dmalloc/internal/lab/history"
	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/planted"
)

// The matrix runs its nodes inside the test binary, so that must enable the bug itself.
func init() {
	if err := daemon.Plant(os.Getenv(planted.Variable)); err != nil {
		panic(err)
	}
}

// matrixPlant is a bug of the planted build, the cell of the matrix in which it shows, and the check that must report it.
type matrixPlant struct{ bug, operation, workload, check string }

func matrixPlants() []matrixPlant {
	return []matrixPlant{
		{"early-ack", "partition", "memory", history.NotLinear},
		{"stale-read", "partition", "memory", history.NotLinear},
		{"double-apply", "stall", "memory", history.Repeated},
		{"unsynced-registers", "power failure of all nodes", "registers", history.Defect}, // a register has never been written
		{"blind-expiry", "lead", "deadlines", history.NotLinear},
		{"unchecked-token", "lead", "scenarios", history.Locks},
		{"relay-unsent", "crash before replying", "memory", history.FalseClaim},
		{"quitter-keeps-lock", "lead", "locks", history.Abandoned},
		{"quitter-keeps-turn", "lead", "locks", history.Abandoned},
	}
}

// plantedSeeds bounds the search for a bug, because runs are not deterministic. A bug that shows in a quarter of the runs is missed
// once in 30 million searches.
const plantedSeeds = 60

// The matrix finds each planted bug. A bug affects a whole process, so each subtest runs again in a process of its own.
// TestFullMatrix shows that the same cells pass without a bug.
func TestPlantedBugsFailTheMatrix(t *testing.T) {
	for _, p := range matrixPlants() {
		t.Run(p.bug, func(t *testing.T) {
			if os.Getenv(planted.Variable) == p.bug {
				p.search(t)
				return
			}
			t.Parallel()
			cmd := exec.Command(os.Args[0], "-test.v", "-test.timeout", "10m", "-test.run", t.Name()+"$")
			cmd.Env = append(os.Environ(), planted.Variable+"="+p.bug, siteVariable+"="+binary)
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
				t.Errorf("%v\n%s", err, out)
			}
		})
	}
}

func (p matrixPlant) search(t *testing.T) {
	all := matrix.Operations()
	at := slices.IndexFunc(all, func(op matrix.Operation) bool { return op.Name == p.operation })
	if at < 0 {
		t.Fatalf("unknown operation %q", p.operation)
	}
	for seed := uint64(1); seed <= plantedSeeds; seed++ {
		var found []history.Finding
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { // it returns when its parallel subtest has
			t.Run("run", func(t *testing.T) {
				found = matrix.Run(t, matrix.Config{Operation: all[at], Seed: seed, Only: []string{p.workload}}).Findings[p.workload]
			})
		})
		t.Logf("seed %d: %v", seed, found)
		if slices.ContainsFunc(found, func(f history.Finding) bool { return f.Check == p.check }) {
			return
		}
	}
	t.Errorf("%d runs of %q under %q had no finding of the kind %q", plantedSeeds, p.workload, p.operation, p.check)
}
