// Package planted checks that tests detect bugs (mutation testing). It runs a package's tests again, each in a separate process
// with one deliberate bug switched on, and expects them to fail.
//
//	go test -tags planted ──▶ TestPlantedBugsFail ──▶ Fail ──▶ the same program, -test.run ONE, DMALLOC_PLANT=BUG
//
// Each package defines its own bugs in plant.go, which has the build tag planted. Its plant_none.go has constants instead, so the
// compiler leaves the bugs out of the product. Only tests import this package. Bugs that show only with real processes are in
// internal/e2e.
package planted

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// Variable is the environment variable that names the bug to switch on.
const Variable = "DMALLOC_PLANT"

// Bug pairs a planted bug with a test that must always fail when it is switched on. Args are further options for the test.
type Bug struct {
	Name string
	Test string
	Args []string
}

// Init switches on the bug that the environment names, if any. A package's tests call it from an init function.
func Init(plant func(name string) bool) {
	if name := os.Getenv(Variable); name != "" && !plant(name) {
		panic(Variable + "=" + name + " is not a planted bug of this package")
	}
}

// Fail checks that each bug's test passes without the bug, and fails with it. Each of names must occur in bugs at least once.
func Fail(t *testing.T, names []string, bugs []Bug) {
	for _, n := range names {
		if !slices.ContainsFunc(bugs, func(b Bug) bool { return b.Name == n }) {
			t.Errorf("planted bug %s has no test that detects it", n)
		}
	}

	ranClean := map[string]bool{} // the tests that have been run without a bug
	for _, b := range bugs {
		if !ranClean[b.Test] {
			ranClean[b.Test] = true
			t.Run("none/"+b.Test, func(t *testing.T) {
				out, err := b.run("")
				if err != nil || !strings.Contains(out, "--- PASS: "+b.Test) {
					t.Errorf("%s does not pass without a bug: %v\n%s", b.Test, err, out)
				}
			})
		}
		t.Run(b.Name, func(t *testing.T) {
			out, err := b.run(b.Name)
			if err == nil || !strings.Contains(out, "--- FAIL: "+b.Test) {
				t.Fatalf("%s does not find %s: %v\n%s", b.Test, b.Name, err, out)
			}
			t.Log(firstFailure(out))
		})
	}
}

// run runs the bug's test in a new process, with the named bug or with none, and returns the output.
func (b Bug) run(name string) (string, error) {
	args := slices.Concat([]string{"-test.run", "^" + b.Test + "$", "-test.v", "-test.timeout", "60s"}, b.Args)
	cmd := exec.Command(os.Args[0], args...)
	cmd.Env = append(os.Environ(), fmt.Sprintf("%s=%s", Variable, name))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// firstFailure returns the first line of a test's output that says what went wrong.
func firstFailure(out string) string {
	for line := range strings.Lines(out) {
		if strings.Contains(line, "_test.go:") {
			return strings.TrimSpace(line)
		}
	}
	return ""
}
