package bench

import (
	"cmp"
	"context"
	"sync"
	"time"
)

const (
	// spinBatch is the number of operations timed as one batch, for operations that are faster than reading the clock.
	spinBatch = 64
	// maxSpinSamples bounds the latencies that one goroutine keeps. Later batches still count toward the rate.
	maxSpinSamples = 1 << 20
)

// Spin calls f in a loop on several goroutines, for operations that are too fast to time individually. f receives the
// goroutine's index and the iteration number, and size is the number of bytes that one call moves. The latencies in the row are
// averages over batches of calls.
func Spin(
	ctx context.Context,
	name string,
	goroutines, size int,
	warmup, length time.Duration,
	f func(worker, turn int) error,
) (Row, error) {
	var (
		wg     sync.WaitGroup
		mu     sync.Mutex // guards what follows
		all    []time.Duration
		count  int
		errors int
		first  error
	)
	begin := time.Now().Add(warmup)
	end := begin.Add(length)

	for worker := range goroutines {
		wg.Go(func() {
			var took []time.Duration
			var err error
			done, bad := 0, 0 // calls after the warm-up that succeeded, and that failed
			for turn := 0; ctx.Err() == nil; {
				start := time.Now()
				if !start.Before(end) {
					break
				}

				failed := 0
				for range spinBatch {
					if e := f(worker, turn); e != nil {
						failed++
						err = e
					}
					turn++
				}
				if start.Before(begin) {
					continue // still warming up
				}

				done += spinBatch - failed
				bad += failed
				if len(took) < maxSpinSamples {
					took = append(took, time.Since(start)/spinBatch)
				}
			}

			mu.Lock()
			defer mu.Unlock()
			all = append(all, took...)
			count += done
			errors += bad
			first = cmp.Or(first, err)
		})
	}
	wg.Wait()

	r := Sum(name, all, errors, count*size, length)
	r.Count = count // Sum counted batches, not operations
	r.PerSecond = float64(count) / length.Seconds()
	return r, first
}
