package faults_test

import (
	"strings"
	"testing"

	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

func TestFaultWithExtraArgument(t *testing.T) {
	for line, want := range map[string]string{
		"drop replies 0 1 30%": `does not take "30%" after "1"`,
		"corrupt 1 2":          `does not take "2" after "1"`,
		"partition 0|1 5s":     "write --for 5s",
		"partition 0 | 1 5s":   "write --for 5s",
		"kill 1 --for":         "--for requires a value: --for DURATION",
	} {
		if got := shelltest.Transcript(t, stub.New(), "table", line+"\n"); !strings.Contains(got, want) {
			t.Errorf("%s: want %q in\n%s", line, want, got)
		}
	}
}
