package repl

import (
	"context"
	"strings"
	"testing"
	"time"

	"dmalloc/message"
)

func (f *fake) FailPower(ctx context.Context, id message.NodeID, _ bool) error {
	return f.Kill(ctx, id)
}

func (f *fake) FailPowerAll(_ context.Context, off time.Duration) error {
	if off > time.Minute {
		return message.Errorf(message.Timeout, "off for %v", off)
	}
	return nil
}

func TestKillByPower(t *testing.T) {
	for line, want := range map[string]string{
		"kill 2 --power":                 "node 2 lost power",
		"kill 2 --power --for 5s":        "node 2 lost power for 5s",
		"kill all --power":               "all nodes lost power, restarted and caught up",
		"kill all --power --for 2m":      "off for 2m0s",
		"kill 2; kill all --power":       "node 2 was already dead; run `revive 2` to start it",
		"kill all":                       "requires --power",
		"kill all --power --machine":     "does not take --machine",
		"kill all --power --for nothing": "invalid duration",
	} {
		if got := transcript(t, newFake(), "table", line+"\n"); !strings.Contains(got, want) {
			t.Errorf("%s: want %q in\n%s", line, want, got)
		}
	}
}
