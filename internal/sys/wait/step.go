package wait

import (
	"context"
	"math/rand/v2"
	"time"
)

type stepKey struct{}

type stepLimit struct {
	timeout  time.Duration
	deadline time.Time // of the whole work; zero if it has none
}

// WithStepTimeout returns a context for work that may take any time as long as it makes progress: each of its steps must finish
// within timeout. A timeout of 0 removes the limit, for work that waits by design.
func WithStepTimeout(ctx context.Context, timeout time.Duration) context.Context {
	deadline, _ := ctx.Deadline()
	return context.WithValue(ctx, stepKey{}, stepLimit{timeout, deadline})
}

// Step returns the context for one step, such as a request with its retries. It returns ctx itself if that has no step timeout. It
// also does so if the deadline of ctx has changed since WithStepTimeout, because whoever set the new deadline knows better how long
// that part of the work may take. The timeout of a step is an idle timeout (see Renew).
func Step(ctx context.Context) (context.Context, context.CancelFunc) {
	if limit, _ := ctx.Value(stepKey{}).(stepLimit); limit.timeout > 0 {
		if deadline, _ := ctx.Deadline(); deadline.Equal(limit.deadline) {
			return WithIdleTimeout(ctx, limit.timeout)
		}
	}
	return ctx, func() {}
}

// Retry calls try for as long as it asks for another attempt, with random pauses of less than maxPause. All attempts together are one
// step. It returns false if that step ends first.
func Retry(ctx context.Context, maxPause time.Duration, try func() (again bool)) bool {
	ctx, cancel := Step(ctx)
	defer cancel()
	for try() {
		if !Sleep(ctx, rand.N(maxPause)) {
			return false
		}
	}
	return true
}
