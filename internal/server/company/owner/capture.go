package owner

import "dmalloc/internal/core/company"

// Capture returns a snapshot of the state that this replica has applied, or nil for a replica of the directory. The caller must
// release the snapshot with its End method.
func (r *Replica) Capture() *company.Snapshot {
	r.machine.mu.Lock()
	defer r.machine.mu.Unlock()
	heap, ok := r.machine.state.(*Heap)
	if !ok {
		return nil
	}
	return heap.Company.Snapshot()
}
