package bench

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/wait"
)

// This file measures what a cluster completes when it is offered far more than it can serve, and how soon it recovers:
//
//	idle        one request at a time, which gives the normal latency
//	best rate   closed loops of several sizes, of which the fastest counts
//	overload    an open loop: requests start at OverloadFactor times the best rate, whatever becomes of the earlier ones
//	recovery    one request at a time, from the start of the overload's last request until the latency is normal again

const (
	// OverloadFactor is how many times the best rate an overload offers.
	OverloadFactor = 10
	// OverloadTimeout is the deadline of each request: the default of the shell.
	OverloadTimeout = 5 * time.Second

	// maxOutstanding bounds the generator's memory. While this many requests are waiting, it offers less.
	maxOutstanding = 200_000
	// normalStreak is how many requests in a row must have a normal latency, which is at most twice the idle p99.
	normalStreak = 10
	// maxRecovery is how long the measurement waits for that.
	maxRecovery = time.Minute
)

// OverloadConfig is one measurement of an overload.
type OverloadConfig struct {
	// Request makes one request. n is different in each call.
	Request func(ctx context.Context, n int) error
	Clients []int         // the sizes of the closed loops
	Warmup  time.Duration // of each closed loop
	Length  time.Duration // of the part of each phase that counts
}

// OverloadReport is the result of Overload. Rates are per second, and count only requests that succeeded before their deadlines.
type OverloadReport struct {
	Best      float64 `json:"best_per_second"`
	Offered   float64 `json:"offered_per_second"` // as measured; less than intended if the generator fell behind
	Completed float64 `json:"completed_per_second"`
	IdleP50   float64 `json:"idle_p50_us"`
	P50       float64 `json:"p50_us"` // of the completed requests
	// Drain is the time from the start of the overload's last request until all have returned. That is the end of the load.
	Drain float64 `json:"drain_s"`
	// Recovery is the time from the end of the load until the latency was normal. It is 0 if the latency was normal earlier.
	Recovery  float64 `json:"recovery_s"`
	Recovered bool    `json:"recovered"` // if not, Recovery is how long the measurement has waited
}

// overload is a measurement in progress.
type overload struct {
	OverloadConfig
	calls atomic.Int64
}

// Overload runs the phases of one measurement.
func Overload(ctx context.Context, cfg OverloadConfig) (r OverloadReport, err error) {
	o := &overload{OverloadConfig: cfg}
	idle := o.closedLoop(ctx, 1)
	if idle.Count == 0 {
		_, err := o.call(ctx)
		return r, fmt.Errorf("no request succeeded in %v without load; the last error is %v", cfg.Length, err)
	}
	r.IdleP50 = idle.P50
	r.Best = idle.PerSecond
	for _, clients := range cfg.Clients {
		if clients > 1 {
			r.Best = max(r.Best, o.closedLoop(ctx, clients).PerSecond)
		}
	}

	// The backlog grows until the first requests time out, so only the time after that counts.
	counted := newWindow(OverloadTimeout, cfg.Length)
	var requests sync.WaitGroup
	offered := o.openLoop(ctx, OverloadFactor*r.Best, counted, &requests)

	lastOffer := time.Now()
	var loadEnd time.Time
	var drained sync.WaitGroup
	drained.Go(func() {
		requests.Wait()
		loadEnd = time.Now()
	})
	normalAt, recovered := o.awaitLatency(ctx, time.Duration(2*idle.P99*float64(time.Microsecond)))
	drained.Wait()

	completed := counted.row()
	r.Offered = float64(offered) / cfg.Length.Seconds()
	r.Completed = completed.PerSecond
	r.P50 = completed.P50
	r.Drain = loadEnd.Sub(lastOffer).Seconds()
	r.Recovery = max(0, normalAt.Sub(loadEnd).Seconds())
	r.Recovered = recovered
	return r, ctx.Err()
}

// call makes one request. It fails if the reply comes after the deadline.
func (o *overload) call(ctx context.Context) (took time.Duration, err error) {
	begin := time.Now()
	ctx, cancel := context.WithTimeout(ctx, OverloadTimeout)
	defer cancel()

	err = o.Request(ctx, int(o.calls.Add(1)))
	took = time.Since(begin)
	if err == nil && took > OverloadTimeout {
		err = context.DeadlineExceeded
	}
	return took, err
}

// window collects the requests that succeed during a period.
type window struct {
	from, to time.Time

	mu   sync.Mutex // guards took
	took []time.Duration
}

// newWindow returns a window that begins after a delay.
func newWindow(delay, length time.Duration) *window {
	from := time.Now().Add(delay)
	return &window{from: from, to: from.Add(length)}
}

func (w *window) isOpen() bool {
	now := time.Now()
	return !now.Before(w.from) && now.Before(w.to)
}

// record notes the result of a request that has just returned.
func (w *window) record(took time.Duration, err error) {
	if err == nil && w.isOpen() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.took = append(w.took, took)
	}
}

func (w *window) row() Row {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Sum("", slices.Clone(w.took), 0, 0, w.to.Sub(w.from))
}

// closedLoop measures clients that each wait for a reply before their next request.
func (o *overload) closedLoop(ctx context.Context, clients int) Row {
	counted := newWindow(o.Warmup, o.Length)
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for ctx.Err() == nil && time.Now().Before(counted.to) {
				counted.record(o.call(ctx))
			}
		})
	}
	wg.Wait()
	return counted.row()
}

// openLoop starts requests at a fixed rate until counted ends. It returns how many it has started while counted was open.
func (o *overload) openLoop(
	ctx context.Context, perSecond float64, counted *window, requests *sync.WaitGroup,
) (offered int) {
	var outstanding atomic.Int64
	begin := time.Now()
	for handled := 0; time.Now().Before(counted.to) && wait.Sleep(ctx, time.Millisecond); {
		for due := int(time.Since(begin).Seconds() * perSecond); handled < due; handled++ {
			if outstanding.Load() >= maxOutstanding {
				continue
			}
			if counted.isOpen() {
				offered++
			}
			outstanding.Add(1)
			requests.Go(func() {
				counted.record(o.call(ctx))
				outstanding.Add(-1)
			})
		}
	}
	return offered
}

// awaitLatency makes one request at a time, until normalStreak in a row succeed within limit. It returns when the first of those began.
func (o *overload) awaitLatency(ctx context.Context, limit time.Duration) (since time.Time, reached bool) {
	end := time.Now().Add(maxRecovery)
	since = time.Now()
	for streak := 0; streak < normalStreak; {
		if ctx.Err() != nil || time.Now().After(end) {
			return time.Now(), false
		}
		if took, err := o.call(ctx); err == nil && took <= limit {
			streak++
		} else {
			streak = 0
			since = time.Now()
		}
	}
	return since, true
}
