package pagestore

import "sync/atomic"

// This file lets a company ask when pages last changed, with which it validates read-only transactions.

// changeSlots is the size of a changeTable. Page i uses slot i % changeSlots.
const changeSlots = 1 << 16

// changeTable records when pages last changed. Pages share slots, so it may report a change that did not happen, but never misses
// one.
type changeTable struct {
	begin uint64 // when tracking began; earlier changes are unknown
	last  [changeSlots]uint64
}

// changeTracker creates a changeTable on the first call to Changed, because maintaining one adds a small cost to every write.
type changeTracker struct {
	now   uint64 // the time from SetIndex
	table atomic.Pointer[changeTable]
}

// SetIndex sets the logical time, such as a log index, that is recorded for subsequent changes. It must not decrease.
func (m *changeTracker) SetIndex(at uint64) { m.now = at }

func (m *changeTracker) markChanged(page uint64) {
	if x := m.table.Load(); x != nil {
		x.last[page%changeSlots] = m.now
	}
}

// Changed returns an upper bound, at most now, on the time of the last change to the n pages starting at first. It may be called
// concurrently with other reads.
func (m *changeTracker) Changed(first, n, now uint64) uint64 {
	x := m.table.Load()
	if x == nil {
		m.table.CompareAndSwap(nil, &changeTable{begin: now}) // if a concurrent reader wins, its table is used
		x = m.table.Load()
	}
	at := x.begin
	for i := range min(n, changeSlots) {
		at = max(at, x.last[(first+i)%changeSlots])
	}
	return at
}
