package daemon

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// collector configures the process's garbage collector. The runtime collects continuously while the live heap is near or above
// its soft memory limit, so collector raises the limit as far as is necessary to leave space for some garbage.
type collector struct {
	// ballast keeps the garbage collector from running all the time while the heap is small. It is never touched, so it takes no
	// physical memory.
	ballast []byte

	mu    sync.Mutex // guards limit, and orders the calls to the runtime
	limit uint64     // what the node has asked for
}

// The space for garbage is at least these fractions of the live heap, and of the part of it that contains pointers.
const (
	liveDivisor = 32
	scanDivisor = 4
	// runtimeMargin is the percentage of the limit that the runtime leaves unused.
	runtimeMargin = 3
)

// processCollector returns the process's only collector, and creates it on first use.
var processCollector = sync.OnceValue(func() *collector {
	c := &collector{ballast: make([]byte, 64<<20), limit: math.MaxInt64}
	c.afterCollection()
	return c
})

// collectWithin makes the garbage collector work harder when the process nears limit bytes, and run when the heap has
// grown by growth percent.
func collectWithin(limit uint64, growth int) {
	c := processCollector()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.limit = limit
	c.applyLimit()
	debug.SetGCPercent(growth)
}

// afterCollection updates the limit, and arranges to run again after the next collection. A timer would be too slow while a
// company is being loaded, and would wake an idle node.
func (c *collector) afterCollection() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applyLimit()

	// The cleanup of an unreachable object runs after the next collection. The object is a pointer, because small objects without
	// pointers may share an allocation with live ones.
	runtime.AddCleanup(new(*byte), (*collector).afterCollection, c)
}

// applyLimit passes the limit to the runtime. c.mu is held.
func (c *collector) applyLimit() {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/gc/scan/heap:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
	}
	metrics.Read(samples)
	live := samples[0].Value.Uint64()
	scanned := samples[1].Value.Uint64()
	total := samples[2].Value.Uint64()
	released := samples[3].Value.Uint64()
	free := samples[4].Value.Uint64()
	objects := samples[5].Value.Uint64()

	overhead := total - released - free - objects // stacks, metadata and fragmentation
	garbage := max(live/liveDivisor, scanned/scanDivisor)
	needed := overhead + (live+garbage)*100/(100-runtimeMargin)

	limit := max(c.limit, needed)
	debug.SetMemoryLimit(int64(min(limit, math.MaxInt64)))
}
