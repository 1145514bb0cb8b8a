package boottime

import (
	"sync/atomic"
	"time"

	"dmalloc/internal/sys/platform"
)

const (
	// Tolerance is the maximum difference between Now and Exact.
	Tolerance = 2 * time.Millisecond
	// maxAnchorAge is how long Now extrapolates from one reading of Exact.
	maxAnchorAge = 100 * time.Millisecond
)

// Exact returns the machine's uptime, including the time for which it was suspended.
func Exact() time.Duration { return platform.Uptime() }

// anchor holds simultaneous readings of the boot, wall and monotonic clocks. Clock.Now adds the time since then to boot.
type anchor struct {
	boot time.Duration
	wall int64     // nanoseconds
	mono time.Time // only its monotonic reading is used
}

// Clock reads the uptime, usually without a system call. The zero value is ready to use. It is safe for concurrent use.
type Clock struct {
	Source Source

	last atomic.Pointer[anchor] // nil until the first reading
}

// Source replaces the machine's uptime, which tests in virtual time need. A nil Source reads the real uptime.
type Source func() time.Duration

// Exact reads the source.
func (s Source) Exact() time.Duration {
	if s == nil {
		return Exact()
	}
	return s()
}

// Now returns Exact to within Tolerance (BOOTTIME1, BOOTTIME2).
func (c *Clock) Now() time.Duration {
	if a := c.last.Load(); a != nil {
		if boot, ok := a.extrapolate(time.Now()); ok {
			return boot
		}
	}
	return c.reanchor(time.Now, c.Source.Exact)
}

// extrapolate returns the uptime at t. It returns false if the anchor is too old, or the machine may have been suspended.
func (a *anchor) extrapolate(t time.Time) (time.Duration, bool) {
	passed := t.Sub(a.mono)
	slept := time.Duration(t.UnixNano()-a.wall) - passed // the wall clock runs during a suspend, and the monotonic one does not
	expired := passed < 0 || passed > maxAnchorAge
	diverged := slept > Tolerance/2 || slept < -Tolerance/2
	if expired || diverged {
		return 0, false
	}
	return a.boot + passed, true
}

// reanchor reads all clocks and returns the uptime. It keeps the readings as the new anchor, unless they are too far apart
// because the thread was preempted. now and exact are the two clocks, as parameters so that a test can replace them.
func (c *Clock) reanchor(now func() time.Time, exact func() time.Duration) time.Duration {
	before := now()
	boot := exact()
	after := now()
	if after.Sub(before) <= Tolerance/2 {
		c.last.Store(&anchor{boot: boot, wall: before.UnixNano(), mono: before})
	}
	return boot
}
