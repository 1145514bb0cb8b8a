package drill

import (
	"context"
	"time"

	"dmalloc/internal/sys/wait"
)

const pollInterval = 50 * time.Millisecond // between polls of a recovering cluster

// retry calls try until it succeeds or ctx ends, and returns its last error.
func retry(ctx context.Context, try func() error) error {
	for {
		if err := try(); err == nil || !wait.Sleep(ctx, pollInterval) {
			return err
		}
	}
}

// retryFor is retry with a time limit, which does not interrupt an attempt.
func retryFor(ctx context.Context, limit time.Duration, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return retry(ctx, try)
}

// within makes one call with a time limit.
func within[T any](ctx context.Context, limit time.Duration, call func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return call(ctx)
}

// sleepUnlessStopped sleeps for d, and reports whether to continue: false if stop is closed or ctx has ended.
func sleepUnlessStopped(ctx context.Context, stop <-chan struct{}, d time.Duration) bool {
	select {
	case <-stop:
	case <-ctx.Done():
	case <-time.After(d):
	}
	return !closed(stop) && ctx.Err() == nil
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
