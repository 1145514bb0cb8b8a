package daemon

import (
	"math"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"

	"dmalloc/internal/server/cluster/resources"
)

// collector configures the process's garbage collector. Go's runtime collects continuously while its live heap is near or above
// the soft memory limit. So after each collection, collector raises that limit as far as is necessary to leave space for some
// garbage.
type collector struct {
	// ballast keeps the garbage collector from running all the time while the heap is small. It is never touched, so it takes no
	// physical memory.
	ballast []byte

	mu    sync.Mutex // guards limit, and orders the calls to the runtime
	limit uint64     // what the node has asked for
}

// The space for garbage is at least 1/liveDivisor of the live heap, and at least 1/scanDivisor of the part that contains
// pointers. A collection has to scan that part, so more space there means fewer expensive collections.
const (
	liveDivisor = 32
	scanDivisor = 4
	// runtimeMargin is the percentage of the limit that the runtime leaves unused.
	runtimeMargin = 3
)

// processCollector returns the process's only collector, and creates it on first use.
var processCollector = sync.OnceValue(func() *collector {
	c := &collector{ballast: make([]byte, resources.Ballast), limit: math.MaxInt64}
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

	// Attach the next call to a new object that is unreachable at once, so its cleanup runs after the next collection. The
	// object is a pointer, because small objects without pointers may share an allocation with live ones, and would then not be
	// collected.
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

	// Compute the smallest limit that leaves space for the live heap and some garbage, and never set a lower one.
	overhead := total - released - free - objects // stacks, metadata and fragmentation
	garbage := max(live/liveDivisor, scanned/scanDivisor)
	needed := overhead + (live+garbage)*100/(100-runtimeMargin)

	limit := max(c.limit, needed)
	debug.SetMemoryLimit(int64(min(limit, math.MaxInt64)))
}
