package sim

import (
	"cmp"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/internal/lab/sim/engine"
)

// Events are popped in order of time and then of pushing, for any interleaving of pushes and pops.
func TestQueueOrders(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		type event struct {
			at  int64
			seq uint64
		}
		var q engine.Queue
		var ran uint64
		var model []event
		for seq := range uint64(rapid.IntRange(1, 60).Draw(t, "steps")) {
			if len(model) > 0 && rapid.Bool().Draw(t, "pop") {
				slices.SortStableFunc(model, func(a, b event) int { return cmp.Compare(a.at, b.at) })
				at, do := q.Pop()
				if do(); at != model[0].at || ran != model[0].seq {
					t.Fatalf("got %d/%d, want %d/%d", at, ran, model[0].at, model[0].seq)
				}
				model = model[1:]
				continue
			}
			h := event{at: rapid.Int64Range(0, 9).Draw(t, "at"), seq: seq}
			q.Push(h.at, func() { ran = seq })
			model = append(model, h)
		}
		if len(q) != len(model) {
			t.Fatalf("%d are queued, want %d", len(q), len(model))
		}
	})
}
