package node

import (
	"runtime/debug"
	"runtime/metrics"
)

// idleGarbage is how much an idle node's Go heap may grow before a collection is forced. By default the collector waits until the
// heap has doubled, so garbage would be most of an idle node's memory: Dragonboat's log allocates 20 MB that are never touched,
// and the garbage of a large transfer would stay for minutes.
const idleGarbage = 6 << 20

// scanShare raises that threshold to 1/scanShare of the memory with pointers, which each collection has to scan. Otherwise the
// cost of a light load would grow with the number of keys and names that the node stores.
const scanShare = 4

// idleAllocLimit is the most bytes that a node may allocate between two checks and still count as idle. The number of requests
// would be a poor measure, because followers serve none, and unused nodes still send requests to each other.
const idleAllocLimit = 16 << 20

// idleCollector returns an idle node's garbage to the operating system.
type idleCollector struct {
	samples   []metrics.Sample
	allocated uint64 // total bytes allocated, as of the last check
	live      uint64 // the size of the Go heap after the last collection
	scanned   uint64 // the part of live that contains pointers
}

// The indexes of idleCollector.samples.
const (
	heapSample = iota
	allocatedSample
	scannedSample
)

func newIdleCollector() *idleCollector {
	return &idleCollector{samples: []metrics.Sample{
		heapSample:      {Name: "/memory/classes/heap/objects:bytes"},
		allocatedSample: {Name: "/gc/heap/allocs:bytes"},
		scannedSample:   {Name: "/gc/scan/heap:bytes"},
	}}
}

// collectIfIdle forces a collection if the Go heap has grown, but little was allocated since the last call.
func (t *idleCollector) collectIfIdle() {
	metrics.Read(t.samples)
	size := t.samples[heapSample].Value.Uint64()
	allocated := t.samples[allocatedSample].Value.Uint64()
	idle := allocated-t.allocated < idleAllocLimit
	t.allocated = allocated
	t.live = min(t.live, size) // the runtime may have collected by itself since the last call
	growth := size - t.live
	if !idle || growth < max(idleGarbage, t.scanned/scanShare) {
		return
	}

	debug.FreeOSMemory()
	metrics.Read(t.samples)
	t.live = t.samples[heapSample].Value.Uint64()
	t.scanned = t.samples[scannedSample].Value.Uint64()
}
