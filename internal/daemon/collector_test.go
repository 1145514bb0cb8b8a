package daemon

import (
	"math"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

// The soft limit follows a live heap that outgrows it, without another call from the node, and returns when the heap shrinks.
func TestLimitStaysAboveLiveHeap(t *testing.T) {
	const limit, live = 256 << 20, 512 << 20
	defer collectWithin(math.MaxInt64, debug.SetGCPercent(100))
	collectWithin(limit, 100)
	await := func(what string, ok func(int64) bool) {
		t.Helper()
		for range 1000 {
			if runtime.GC(); ok(debug.SetMemoryLimit(-1)) {
				return
			}
			time.Sleep(10 * time.Millisecond)
		}
		t.Fatalf("the limit is %d, want %s", debug.SetMemoryLimit(-1), what)
	}
	data := make([]byte, live)
	await("a little more than the live heap", func(n int64) bool { return n > live+live/liveDivisor && n < 2*live })
	runtime.KeepAlive(data)
	await("the node's limit", func(n int64) bool { return n == limit })
}
