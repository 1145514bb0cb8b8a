package httpdrill

import (
	"net/http"
	"slices"
	"time"

	"dmalloc/message"
)

const (
	fullFor         = time.Second     // with no free space
	nearlyFullFor   = 2 * time.Second // with the slack free
	slackPerCompany = 2 << 20         // bytes for each company, on average, that are free while the heap is nearly full
	cyclesPerFill   = 10              // after these the filler starts over, because the other clients' data grows into the slack
	smallestFill    = 64              // bytes
	basePasses      = 12              // to fill an empty heap
	slackPasses     = 3               // to fill the slack
	maxFillers      = 16              // requests at once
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
	f.take(&f.slack, slices.Repeat([]uint64{slackPerCompany / 2}, 2*f.w.cfg.Companies))
	f.fill(&f.base, basePasses)
	f.release(&f.slack)
}

// run alternates between a nearly full and a full heap until the faults are healed, and then frees everything.
func (f *filler) run() {
	for cycle := 1; f.err == nil && f.rest(nearlyFullFor); cycle++ {
		f.fill(&f.slack, slackPasses)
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

// fill allocates the free space of every company. The key of a malloc decides where it goes and other clients work meanwhile,
// so it takes several passes.
func (f *filler) fill(blocks *[]message.Addr, passes int) {
	for range passes {
		var list struct{ Companies []struct{ Room uint64 } }
		f.get(to("GET /v1/companies"), &list)
		var sizes []uint64
		for _, c := range list.Companies {
			if c.Room >= smallestFill {
				sizes = append(sizes, c.Room)
			}
		}
		if len(sizes) == 0 {
			return
		}
		f.take(blocks, sizes)
	}
}

// take allocates blocks all at once, because during faults each request may wait for a leader. If a size is refused, it tries half.
func (f *filler) take(blocks *[]message.Addr, sizes []uint64) {
	got := make([]message.Addr, len(sizes))
	f.each(len(sizes), func(c *session, i int) {
		for _, size := range []uint64{sizes[i], sizes[i] / 2} {
			if got[i] == 0 {
				got[i] = c.change(to(routeMalloc).with(`{"size":%d}`, size), http.StatusCreated, http.StatusInsufficientStorage).address()
			}
		}
	})
	*blocks = append(*blocks, slices.DeleteFunc(got, func(a message.Addr) bool { return a == 0 })...)
}

func (f *filler) release(blocks *[]message.Addr) {
	if f.err == nil {
		f.each(len(*blocks), func(c *session, i int) { c.change(to(routeFree, (*blocks)[i]), http.StatusNoContent) })
		*blocks = nil
	}
}

// each runs a step for every index below n, in up to maxFillers sessions at once.
func (f *filler) each(n int, step func(c *session, i int)) {
	workers := make([]func(*session), min(n, maxFillers))
	for w := range workers {
		workers[w] = func(c *session) {
			for i := w; i < n; i += len(workers) {
				step(c, i)
			}
		}
	}
	f.concurrently(workers...)
	f.delayed = nil // the filler plays no rounds, in which they would be repeated
}
