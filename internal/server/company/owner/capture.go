package owner

import (
	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// Capture returns a snapshot of the state that this replica has applied. It returns nil for a replica of the directory, and for
// one that is being repaired. The caller must read the snapshot under Guard, and release it with its End method.
func (r *Replica) Capture() (snapshot *company.Snapshot) {
	_ = r.machine.alter(message.FoundBySnapshot, func(m Machine) {
		if heap, ok := m.(*Heap); ok {
			snapshot = heap.Company.Snapshot()
		}
	})
	return snapshot
}
