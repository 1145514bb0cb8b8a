package node

import (
	"runtime/debug"
	"runtime/metrics"
)

// idleGarbage is how much an idle node's heap may grow before it is collected. The collector by itself
// waits until the heap has doubled, which for an idle node is most of its memory: Dragonboat's log takes
// 20 MB that are never touched, and what a large transfer left behind would stay for minutes.
const idleGarbage = 6 << 20

// scanShare raises that threshold to a share of the heap with pointers, which each collection has to scan. Otherwise a light load
// would cost more, the more keys and names the node stores.
const scanShare = 4

// idleAllocLimit is how many bytes an idle node allocates between two looks at most. Requests do not tell: replicas that
// follow answer none, and nodes that nobody uses still ask each other.
const idleAllocLimit = 16 << 20

// idleCollector gives an idle node's garbage back to the system. It keeps what it compares with from tick to tick.
type idleCollector struct {
	samples   []metrics.Sample
	allocated uint64 // bytes ever, at the last look
	live      uint64 // bytes of heap after the last collection
	scanned   uint64 // bytes of it with pointers
}

func newIdleCollector() *idleCollector {
	return &idleCollector{samples: []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/allocs:bytes"}, {Name: "/gc/scan/heap:bytes"}}}
}

// collectIfIdle collects if little was done since the last look and the heap has grown.
func (t *idleCollector) collectIfIdle() {
	metrics.Read(t.samples)
	size, allocated := t.samples[0].Value.Uint64(), t.samples[1].Value.Uint64()
	idle := allocated-t.allocated < idleAllocLimit
	t.allocated = allocated
	t.live = min(t.live, size)
	if !idle || size-t.live < max(idleGarbage, t.scanned/scanShare) {
		return
	}
	debug.FreeOSMemory()
	metrics.Read(t.samples)
	t.live, t.scanned = t.samples[0].Value.Uint64(), t.samples[2].Value.Uint64()
}
