package stall

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/coalesce"
)

const (
	// Threshold is the longest pause that does not count as a stall. It is shorter than the time that other nodes need to elect a
	// new leader.
	Threshold = 200 * time.Millisecond

	// The intervals between the ticks of Run. The time since the last tick counts toward a pause, so a busy process ticks often.
	// An idle process saves the wake-ups, because it has no requests that a false alarm could reject.
	busyInterval = Threshold / 8
	idleInterval = Threshold / 2
)

// Moment is a reading of a Watch's clock.
type Moment time.Duration

// Watch records the last stall of its process. A nil Watch never reports a stall. It is safe for concurrent use.
type Watch struct {
	now         func() time.Duration
	lastAlive   atomic.Int64 // when Run last ticked or a stall last ended; a longer gap than Threshold since then is a stall
	stallEnd    atomic.Int64 // when the last stall ended
	stallLength atomic.Int64 // how long it lasted
	used        atomic.Bool  // Now has been called since the last tick, so the process is busy with requests
}

// New returns a Watch. The clock must never go backward, and must keep running while the machine is suspended.
func New(now func() time.Duration) *Watch {
	w := &Watch{now: now}
	w.lastAlive.Store(int64(now()))
	return w
}

// Now returns the current time. Record it when a request arrives, and pass it to StalledSince later.
func (w *Watch) Now() Moment {
	if w == nil {
		return 0
	}
	if !w.used.Load() { // a load is cheaper than a store to a variable that all goroutines share
		w.used.Store(true)
	}
	return Moment(w.observe())
}

// StalledSince reports whether the process has stalled since the given time.
func (w *Watch) StalledSince(since Moment) bool {
	if w == nil {
		return false
	}
	w.observe()
	return w.stallEnd.Load() > int64(since)
}

// observe returns the current time, and records a stall if one has just ended. After recording one it reads the clock again, in case
// the process has stalled once more in the meantime.
func (w *Watch) observe() int64 {
	for {
		seen := w.lastAlive.Load() // before reading the clock, so that a stall between the two is detected
		now := int64(w.now())
		if now-seen <= int64(Threshold) {
			return now
		}
		w.stallLength.Store(now - seen)
		storeMax(&w.stallEnd, now)
		w.lastAlive.CompareAndSwap(seen, now) // after stallEnd, so that a goroutine that sees this also sees the stall
	}
}

// Run ticks until ctx is done. It calls onStall after each stall, including one from before Run, with the stall's length and
// whether the machine was suspended. Without Run, any request older than Threshold counts as stale.
func (w *Watch) Run(ctx context.Context, onStall func(length time.Duration, slept bool)) {
	beat := time.NewTimer(busyInterval)
	defer beat.Stop()
	last := w.observe()
	awake := time.Now() // the same instant as last, but on Go's clock, which stops during a suspend, unlike w's
	var reported int64  // the end of the last stall that was reported
	for {
		now := w.observe()
		slept := time.Duration(now-last)-time.Since(awake) > Threshold/2 // the two clocks disagree, so there was a suspend
		last = now
		awake = time.Now()
		if end := w.stallEnd.Load(); end != reported {
			reported = end
			onStall(time.Duration(w.stallLength.Load()), slept)
		}
		storeMax(&w.lastAlive, now)

		// coalesce.Until aligns the next tick with the machine's other timers, so that they share a wake-up.
		busy := w.used.Swap(false)
		if busy {
			beat.Reset(coalesce.Until(busyInterval))
		} else {
			beat.Reset(coalesce.Until(idleInterval))
		}
		select {
		case <-beat.C:
		case <-ctx.Done():
			return
		}
	}
}

// storeMax atomically raises n to at least the given value.
func storeMax(n *atomic.Int64, to int64) {
	for {
		old := n.Load()
		if old >= to || n.CompareAndSwap(old, to) {
			return
		}
	}
}
