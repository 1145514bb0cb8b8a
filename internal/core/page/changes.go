package page

import "sync/atomic"

const changeSlots = 1 << 16

// marks say when pages changed last. Several pages share a mark, so it may say that one has changed that has not, never the opposite.
type changeTable struct {
	begin uint64 // nothing is known of before
	last  [changeSlots]uint64
}

// marked are the marks, if somebody has asked for them: keeping them costs a little with each write.
type changeTracker struct {
	now   uint64
	table atomic.Pointer[changeTable]
}

// Now says what changes from here on happen at: a number that grows.
func (m *changeTracker) Now(at uint64) { m.now = at }

func (m *changeTracker) markChanged(page uint64) {
	if x := m.table.Load(); x != nil {
		x.last[page%changeSlots] = m.now
	}
}

// Changed is when the n pages from the first on changed last, or a later moment, at most now. It may run beside other reads.
func (m *changeTracker) Changed(first, n, now uint64) uint64 {
	x := m.table.Load()
	if x == nil {
		m.table.CompareAndSwap(nil, &changeTable{begin: now})
		x = m.table.Load()
	}
	at := x.begin
	for i := range min(n, changeSlots) {
		at = max(at, x.last[(first+i)%changeSlots])
	}
	return at
}
