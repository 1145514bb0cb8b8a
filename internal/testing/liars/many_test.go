package liars

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// Totals are the sums over many histories.
type Totals struct {
	Histories int

	// The sums of the fields of Result.
	Operations, Lies, Convicted, Left int

	Failed *Result // the failure with the lowest seed, with its trace
}

// Many simulates count histories, starting at cfg.Seed, on all processors. It stops once one fails.
func Many(cfg Config, count uint64) (total Totals) {
	var wg sync.WaitGroup
	var mu sync.Mutex // guards total
	var started atomic.Uint64
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for n := started.Add(1); n <= count; n = started.Add(1) {
				c := cfg
				c.Seed += n - 1
				r := Run(c)

				mu.Lock()
				total.add(&r)
				failed := total.Failed != nil
				mu.Unlock()
				if failed {
					return
				}
			}
		})
	}
	wg.Wait()

	// Run the failed seed again, to get its trace.
	if f := total.Failed; f != nil {
		f.Config.Tell = true
		*f = Run(f.Config)
	}
	return total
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
