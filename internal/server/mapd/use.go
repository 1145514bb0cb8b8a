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
	maxUses  = 4096 // pages of a memory whose faults are remembered
	mostHot  = 32   // that a node reports
	missSoon = 300 * time.Microsecond
	minStay  = 50 * time.Microsecond
	maxStay  = time.Millisecond

	foughtRate = 4  // arrivals a second
	maxFought  = 32 // pages
)

// use is what programs of this node have had to wait for a page.
type use struct {
	faults      uint64
	waits       [15]time.Duration // the last ones
	second      int64
	now, before uint64 // arrivals in that second, and in the one before
	pid, thread int    // of the last writer
	offset      int
	taken       time.Time
	// stay is how long the page is kept after it has come. It grows while the page is missed as soon as it is taken.
	stay time.Duration
}

func (m *memory) missedPage(page, pid int, f uffd.Fault, now time.Time) *use {
	u := m.uses[page]
	if u == nil {
		if len(m.uses) >= maxUses {
			if maps.DeleteFunc(m.uses, func(_ int, u *use) bool { return u.rate(now) < 2 }); len(m.uses) > maxUses/2 {
				clear(m.uses)
			}
		}
		u = new(use)
		m.uses[page] = u
	}
	if f.Write {
		u.pid, u.thread, u.offset = pid, f.Thread, int(f.Address%pageSize)
	}
	if now.Sub(u.taken) < missSoon {
		u.stay = min(max(2*u.stay, minStay), maxStay)
	} else if u.stay /= 2; u.stay < minStay {
		u.stay = 0
	}
	return u
}

func (m *memory) taken(first, n int) {
	for page := first; page < first+min(n, maxFought); page++ {
		if u := m.uses[page]; u != nil {
			u.taken = time.Now()
		}
	}
}

// fought is the pages that a thread gets at once: that of its fault, and the neighbours which it has to fetch again and again, too.
// One by one it would lose each before it has the next.
func (m *memory) fought(page int, f uffd.Fault, now time.Time) (first, n int) {
	is := func(page int) bool {
		u := m.uses[page]
		return u != nil && u.pid != 0 && u.rate(now) >= foughtRate && n < maxFought
	}
	if first, n = page, 1; !f.Write || len(m.lost) > 0 || m.uses[page].stay == 0 {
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

func (u *use) arrived(asked time.Time) {
	u.rate(asked)
	u.waits[u.faults%uint64(len(u.waits))] = time.Since(asked)
	u.faults++
	u.now++
}

// rate is the arrivals in the last whole second, or in this one if they are more.
func (u *use) rate(now time.Time) uint64 {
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
	if u := m.uses[page]; u != nil && u.faults > 0 {
		waits := slices.Sorted(slices.Values(u.waits[:min(u.faults, uint64(len(u.waits)))]))
		p.Faults, p.Rate, p.WaitUS, p.Offset = u.faults, u.rate(time.Now()), waits[len(waits)/2].Microseconds(), u.offset
		if u.pid != 0 {
			p.Writer = fmt.Sprintf("%s %d/%d", programName(u.pid), u.pid, u.thread)
		}
	}
	return p
}

// report is what this node has, with the page at an address or, for 0, the busiest.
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
			for i, u := range m.uses {
				if page == 0 && u.rate(time.Now()) > 2 { // a page that is read and then written has come twice
					r.Pages = append(r.Pages, m.pageUse(i))
				}
			}
		})
	}
	slices.SortFunc(r.Pages, func(a, b message.PageUse) int { return cmp.Compare(b.Rate, a.Rate) })
	r.Pages = r.Pages[:min(len(r.Pages), mostHot)]
	return r
}
