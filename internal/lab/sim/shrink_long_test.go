//go:build long

package sim

import (
	"context"
	"testing"

	"dmalloc/message"
)

// A shrunk history violates the same invariant, is no larger, and is reproducible.
func TestShrink(t *testing.T) {
	for _, b := range []bug{forgetAnswers, noWriteBack, acknowledgeEarly} {
		t.Run(b.String(), func(t *testing.T) {
			c := failing(t, b)
			large := Run(c)
			small := Shrink(context.Background(), c)
			if small.Check != large.Check || small.Err == nil || small.Err.Code != message.Internal {
				t.Fatalf("%s became %s", large.Check, small)
			}
			if small.Operations > large.Operations || len(small.Story) > len(large.Story) {
				t.Errorf("%d operations and %d lines became %d and %d", large.Operations, len(large.Story), small.Operations, len(small.Story))
			}
			if again := Run(small.Config); again.Hash != small.Hash || again.Check != small.Check {
				t.Errorf("the replay produced a different history:\n%s\n%s", small, again)
			}
			t.Logf("%d operations became %d, %d lines %d: %s", large.Operations, small.Operations, len(large.Story), len(small.Story), small.Config)
			for _, l := range small.Story[max(0, len(small.Story)-12):] {
				t.Log(l)
			}
		})
	}
}

// Many sums up results, reports progress, and stops at a failure or when its context ends.
func TestManyTotalsAndStops(t *testing.T) {
	ctx := context.Background()
	reports := 0
	one, err := Many(ctx, Config{Seed: 100}, 300, 1, func(Totals) { reports++ })
	if err != nil || one.Histories != 300 || reports != 300/progressEvery {
		t.Errorf("%d histories, %d reports, %v", one.Histories, reports, err)
	}
	three, err := Many(ctx, Config{Seed: 100}, 300, 3, nil)
	if err != nil || three != one {
		t.Errorf("three workers: %+v, %v; one worker: %+v", three, err, one)
	}
	broken, err := Many(ctx, Config{planted: forgetAnswers}, 600, 2, nil)
	if err != nil || broken.Failed == nil || len(broken.Failed.Story) == 0 || broken.Histories == 600 {
		t.Errorf("with a bug: %+v, %v", broken, err)
	}
	ended, cancel := context.WithCancel(ctx)
	cancel()
	if none, err := Many(ended, Config{}, 600, 2, nil); err == nil || none.Histories != 0 {
		t.Errorf("with a canceled context: %+v, %v", none, err)
	}
}

// The config of a failure is what reproduces it, so it must include the faults that the caller disabled.
func TestFailureKeepsDisabledFaults(t *testing.T) {
	const without = allFaults &^ (Loss | Twice)
	total, err := Many(t.Context(), Config{planted: forgetAnswers, Without: without}, 600, 1, nil)
	if err != nil || total.Failed == nil {
		t.Fatalf("the planted bug was not found: %v", err)
	}
	if c := total.Failed.Config; c.Without&without != without || Run(c).Hash != total.Failed.Hash {
		t.Errorf("%s does not reproduce the failure without %s", c, without)
	}
}
