package httpdrill

import (
	"net/http"
	"time"

	"dmalloc/message"
)

const (
	fullFor         = time.Second     // with no free space
	nearlyFullFor   = 2 * time.Second // with the slack free
	slackPerCompany = 2 << 20         // bytes for each company, on average, that are free while the heap is nearly full
	cyclesPerFill   = 10              // after these the filler starts over, because the other clients' data grows into the slack
	smallestFill    = 64              // bytes
	maxFillBlocks   = 1024            // in one pass
)

// filler keeps the heap nearly full, and makes it completely full every few seconds. It never writes to its blocks, so they take
// address space and quota but no memory.
type filler struct {
	*session
	base  []message.Addr // all of the heap but the slack
	slack []message.Addr
}

// prepare leaves only the slack free.
func (f *filler) prepare() {
	f.release(&f.base)
	for range 2 * f.w.cfg.Companies {
		f.take(&f.slack, slackPerCompany/2)
	}
	f.fill(&f.base)
	f.release(&f.slack)
}

// run alternates between a nearly full and a full heap until the faults are healed, and then frees everything.
func (f *filler) run() {
	for cycle := 1; f.err == nil && f.rest(nearlyFullFor); cycle++ {
		f.fill(&f.slack)
		f.w.count(func(x *Figures) { x.Filled++ })
		f.rest(fullFor)
		if f.release(&f.slack); cycle%cyclesPerFill == 0 {
			f.prepare()
		}
	}
	f.close()
}

func (f *filler) close() {
	f.err = nil
	f.release(&f.slack)
	f.release(&f.base)
}

// rest waits, and reports whether faults are still being injected.
func (f *filler) rest(d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-f.w.healed:
		return false
	}
}

// fill allocates ever smaller blocks until the smallest is refused.
func (f *filler) fill(blocks *[]message.Addr) {
	var list struct{ Companies []struct{ Room uint64 } }
	f.get(to("GET /v1/companies"), &list)
	size := uint64(slackPerCompany) // a company without a leader reports no room
	for _, c := range list.Companies {
		size = max(size, c.Room)
	}
	for size >= smallestFill && len(*blocks) < maxFillBlocks && f.err == nil {
		if !f.take(blocks, size) {
			size /= 4
		}
	}
}

func (f *filler) take(blocks *[]message.Addr, size uint64) bool {
	x := f.change(to(routeMalloc).with(`{"size":%d}`, size), http.StatusCreated, http.StatusInsufficientStorage)
	f.delayed = nil // it runs no rounds, in which they would be repeated
	if x.status == http.StatusCreated {
		*blocks = append(*blocks, x.address())
	}
	return x.status == http.StatusCreated
}

func (f *filler) release(blocks *[]message.Addr) {
	for len(*blocks) > 0 && f.err == nil {
		f.change(to(routeFree, (*blocks)[0]), http.StatusNoContent)
		*blocks = (*blocks)[1:]
	}
}
