package stall

import (
	"context"
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/coalesce"
)

const (
	// Longest is how long a process may seem to stand still without having done so. It is shorter than the time in which
	// others can elect another leader.
	Longest = 200 * time.Millisecond

	// Between two beats. The time since the last one counts as part of a gap, so a busy process beats often. An idle one saves
	// the wake-ups, and has no requests that it could refuse for nothing.
	busyInterval = Longest / 8
	idleInterval = Longest / 2
)

// Moment is a time by the clock of a Watch.
type Moment time.Duration

// Watch knows when its process last stood still. A nil Watch knows of no gap. Any goroutine may use it.
type Watch struct {
	now         func() time.Duration
	lastAlive   atomic.Int64 // the last moment at which the process is known to have run
	stallEnd    atomic.Int64 // when the last gap was over
	stallLength atomic.Int64 // how long it was
	used        atomic.Bool  // since the last beat
}

// New makes a Watch that goes by a clock that never goes back, and goes on while the machine sleeps.
func New(now func() time.Duration) *Watch {
	w := &Watch{now: now}
	w.lastAlive.Store(int64(now()))
	return w
}

// Now is the present moment. A request that comes in now is new.
func (w *Watch) Now() Moment {
	if w == nil {
		return 0
	}
	if !w.used.Load() {
		w.used.Store(true)
	}
	return Moment(w.observe())
}

// Stood says whether the process has stood still since a moment.
func (w *Watch) Stood(since Moment) bool {
	if w == nil {
		return false
	}
	w.observe()
	return w.stallEnd.Load() > int64(since)
}

// look is the present moment, and notices a gap before it.
func (w *Watch) observe() int64 {
	for {
		seen := w.lastAlive.Load() // before the clock is read: a process that is stopped in between has stood still
		now := int64(w.now())
		if now-seen <= int64(Longest) {
			return now
		}
		w.stallLength.Store(now - seen)
		storeMax(&w.stallEnd, now)
		w.lastAlive.CompareAndSwap(seen, now) // after over: whoever sees this one sees the gap, too
	}
}

// Run beats until ctx ends, and calls noticed after each gap, also one before Run: how long it was, and whether the machine
// slept. Without Run all that is older than Longest counts as late.
func (w *Watch) Run(ctx context.Context, onStall func(length time.Duration, slept bool)) {
	beat := time.NewTimer(busyInterval)
	defer beat.Stop()
	last, awake := w.observe(), time.Now() // of which the second stands still while the machine sleeps
	for reported := int64(0); ; {
		now := w.observe()
		slept := time.Duration(now-last)-time.Since(awake) > Longest/2
		last, awake = now, time.Now()
		if end := w.stallEnd.Load(); end != reported {
			reported = end
			onStall(time.Duration(w.stallLength.Load()), slept)
		}
		storeMax(&w.lastAlive, now)
		if w.used.Swap(false) {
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

// raise makes a number at least so great.
func storeMax(n *atomic.Int64, to int64) {
	for old := n.Load(); old < to && !n.CompareAndSwap(old, to); old = n.Load() {
	}
}
