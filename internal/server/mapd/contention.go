//go:build linux

package mapd

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"dmalloc/internal/core/grant"
	"dmalloc/internal/sys/uffd"
	"dmalloc/message"
)

const (
	maxPageStats  = 4096 // pages per memory for which fault statistics are kept
	maxHotPages   = 32   // pages in a node's report
	refaultWindow = 300 * time.Microsecond
	minHold       = 50 * time.Microsecond
	maxHold       = time.Millisecond

	contendedRate = 4  // arrivals per second from which a page counts as contended
	maxContended  = 32 // pages fetched together
)

// pageStats records the faults of this node's programs on one page.
type pageStats struct {
	faults      uint64
	waits       [15]time.Duration // the most recent fault latencies
	second      int64
	now, before uint64 // arrivals of the page in that second, and in the previous one
	pid, thread int    // of the last writer
	offset      int
	taken       time.Time
	// holdTime is how long this node holds the page after it arrives, to limit thrashing. It doubles if a fault follows right
	// after another node takes the page, and halves otherwise.
	holdTime time.Duration
}

func (m *memory) recordFault(page, pid int, f uffd.Fault, now time.Time) *pageStats {
	u := m.stats[page]
	if u == nil {
		if len(m.stats) >= maxPageStats {
			if maps.DeleteFunc(m.stats, func(_ int, u *pageStats) bool { return u.rate(now) < 2 }); len(m.stats) > maxPageStats/2 {
				clear(m.stats)
			}
		}
		u = new(pageStats)
		m.stats[page] = u
	}
	if f.Write {
		u.pid, u.thread, u.offset = pid, f.Thread, int(f.Address%pageSize)
	}
	if now.Sub(u.taken) < refaultWindow {
		u.holdTime = min(max(2*u.holdTime, minHold), maxHold)
	} else if u.holdTime /= 2; u.holdTime < minHold {
		u.holdTime = 0
	}
	return u
}

func (m *memory) taken(first, n int) {
	for page := first; page < first+min(n, maxContended); page++ {
		if u := m.stats[page]; u != nil {
			u.taken = time.Now()
		}
	}
}

// contendedRange returns the pages to fetch together for a fault: the faulting page and its contended neighbors. A thread
// that fetched them one at a time would lose each page before it got the next.
func (m *memory) contendedRange(page int, f uffd.Fault, now time.Time) (first, n int) {
	is := func(page int) bool {
		u := m.stats[page]
		return u != nil && u.pid != 0 && u.rate(now) >= contendedRate && n < maxContended
	}
	if first, n = page, 1; !f.Write || len(m.lost) > 0 || m.stats[page].holdTime == 0 {
		return first, n
	}
	for ; is(first - 1); n++ {
		first--
	}
	for is(first + n) {
		n++
	}
	return first, n
}

func (u *pageStats) arrived(asked time.Time) {
	u.rate(asked)
	u.waits[u.faults%uint64(len(u.waits))] = time.Since(asked)
	u.faults++
	u.now++
}

// rate returns the number of arrivals in the last full second, or in the current one if that is higher.
func (u *pageStats) rate(now time.Time) uint64 {
	if s := now.Unix(); s == u.second+1 {
		u.second, u.before, u.now = s, u.now, 0
	} else if s > u.second {
		u.second, u.before, u.now = s, 0, 0
	}
	return max(u.before, u.now)
}

func (m *memory) pageUse(page int) message.PageUse {
	p := message.PageUse{Node: m.w.self.Node, Address: m.Address + message.Addr(page)*pageSize, State: "absent", Version: m.table[page].Stamp()}
	switch s := m.holder.State(page); {
	case s == grant.Exclusive:
		p.State = "exclusive"
	case s == grant.Shared:
		p.State = "shared"
	case m.home != nil && m.epoch != 0 && m.home.IsLost(page):
		p.State = "lost"
	}
	if u := m.stats[page]; u != nil && u.faults > 0 {
		waits := slices.Sorted(slices.Values(u.waits[:min(u.faults, uint64(len(u.waits)))]))
		p.Faults, p.Rate, p.WaitUS, p.Offset = u.faults, u.rate(time.Now()), waits[len(waits)/2].Microseconds(), u.offset
		if u.pid != 0 {
			p.Writer = fmt.Sprintf("%s %d/%d", programName(u.pid), u.pid, u.thread)
		}
	}
	return p
}

// report returns the state of this node's memories, with statistics for the page at an address, or for the hottest pages if
// the address is 0.
func (w *worker) report(page message.Addr) message.MapdReport {
	r := message.MapdReport{Pid: os.Getpid(), Session: w.self.Session, Listens: w.self.Listens, Stashed: w.stash.Bytes(), Memories: w.heaps.Report(programName)}
	for _, m := range w.all() {
		m.do(func() {
			valid, _ := m.holder.Holds()
			x := message.Mapped{Kind: message.SharedMemory, Address: m.Address, Elsewhere: uint64(valid) * pageSize, Programs: m.programs()}
			if m.home != nil && m.epoch != 0 {
				lost, _ := m.home.Lost()
				x.Here, x.Elsewhere, x.Lost = x.Elsewhere, 0, uint64(lost)*pageSize
			}
			if r.Memories = append(r.Memories, x); uint64(page-m.Address) < m.Size {
				r.Pages = append(r.Pages, m.pageUse(int((page-m.Address)/pageSize)))
			}
			for i, u := range m.stats {
				if page == 0 && u.rate(time.Now()) > 2 { // a read followed by a write already counts as two arrivals
					r.Pages = append(r.Pages, m.pageUse(i))
				}
			}
		})
	}
	slices.SortFunc(r.Pages, func(a, b message.PageUse) int { return cmp.Compare(b.Rate, a.Rate) })
	r.Pages = r.Pages[:min(len(r.Pages), maxHotPages)]
	return r
}
