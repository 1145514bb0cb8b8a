package testcluster

import (
	"runtime"
	"testing"
	"testing/synctest"
	"time"
)

// ballast makes the heap look larger, so that the garbage collector runs less often. Package daemon does that for a real node.
var ballast = make([]byte, 128<<20)

// Run runs a test in virtual time, in parallel with other tests. The test cannot have subtests: see Subtest.
// It fails if a goroutine outlives it.
func Run(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The virtual clock stops when the test has ended. This sleep lets goroutines that end on a timer do so before that.
		t.Cleanup(func() { time.Sleep(timeout) })
		test(t)
	})
	runtime.KeepAlive(ballast)
}

// Subtest is t.Run for a subtest that needs a synctest bubble of its own.
func Subtest(t *testing.T, name string, test func(*testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) { Run(t, test) })
}

// bubbleEpoch is the time at which the virtual clock of every synctest bubble starts.
var bubbleEpoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// inBubble reports whether the caller runs in virtual time. The real clock is decades past bubbleEpoch.
func inBubble() bool { return time.Since(bubbleEpoch) < 365*24*time.Hour }

// uptime returns the uptime of a machine that was booted an hour before the test began.
func uptime() time.Duration { return time.Hour + time.Since(bubbleEpoch) }
