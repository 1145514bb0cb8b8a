package registers_test

import (
	"bytes"
	"context"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl"
	"dmalloc/repl/internal/shelltest"
	"dmalloc/repl/internal/stub"
)

// slowHeap takes an hour to move registers, or never begins.
type slowHeap struct {
	*stub.Cluster
	begins bool
}

func (s *slowHeap) SpreadRegisters(ctx context.Context, _ []message.NodeID, progress func(string)) error {
	if s.begins {
		progress("moving")
	}
	select {
	case <-time.After(time.Hour):
		return nil
	case <-ctx.Done():
		return message.Errorf(message.Timeout, "no answer")
	}
}

// A move has a command's time to begin, and then what it needs.
func TestSpreadTakesItsTime(t *testing.T) {
	for _, begins := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			f := &slowHeap{Cluster: stub.New(), begins: begins}
			var out, errs bytes.Buffer
			status := repl.Run(t.Context(), repl.Options{Heap: f, In: strings.NewReader(""), Out: &out, Err: &errs, Commands: []string{"reg spread 0 1"}})
			switch {
			case begins && (status != repl.ExitOK || out.String() != "registers are stored on nodes 0,1\n" || !strings.Contains(errs.String(), "reg: moving")):
				t.Errorf("status %d: %s %s", status, out.String(), errs.String())
			case !begins && (status != repl.ExitFailed || !strings.Contains(errs.String(), "did not start within 5s")):
				t.Errorf("status %d: %s %s", status, out.String(), errs.String())
			}
		})
	}
}

// A file that may not be is refused before anything is sent.
func TestLargeFiles(t *testing.T) {
	slow.Skip(t)
	t.Chdir(t.TempDir())
	for name, size := range map[string]int64{"value": message.MaxData, "value+1": message.MaxData + 1, "module": message.MaxJobModule, "module+1": message.MaxJobModule + 1} {
		if err := os.WriteFile(name, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Truncate(name, size); err != nil {
			t.Fatal(err)
		}
	}
	f := stub.New()
	status, _, errs := shelltest.Run(t, f, repl.Options{Commands: []string{"reg load 1 value; job add a module"}})
	if status != repl.ExitOK || len(f.RegisterValues[1]) != message.MaxData || len(f.Calls) != 1 {
		t.Errorf("the largest that may be: %s", errs)
	}
	text := strings.Repeat("x", message.MaxData)
	_, _, errs = shelltest.Run(t, f, repl.Options{In: strings.NewReader("reg load 2 value+1\njob add b module+1\nreg w 3 " + text + "y\nreg w 4 " + text + "\n")})
	if len(f.RegisterValues) != 2 || len(f.RegisterValues[4]) != message.MaxData || len(f.Calls) != 1 || strings.Count(errs, "nothing was changed") != 3 {
		t.Errorf("%d registers, %d modules, said %s", len(f.RegisterValues), len(f.Calls), errs)
	}
}
