package repl

import (
	"strings"
	"testing"
)

func TestFaultWithExtraArgument(t *testing.T) {
	for line, want := range map[string]string{
		"drop replies 0 1 30%": `"30%" is one argument too many`,
		"kill 1 2":             `"2" is one argument too many`,
		"partition 0|1 5s":     "write --for 5s",
		"kill 1 --for":         "--for needs a duration after it",
	} {
		if got := transcript(t, newFake(), "table", line+"\n"); !strings.Contains(got, want) {
			t.Errorf("%s: want %q in\n%s", line, want, got)
		}
	}
}
