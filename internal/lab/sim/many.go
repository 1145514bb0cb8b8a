package sim

import (
	"context"

	"dmalloc/internal/lab/sim/engine"
)

// Totals sums up many histories.
type Totals struct {
	Histories  int
	Operations int
	Unknown    int
	Events     int
	Deeds      Stats   // how often each notable event occurred
	Hash       uint64  // combines all trace hashes, independent of their order
	Failed     *Result // the failure with the smallest seed among those played, shrunk; nil if all pass
}

const progressEvery = 256 // histories

// Many plays n histories of base with consecutive seeds from base.Seed, on the given number of goroutines, and waits for them. It
// stops at the first failure, or when ctx ends, and then returns the context's error if there is one. If progress is not nil, it is
// called periodically with the totals so far, never concurrently.
func Many(ctx context.Context, base Config, n uint64, workers int, progress func(Totals)) (Totals, error) {
	var total Totals
	playSeed := func(seed uint64) Result {
		c := base
		c.Seed = seed
		return play(c)
	}
	collect := func(r Result) (more bool) {
		total.add(r)
		if progress != nil && total.Histories%progressEvery == 0 {
			progress(total)
		}
		return total.Failed == nil
	}
	engine.Play(ctx, base.Seed, n, workers, playSeed, collect)

	if total.Failed != nil {
		shrunk := Shrink(ctx, total.Failed.Config) // a smaller history that violates the same invariant
		total.Failed = &shrunk
	}
	return total, context.Cause(ctx)
}

func (t *Totals) add(r Result) {
	t.Histories++
	t.Operations += r.Operations
	t.Unknown += r.Unknown
	t.Events += r.Events
	t.Hash ^= r.Hash
	for i, n := range r.Deeds {
		t.Deeds[i] += n
	}
	if r.Failed() && (t.Failed == nil || r.Config.Seed < t.Failed.Config.Seed) {
		t.Failed = &r
	}
}
