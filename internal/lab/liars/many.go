package liars

import (
	"context"

	"dmalloc/internal/lab/sim/engine"
)

// Totals are the sums over many histories.
type Totals struct {
	Histories int

	// The sums of the fields of Result.
	Operations, Lies, Convicted, Left int

	Failed *Result // the failure with the lowest seed, with its trace
}

// Many simulates count histories, starting at cfg.Seed, and stops once one fails. progress may be nil; calls to it are serialized.
func Many(ctx context.Context, cfg Config, count uint64, workers int, progress func(Totals)) (Totals, error) {
	var total Totals
	simulate := func(seed uint64) Result {
		c := cfg
		c.Seed = seed
		return Run(c)
	}
	collect := func(r Result) (more bool) {
		total.add(&r)
		if progress != nil && total.Histories%100 == 0 {
			progress(total)
		}
		return total.Failed == nil
	}
	engine.Play(ctx, cfg.Seed, count, workers, simulate, collect)

	// Run the failed seed again, to get its trace.
	if f := total.Failed; f != nil {
		f.Config.Tell = true // records the trace
		*f = Run(f.Config)
	}
	return total, ctx.Err()
}

func (t *Totals) add(r *Result) {
	t.Histories++
	t.Operations += r.Operations
	t.Lies += r.Lies
	t.Convicted += r.Convicted
	t.Left += r.Left
	if r.Err != nil && (t.Failed == nil || r.Config.Seed < t.Failed.Config.Seed) {
		t.Failed = r
	}
}
