//go:build long

package e2e

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster/fixture"
)

// TestMeasureRestarts reports the longest gap in writes during rolling restarts, and the time to serve again after all
// nodes were killed. It asserts no time. Run it on an idle machine:
//
//	DMALLOC_MEASURE=1 go test -tags long -count=1 -v -run '^TestMeasureRestarts$' ./internal/e2e
func TestMeasureRestarts(t *testing.T) {
	needsMeasuring(t)
	const repetitions = 5
	f := newFleet(t, 3)
	f.start(0, 1, 2)
	f.ready(0, 1, 2)
	ctx := within(t, 10*time.Minute)
	dial := func() *client.Conn {
		for {
			if c, err := client.DialWith(ctx, f.address(0), client.Options{Spread: true}); err == nil {
				return c
			} else if time.Sleep(5 * time.Millisecond); ctx.Err() != nil {
				t.Fatal(err)
			}
		}
	}
	c := dial()
	defer c.Close()
	cells := fixture.NewCounters(ctx, t, c.Heap)

	// write changes company i, or a register if there is no such company.
	write := func(h *client.Heap, i int) (err error) {
		if i == len(cells) {
			_, err = h.WriteRegister(ctx, 1, []byte("value"))
		} else {
			_, err = h.FetchAdd(ctx, cells[i], 1)
		}
		return err
	}
	// longestGap runs a writer for each company and one for a register, and returns the longest time that one of them
	// went without an acknowledgement.
	longestGap := func(during func()) time.Duration {
		gaps := make([]time.Duration, len(cells)+1)
		running, stop := context.WithCancel(ctx)
		var writers sync.WaitGroup
		for i := range gaps {
			writers.Go(func() {
				for last := time.Now(); running.Err() == nil; last = time.Now() {
					if err := write(c.Heap, i); err != nil {
						t.Error(err)
						return
					}
					gaps[i] = max(gaps[i], time.Since(last))
				}
			})
		}
		func() {
			defer writers.Wait()
			defer stop()
			during()
		}()
		return slices.Max(gaps)
	}
	report := func(what string, measure func() time.Duration) {
		var all []time.Duration
		for range repetitions {
			all = append(all, measure().Round(time.Millisecond))
		}
		sorted := slices.Sorted(slices.Values(all))
		t.Logf("%s: median %v, maximum %v of %v", what, sorted[len(all)/2], sorted[len(all)-1], all)
	}

	report("longest gap in writes in 3 s without a restart", func() time.Duration {
		return longestGap(func() { time.Sleep(3 * time.Second) })
	})
	report("longest gap in writes during a rolling restart, until leadership has spread again", func() time.Duration {
		return longestGap(func() {
			for i := range 3 {
				f.stop(i)
				f.start(i)
				f.ready(i)
			}
			f.await("leadership to spread", func() bool { return leadersAreSpread(t, c.Heap, 3) })
		})
	})
	report("from starting all nodes after SIGKILL until a new client has written to every company and a register", func() time.Duration {
		f.ready(0, 1, 2)
		f.kill(0, 1, 2)
		begin := time.Now()
		f.start(0, 1, 2)
		fresh := dial()
		defer fresh.Close()
		for i := range len(cells) + 1 {
			if err := write(fresh.Heap, i); err != nil {
				t.Fatal(err)
			}
		}
		return time.Since(begin)
	})
}
