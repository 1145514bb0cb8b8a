package boottime

import (
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/platform"
)

const (
	// Tolerance is how far Now may be from Exact.
	Tolerance = 2 * time.Millisecond
	// fresh is how long Now goes on from one Exact.
	maxAnchorAge = 100 * time.Millisecond
)

// Exact is how long the machine has been up, suspended or not.
func Exact() time.Duration { return platform.Uptime() }

// anchor is one moment on all three clocks.
type anchor struct {
	boot time.Duration
	wall int64     // nanoseconds
	mono time.Time // only its monotonic reading is used
}

// Clock is a quick reader of the clock. Its zero value is ready, and any goroutine may use it.
type Clock struct {
	Source Source

	last atomic.Pointer[anchor]
}

// Source replaces the machine's uptime, as a test in virtual time must. nil means the machine's.
type Source func() time.Duration

// Exact reads the source.
func (s Source) Exact() time.Duration {
	if s == nil {
		return Exact()
	}
	return s()
}

// Now is Exact to within Tolerance, as BOOTTIME1 and BOOTTIME2 say.
func (c *Clock) Now() time.Duration {
	if a := c.last.Load(); a != nil {
		if boot, ok := a.extrapolate(time.Now()); ok {
			return boot
		}
	}
	return c.reanchor(time.Now, c.Source.Exact)
}

// after is the moment t on the clock of the anchor, if that can still be told.
func (a *anchor) extrapolate(t time.Time) (time.Duration, bool) {
	passed := t.Sub(a.mono)
	slept := time.Duration(t.UnixNano()-a.wall) - passed
	if passed < 0 || passed > maxAnchorAge || slept > Tolerance/2 || slept < -Tolerance/2 {
		return 0, false
	}
	return a.boot + passed, true
}

// start reads all clocks. Where that took long, for another was given the processor, it serves only once.
func (c *Clock) reanchor(now func() time.Time, exact func() time.Duration) time.Duration {
	before := now()
	boot := exact()
	if after := now(); after.Sub(before) <= Tolerance/2 {
		c.last.Store(&anchor{boot, before.UnixNano(), before})
	}
	return boot
}
