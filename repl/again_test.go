package repl

import (
	"strings"
	"testing"
	"time"
)

// Whoever does not know whether something was allocated is told how to ask without allocating twice, and gets one address.
func TestAgain(t *testing.T) {
	f := newFake()
	f.hang = true
	run := func(line string) (status int, out, errs string) {
		var o, e strings.Builder
		status = Run(t.Context(), Options{Heap: f, Out: &o, Err: &e, Commands: []string{line}, Timeout: 10 * time.Millisecond})
		return status, o.String(), e.String()
	}
	for _, line := range []string{"m 100", "again"} {
		if status, _, errs := run(line); status != ExitFailed || !strings.Contains(errs, "run `again` to retry") {
			t.Errorf("%s: %d %s", line, status, errs)
		}
	}
	if _, _, errs := run("r 0x500000001000 1"); strings.Contains(errs, "`again`") {
		t.Errorf("a read can be repeated: %s", errs)
	}
	f.hang = false
	if status, out, errs := run("again; r _ 1"); status != ExitOK || !strings.HasPrefix(out, "0x500000001000\n") {
		t.Errorf("%d %s%s", status, out, errs)
	}
	if status, _, _ := run("again"); status != ExitFailed {
		t.Error("asked again without a doubt")
	}
}
