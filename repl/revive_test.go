package repl

import (
	"bytes"
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// tardy is a launcher whose nodes take a while to come back.
type tardy struct{ *fake }

func (s tardy) Revive(ctx context.Context, id message.NodeID, wipe bool, progress func(string)) error {
	time.Sleep(5 * time.Second)
	return s.fake.Revive(ctx, id, wipe, progress)
}

// A node that cannot catch up without others says so, once, and names them.
func TestReviveSaysWhatItWaitsFor(t *testing.T) {
	for _, tt := range []struct {
		dead []message.NodeID
		says int
	}{{[]message.NodeID{0, 1, 2}, 1}, {[]message.NodeID{0, 1}, 0}, {[]message.NodeID{0}, 0}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake()
			for _, n := range tt.dead {
				f.states[n] = "dead"
			}
			var out, errs bytes.Buffer
			o, err := Options{Heap: f, Control: tardy{f}, Out: &out, Err: &errs}.WithDefaults()
			if err != nil {
				t.Fatal(err)
			}
			newShell(o, newConsole(&out, &errs, nil, nil)).runLine(t.Context(), "revive 0")
			if got := strings.Count(errs.String(), "revive: node 0 waits for other nodes: unavailable: companies 0,1,2 have no majority"); got != tt.says {
				t.Errorf("with %v dead it was said %d times:\n%s", tt.dead, got, errs.String())
			}
		})
	}
}

func (s tardy) FailPowerAll(context.Context, time.Duration) error {
	time.Sleep(5 * time.Second)
	return nil
}

// Nodes that were dead before a power failure of all stay dead, and the others may be too few to catch up.
func TestPowerFailureSaysWhatItWaitsFor(t *testing.T) {
	for dead, says := range []int{0, 0, 1} {
		synctest.Test(t, func(t *testing.T) {
			f := newFake()
			for n := range dead {
				f.states[message.NodeID(n)] = "dead"
			}
			var out, errs bytes.Buffer
			o, err := Options{Heap: f, Control: tardy{f}, Out: &out, Err: &errs}.WithDefaults()
			if err != nil {
				t.Fatal(err)
			}
			newShell(o, newConsole(&out, &errs, nil, nil)).runLine(t.Context(), "kill all --power")
			if got := strings.Count(errs.String(), "kill: the restarted nodes wait for other nodes: unavailable: "); got != says {
				t.Errorf("with %d dead it was said %d times:\n%s", dead, got, errs.String())
			}
		})
	}
}
