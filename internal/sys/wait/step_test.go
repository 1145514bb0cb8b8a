package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		takes := func(ctx context.Context, d time.Duration) bool {
			ctx, cancel := Step(ctx)
			defer cancel()
			return Sleep(ctx, d)
		}
		day, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		for _, whole := range []context.Context{t.Context(), day} {
			ctx := WithStepTimeout(whole, 2*time.Second)
			part, cancel := context.WithTimeout(ctx, time.Hour)
			if !takes(ctx, time.Second) || !takes(ctx, 1200*time.Millisecond) || !takes(ctx, 1500*time.Millisecond) || takes(ctx, 3*time.Second) {
				t.Error("the timeout must apply to each step, and not to their sum")
			}
			if !takes(whole, time.Minute) || !takes(part, time.Minute) || !takes(WithStepTimeout(ctx, 0), time.Minute) {
				t.Error("a step without a limit, or with its own deadline, was ended")
			}
			cancel()
		}
	})
}
