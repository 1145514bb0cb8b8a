package liars

import (
	"context"
	"sync"
)

// Totals are the sums over many histories.
type Totals struct {
	Histories, Operations, Lies, Convicted, Left int
	Failed                                       *Result // the failure with the lowest seed, with its trace
}

// Many simulates count histories, starting at cfg.Seed, and stops once one fails. progress may be nil; calls to it are serialized.
func Many(ctx context.Context, cfg Config, count uint64, workers int, progress func(Totals)) (Totals, error) {
	var (
		mu    sync.Mutex // guards total and next
		total Totals
		next  uint64
		wg    sync.WaitGroup
	)
	take := func() (c Config, more bool) {
		mu.Lock()
		defer mu.Unlock()
		c = cfg
		c.Seed += next
		if more = next < count && total.Failed == nil && ctx.Err() == nil; more {
			next++
		}
		return c, more
	}
	for range max(workers, 1) {
		wg.Go(func() {
			for c, more := take(); more; c, more = take() {
				r := Run(c)
				mu.Lock()
				total.add(&r)
				if progress != nil && total.Histories%100 == 0 {
					progress(total)
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if f := total.Failed; f != nil {
		f.Config.Tell = true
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
