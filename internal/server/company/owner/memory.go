package owner

import "dmalloc/internal/core/company"

// Memory is the memory use of a replica, in bytes.
type Memory struct {
	Pages     uint64 // the pages of the current state
	Snapshots uint64 // upper bound for the pages that only snapshots in progress still hold
	Tables    uint64 // estimate for the rest of the state
	Log       uint64 // queued requests, and this leader's entries in flight
}

// Memory returns the replica's memory use. It omits the unapplied entries from other leaders, whose size Dragonboat does not
// report.
func (r *Replica) Memory() Memory {
	m := Memory{Log: r.writes.memoryUse() + r.reads.memoryUse() + uint64(max(0, r.inFlightBytes.Load()))}

	if r.applyWatch.stuck.Load() { // it may never release its lock
		return m
	}

	_ = r.View(func(state Machine) { // the state of a withdrawn replica is about to be freed
		h, ok := state.(*Heap)
		if !ok { // the directory
			m.Tables = state.Bytes()
			return
		}
		c := h.Company.Memory()
		m.Pages = c.Pages
		m.Tables = c.Tables
		m.Snapshots = r.machine.saving.pinnedBytes(c)
	})
	return m
}

// activeSnapshots tracks the memory that is pinned by the snapshots being written. Pages are copied on write, so a snapshot
// keeps the old version of each page that the state replaces or frees. company.Memory.Left is the running total of such pages,
// and its growth since the oldest active snapshot began is the pinned memory.
type activeSnapshots struct {
	count    int    // snapshots being written
	baseline uint64 // company.Memory.Left when the oldest of them was prepared
}

// prepare records the baseline for a snapshot, unless an older one is being written. SaveSnapshot increments count later, so a
// snapshot that is prepared but never written has no effect.
func (s *activeSnapshots) prepare(m Machine) {
	if h, ok := m.(*Heap); ok && s.count == 0 {
		s.baseline = h.Company.Memory().Left
	}
}

// pinnedBytes returns the size of the pages that only snapshots hold. If a new state was loaded meanwhile, its counter has
// restarted at 0, and the pages of the old state are no longer counted.
func (s *activeSnapshots) pinnedBytes(m company.Memory) uint64 {
	if s.count == 0 {
		return 0
	}
	return m.Left - min(m.Left, s.baseline)
}

// NextSnapshotSize returns the disk space that the replica's next Raft snapshot will take, or 0 while that is being written.
func (r *Replica) NextSnapshotSize() uint64 {
	c := r.machine
	c.mu.RLock()
	defer c.mu.RUnlock()
	if c.saving.count > 0 {
		return 0
	}
	return c.log.size(c.stateBytes)
}
