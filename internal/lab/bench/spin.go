package bench

import (
	"cmp"
	"context"
	"sync"
	"time"
)

// spinBatch is the number of operations timed as one batch, for operations that are faster than reading the clock.
const spinBatch = 64

// Spin calls f in a loop on several goroutines, for operations that are too fast to time individually. f receives the goroutine's index and
// the iteration number. The latencies in the row are averages over batches of calls.
func Spin(ctx context.Context, name string, goroutines, size int, warmup, length time.Duration, f func(worker, turn int) error) (Row, error) {
	var (
		wg    sync.WaitGroup
		mu    sync.Mutex // guards what follows
		all   []time.Duration
		first error
	)
	count, errors := 0, 0
	begin := time.Now().Add(warmup)
	end := begin.Add(length)
	for worker := range goroutines {
		wg.Go(func() {
			var took []time.Duration
			var err error
			done, bad := 0, 0
			for turn := 0; ctx.Err() == nil; {
				start := time.Now()
				if !start.Before(end) {
					break
				}
				failed := 0
				for range spinBatch {
					if e := f(worker, turn); e != nil {
						failed, err = failed+1, e
					}
					turn++
				}
				if start.Before(begin) {
					continue
				}
				done, bad = done+spinBatch-failed, bad+failed
				if len(took) < 1<<20 {
					took = append(took, time.Since(start)/spinBatch)
				}
			}
			mu.Lock()
			defer mu.Unlock()
			all, count, errors = append(all, took...), count+done, errors+bad
			first = cmp.Or(first, err)
		})
	}
	wg.Wait()
	r := Sum(name, all, errors, count*size, length)
	r.Count, r.PerSecond = count, float64(count)/length.Seconds()
	return r, first
}
