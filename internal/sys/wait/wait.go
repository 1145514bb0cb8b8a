package wait

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// Each calls f for all elements in parallel, waits for every call, and returns the first error that occurred.
func Each[T any](all []T, f func(T) error) error {
	errs := make(chan error, len(all))
	var wg sync.WaitGroup
	for _, x := range all {
		wg.Go(func() { errs <- f(x) })
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Signal wakes the goroutine that receives from c, without blocking. c needs a buffer of one, so that a signal is not
// lost while the receiver is busy. Signals that arrive in that time count as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
