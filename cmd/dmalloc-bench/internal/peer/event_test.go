package peer

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

// delayedTarget tells of every third revision, some time after it was made.
type delayedTarget struct {
	rev  atomic.Uint64
	late time.Duration
	deaf bool // its watcher fails
}

func (s *delayedTarget) change(context.Context, int) (uint64, error) { return s.rev.Add(1), nil }

func (s *delayedTarget) watch(ctx context.Context, told func(uint64)) error {
	if s.deaf {
		return message.Errorf(message.Unavailable, "nobody tells")
	}
	told(s.rev.Load())
	for last := s.rev.Load(); ctx.Err() == nil; time.Sleep(time.Millisecond) {
		if rev := s.rev.Load(); rev >= last+3 {
			last = rev
			time.AfterFunc(s.late, func() { told(rev) })
		}
	}
	return ctx.Err()
}

// A change is timed until the watcher sees it or a later one. A change that the watcher never sees is an error.
func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Order{InFlight: 4, Length: 100 * time.Millisecond, Warmup: 10 * time.Millisecond}
		s := &delayedTarget{late: 50 * time.Millisecond}
		go func() { // or the last ones would never be told
			time.Sleep(time.Second)
			s.rev.Add(3)
		}()
		r, err := follow(t.Context(), o, s)
		if err != nil || r.Count < 90 || r.P50 < 50_000 || r.P50 > 54_000 {
			t.Errorf("%+v, %v", r, err)
		}
		if r, err := follow(t.Context(), o, &delayedTarget{deaf: true}); err == nil {
			t.Errorf("a watcher that hears nothing gives %+v", r)
		}
	})
}
