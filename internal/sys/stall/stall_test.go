package stall

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// manualClock is a clock that only the test advances.
type manualClock struct{ at atomic.Int64 }

func (h *manualClock) now() time.Duration { return time.Duration(h.at.Load()) }
func (h *manualClock) advance(d time.Duration) {
	h.at.Add(int64(d))
}

func TestStallIsDetected(t *testing.T) {
	var h manualClock
	w := New(h.now)
	old := w.Now()
	h.advance(Threshold)
	if w.StalledSince(old) {
		t.Error("a pause of exactly Longest counts as a stall")
	}
	h.advance(1)
	if first, again := w.StalledSince(old), w.StalledSince(old); !first || !again {
		t.Error("a stall was missed or forgotten")
	}
	fresh := w.Now()
	if w.StalledSince(fresh) {
		t.Error("a request that arrived after the stall is stale")
	}
	h.advance(Threshold / 2)
	if w.StalledSince(fresh) || !w.StalledSince(old) {
		t.Error("later, the old request is not stale, or the new one is")
	}
}

// Many goroutines resume at once after a stall. All of them detect it, whichever checks first (STALL1).
func TestAllGoroutinesSeeAStall(t *testing.T) {
	for range 200 {
		var h manualClock
		w := New(h.now)
		old := w.Now()
		h.advance(time.Second)
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				if !w.StalledSince(old) {
					t.Error("a goroutine missed the stall")
				}
			})
		}
		all.Wait()
	}
}

func TestRunReportsEachStallOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin := time.Now()
		var skipped atomic.Int64
		w := New(func() time.Duration { return time.Since(begin) + time.Duration(skipped.Load()) })
		ctx, cancel := context.WithCancel(t.Context())
		var reported []time.Duration
		var run sync.WaitGroup
		run.Go(func() {
			w.Run(ctx, func(d time.Duration, slept bool) {
				reported = append(reported, d)
				if !slept {
					t.Error("the suspend was not reported")
				}
			})
		})
		time.Sleep(10 * time.Second) // no stall
		for range 2 {
			old := w.Now()
			skipped.Add(int64(time.Minute))
			if !w.StalledSince(old) { // before the next tick
				t.Error("the stall was missed")
			}
			time.Sleep(time.Second)
		}
		cancel()
		run.Wait()
		if len(reported) != 2 || reported[0] < time.Minute || reported[1] < time.Minute || reported[1] > time.Minute+Threshold {
			t.Errorf("reported %v", reported)
		}
	})
}

// A stall from before the first tick is reported too, because connections may be older than that.
func TestRunReportsAnEarlierStall(t *testing.T) {
	var h manualClock
	w := New(h.now)
	old := w.Now()
	h.advance(time.Second)
	if !w.StalledSince(old) {
		t.Error("the stall was missed")
	}
	ctx, cancel := context.WithCancel(t.Context())
	reported := 0
	w.Run(ctx, func(time.Duration, bool) { reported++; cancel() })
	if reported != 1 {
		t.Errorf("reported %d times", reported)
	}
}

func TestNilWatch(t *testing.T) {
	var w *Watch
	if w.StalledSince(w.Now()) || w.StalledSince(-1) {
		t.Error("a nil Watch reports a stall")
	}
}

// When the caller has given up, the context and its children are canceled before CallerWaiting returns.
func TestContextIsCanceledWhenCallerGivesUp(t *testing.T) {
	waiting := true
	ctx, stop := WithCaller(t.Context(), func() bool { return waiting })
	defer stop()
	child, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	if !CallerWaiting(child) || !CallerWaiting(t.Context()) {
		t.Error("Waited is false although the caller is waiting")
	}
	waiting = false
	if CallerWaiting(child) || child.Err() == nil || ctx.Err() == nil {
		t.Error("the context is still live although the caller has given up")
	}
}
