//go:build linux

package mapd

import (
	"maps"
	"slices"
	"time"

	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

// When programs on several nodes write to one page, a node may lose the page again before its thread has done any work
// (thrashing). This file keeps statistics of a node's faults on shared pages. They decide how long the node pins a contended
// page, which means keeping it although another node has asked for it, and which pages it fetches together. The commands `page`
// and `hot` show them.

const (
	maxPageStats  = 4096                   // pages per memory for which fault statistics are kept
	refaultWindow = 300 * time.Microsecond // a fault this soon after losing the page indicates thrashing
	minPinTime    = 50 * time.Microsecond
	maxPinTime    = time.Millisecond

	contendedRate = 4  // arrivals per second from which a page counts as contended
	maxContended  = 32 // pages fetched together
)

// pageStats has the statistics of one memory, by page.
type pageStats map[int]*pageStat

// pageStat records the faults of this node's programs on one page.
type pageStat struct {
	faults       uint64            // the number of faults that have waited for the page
	waits        [15]time.Duration // a ring buffer with the latencies of the latest faults, indexed by faults
	second       int64             // the Unix time, in seconds, that arrivals refers to
	arrivals     uint64            // how often the page has arrived at this node in that second
	prevArrivals uint64            // the same for the second before
	pid, thread  int               // the program and thread of the last write fault; 0 if there was none
	offset       int               // the position of that write in the page
	taken        time.Time         // when another node last took the page
	// PinTime is how long this node pins the page after it arrives, to limit thrashing. It doubles if a fault follows right
	// after another node takes the page, and halves otherwise.
	PinTime time.Duration
}

// Record notes a fault that has to wait for its page, adjusts the page's PinTime, and returns its statistics.
func (all pageStats) Record(page, pid int, f uffd.Fault, now time.Time) *pageStat {
	u := all[page]
	if u == nil {
		if len(all) >= maxPageStats {
			// Make space by forgetting the pages that rarely arrive, or all pages if that frees too little.
			maps.DeleteFunc(all, func(_ int, u *pageStat) bool { return u.Rate(now) < 2 })
			if len(all) > maxPageStats/2 {
				clear(all)
			}
		}
		u = new(pageStat)
		all[page] = u
	}

	if f.Write {
		u.pid = pid
		u.thread = f.Thread
		u.offset = int(f.Address % message.PageSize)
	}

	if now.Sub(u.taken) < refaultWindow {
		u.PinTime = min(max(2*u.PinTime, minPinTime), maxPinTime)
	} else {
		u.PinTime /= 2
		if u.PinTime < minPinTime {
			u.PinTime = 0
		}
	}
	return u
}

// Taken notes that another node has taken n pages. It looks at no more than the first maxContended.
func (all pageStats) Taken(first, n int) {
	for page := first; page < first+min(n, maxContended); page++ {
		if u := all[page]; u != nil {
			u.taken = time.Now()
		}
	}
}

// Woken notes that a thread has slept until now, so its next fault on a page is not a sign of thrashing.
func (all pageStats) Woken(page int) {
	if u := all[page]; u != nil {
		u.taken = time.Time{}
		u.PinTime = 0
	}
}

// Range returns the pages to fetch together for a fault: the faulting page and its contended neighbors. A thread that fetched
// them one at a time would lose each page before it got the next. Record must have been called for the page.
func (all pageStats) Range(page int, write bool, now time.Time) (first, n int) {
	canAdd := func(page int) bool {
		u := all[page]
		contended := u != nil && u.pid != 0 && u.Rate(now) >= contendedRate // a pid means that a program here writes the page
		return contended && n < maxContended
	}

	first, n = page, 1
	if !write || all[page].PinTime == 0 { // only a write to a page that is thrashing takes its neighbors
		return first, n
	}
	for canAdd(first - 1) {
		first--
		n++
	}
	for canAdd(first + n) {
		n++
	}
	return first, n
}

// Arrived notes that the page has arrived. asked is the time at which the fault began.
func (u *pageStat) Arrived(asked time.Time) {
	u.Rate(asked) // advances the counters to the current second
	u.waits[u.faults%uint64(len(u.waits))] = time.Since(asked)
	u.faults++
	u.arrivals++
}

// Rate returns the number of arrivals in the last full second, or in the current one if that is higher. It first advances the
// counters to the current second.
func (u *pageStat) Rate(now time.Time) uint64 {
	if s := now.Unix(); s == u.second+1 {
		u.second = s
		u.prevArrivals = u.arrivals
		u.arrivals = 0
	} else if s > u.second {
		u.second = s
		u.prevArrivals = 0
		u.arrivals = 0
	}
	return max(u.prevArrivals, u.arrivals)
}

// Describe adds the statistics to a report. It returns the process and thread of the last writer, or zeros. u may be nil.
func (u *pageStat) Describe(p *message.PageUse) (pid, thread int) {
	if u == nil || u.faults == 0 {
		return 0, 0
	}

	recent := u.waits[:min(u.faults, uint64(len(u.waits)))]
	sorted := slices.Sorted(slices.Values(recent))
	p.Faults = u.faults
	p.Rate = u.Rate(time.Now())
	p.WaitUS = sorted[len(sorted)/2].Microseconds() // the median
	p.Offset = u.offset
	return u.pid, u.thread
}
