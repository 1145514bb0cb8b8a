package e2e

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// quickTests are the tests that -short runs. The others need the built program, and most start a cluster of processes.
var quickTests = []string{"TestPagesOutputMatches", "TestQuickTestsExist"}

// selectQuickTests restricts a run with -short to quickTests, and reports whether it did. An explicit -run has priority.
func selectQuickTests() bool {
	run := flag.Lookup("test.run").Value
	if !testing.Short() || run.String() != "" {
		return false
	}
	return run.Set("^("+strings.Join(quickTests, "|")+")$") == nil
}

// A renamed test would otherwise leave the quick loop unnoticed.
func TestQuickTestsExist(t *testing.T) {
	out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.list", ".", "-test.short").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range quickTests {
		if !slices.Contains(strings.Fields(string(out)), name) {
			t.Errorf("quickTests lists %s, which does not exist", name)
		}
	}
}
