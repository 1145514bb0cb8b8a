package locks

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dmalloc/message"
)

const testTTL = 9 * time.Second

// startHandle starts a Handle on the fake clock of a synctest bubble. Adding to suspended simulates a suspended machine.
func startHandle(t *testing.T, renew func(context.Context) error) (h *Handle, suspended *atomic.Int64) {
	begin, suspended := time.Now(), new(atomic.Int64)
	uptime := func() time.Duration { return time.Since(begin) + time.Duration(suspended.Load()) }
	h = &Handle{client: New(Config{Uptime: uptime}), name: "x", token: 1, ttl: testTTL}
	if err := h.start(0, renew); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		h.cancel(nil)
		h.client.shared.workers.Wait()
	})
	return h, suspended
}

func TestHandleContextEnds(t *testing.T) {
	hang := func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, c := range map[string]struct {
		renewals []func(context.Context) error // the last one repeats
		want     time.Duration
	}{
		"a renewal hangs":  {[]func(context.Context) error{hang}, testTTL * 9 / 10},
		"renewals fail":    {[]func(context.Context) error{func(context.Context) error { return message.Errorf(message.Busy, "busy") }}, testTTL * 9 / 10},
		"the lock is gone": {[]func(context.Context) error{func(context.Context) error { return Lost("x", 1) }}, testTTL / 3},
		"a slow reply counts from its request": {[]func(context.Context) error{
			func(context.Context) error { time.Sleep(4 * time.Second); return nil }, hang}, testTTL/3 + testTTL*9/10},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begin, n := time.Now(), -1
				h, _ := startHandle(t, func(ctx context.Context) error {
					n = min(n+1, len(c.renewals)-1)
					return c.renewals[n](ctx)
				})
				<-h.Context().Done()
				if got, why := time.Since(begin), context.Cause(h.Context()); got != c.want || !errors.Is(why, ErrLost) {
					t.Errorf("the context ended after %v with %v; want %v and ErrLost", got, why, c.want)
				}
			})
		})
	}
}

func TestHandleAfterSuspension(t *testing.T) {
	for _, asked := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			h, suspended := startHandle(t, func(context.Context) error { return nil })
			derived, cancel := context.WithCancel(h.Context())
			defer cancel()
			time.Sleep(10*testTTL + time.Millisecond)
			if err := derived.Err(); err != nil {
				t.Fatalf("a lock that is being renewed ended: %v", err)
			}
			suspended.Add(int64(testTTL))
			if !asked {
				time.Sleep(clockCheck)
			} else if h.Context().Err() == nil {
				t.Error("Err is nil right after the machine has slept for a TTL")
			}
			if derived.Err() == nil || h.Left() != 0 {
				t.Errorf("asked=%v: a derived context has the error %v, and %v are left", asked, derived.Err(), h.Left())
			}
		})
	}
}

func TestShortSuspensionBringsTheRenewalForward(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var renewals atomic.Int64
		h, suspended := startHandle(t, func(context.Context) error { renewals.Add(1); return nil })
		suspended.Add(int64(testTTL / 2))
		time.Sleep(clockCheck)
		if synctest.Wait(); renewals.Load() != 1 || h.Left() != testTTL {
			t.Errorf("%d renewals, and %v left", renewals.Load(), h.Left())
		}
	})
}

// Every wake-up reads the clock, so the readings measure the work.
func TestIdleHandlesDoNoWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		begin, readings := time.Now(), new(atomic.Int64)
		lc := New(Config{Uptime: func() time.Duration { readings.Add(1); return time.Since(begin) }})
		during := func(d time.Duration) int64 {
			synctest.Wait()
			readings.Store(0)
			time.Sleep(d)
			return readings.Load()
		}
		var all []*Handle
		for range 200 {
			h := &Handle{client: lc, ttl: time.Hour}
			if err := h.start(0, func(context.Context) error { return nil }); err != nil {
				t.Fatal(err)
			}
			all = append(all, h)
		}
		if n := during(time.Minute); n > int64(time.Minute/clockCheck) {
			t.Errorf("%d idle locks read the clock %d times in a minute", len(all), n)
		}
		for _, h := range all {
			h.cancel(nil)
		}
		if n := during(time.Minute); n > 0 {
			t.Errorf("a client without locks read the clock %d times", n)
		}
	})
}
