package owner

import (
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/internal/core/observe/heapmap"
	"dmalloc/message"
)

// spaceShare limits the scans of a company's address space to one hundredth of a core: the result of a scan is reused for
// spaceShare times as long as the scan took.
const spaceShare = 100

// spaceCache holds the result of the last scan of a company's address space. Scans run only on demand.
type spaceCache struct {
	mu   sync.Mutex // guards the fields below, and is held during a scan
	last message.Layout
	next time.Time // until this time, Space returns last
}

// Space returns the occupancy of the company's address space. The company keeps applying entries during the scan.
func (r *Replica) Space() (message.Layout, error) {
	k := &r.machine.space
	k.mu.Lock()
	defer k.mu.Unlock()
	begin := time.Now()
	if begin.Before(k.next) {
		return k.last, nil
	}

	l, err := captureHeap(r, (*Heap).Layout) // only captures the state; the scan is l.Space below
	if err != nil {
		return message.Layout{}, err
	}
	if err := r.Guard(message.FoundByRead, func() { k.last = l.Space() }); err != nil {
		return message.Layout{}, err
	}
	k.last.AtMS = begin.UnixMilli()
	k.next = time.Now().Add(spaceShare * time.Since(begin))
	return k.last, nil
}

// Map returns the blocks and free ranges of the company. It is never cached, so that a user
// sees their own changes. The company keeps applying entries during the scan.
func (r *Replica) Map() (heapmap.Map, error) {
	source, err := captureHeap(r, func(h *Heap) *company.MapSource { return h.MapSource() })
	if err != nil {
		return heapmap.Map{}, err
	}
	var m heapmap.Map
	err = r.Guard(message.FoundByRead, func() { m = source.Map() })
	return m, err
}

// LocalRows answers a SPACE request for rows from the replica's own state, whether or not the company has a leader.
func (r *Replica) LocalRows(m *message.Message) (*message.Message, error) {
	return captureHeap(r, func(h *Heap) *message.Message { return h.LocalRows(m) })
}

// captureHeap calls capture with exclusive access to the replica's state. capture must be quick: it returns a view that the
// caller scans without the lock.
func captureHeap[T any](r *Replica, capture func(*Heap) *T) (view *T, err error) {
	if r.ID == 0 {
		return nil, message.Errorf(message.InvalidArgument, "company %s is the directory and has no addresses", r.ID)
	}
	err = r.machine.alter(message.FoundByRead, func(m Machine) { view = capture(m.(*Heap)) })
	return view, err
}
