package wait

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestIdleTimeoutCountsFromLastProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		outer, cancel := WithIdleTimeout(t.Context(), 3*time.Second)
		defer cancel()
		inner, cancel := WithIdleTimeout(outer, 2*time.Second)
		defer cancel()
		derived, cancel := context.WithCancel(inner)
		defer cancel()

		for range 10 {
			time.Sleep(time.Second)
			Renew(derived, time.Second)
		}
		for i, want := range []struct {
			ctx   context.Context
			after time.Duration
		}{{derived, 13 * time.Second}, {inner, 13 * time.Second}, {outer, 14 * time.Second}} {
			<-want.ctx.Done()
			deadline, _ := want.ctx.Deadline()
			err := want.ctx.Err()
			if err != context.DeadlineExceeded || time.Since(begin) != want.after || !deadline.Equal(time.Now()) {
				t.Errorf("context %d ended with %v after %v, want its deadline after %v", i, err, time.Since(begin), want.after)
			}
		}
	})
}

func TestIdleTimeoutEndsWithItsParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		fixed, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		ctx, cancel := WithIdleTimeout(fixed, 2*time.Second)
		defer cancel()
		for Sleep(ctx, 700*time.Millisecond) {
			Renew(ctx, 0)
		}
		if ctx.Err() != context.DeadlineExceeded || time.Since(begin) != 5*time.Second {
			t.Errorf("ended with %v after %v, want the fixed deadline after 5s", ctx.Err(), time.Since(begin))
		}

		ctx, cancel = WithIdleTimeout(t.Context(), time.Second)
		cancel()
		time.Sleep(time.Minute)
		if ctx.Err() != context.Canceled {
			t.Errorf("Err() = %v after cancel, want Canceled", ctx.Err())
		}
	})
}
