package owner

import (
	"sync"
	"time"

	"dmalloc/internal/core/company"
	"dmalloc/message"
)

// spaceShare limits the scans of a company's address space to one hundredth of a core.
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
	l := r.machine.layout()
	if l == nil {
		return message.Layout{}, message.Errorf(message.InvalidArgument, "company %s is the directory and has no addresses", r.ID)
	}
	k.last = l.Space()
	k.last.AtMS = begin.UnixMilli()
	k.next = time.Now().Add(spaceShare * time.Since(begin))
	return k.last, nil
}

// layout returns a view of the current allocations, or nil for the directory.
func (c *machine) layout() *company.Layout {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h, ok := c.state.(*Heap); ok {
		return h.Layout()
	}
	return nil
}
