//go:build linux

package mapd

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"time"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/message"
)

// maxHotPages is the number of pages in a node's report.
const maxHotPages = 32

// pageUse describes this node's state of one page, and its programs' faults on it.
func (m *memory) pageUse(page int) message.PageUse {
	p := message.PageUse{
		Node:    m.w.self.Node,
		Address: m.base() + message.Addr(page)*pageSize,
		State:   "absent",
		Version: m.table[page].Stamp(),
	}
	if m.Sparse {
		p.Memory = m.Address
	}
	switch s := m.holder.State(page); {
	case s == coherence.Exclusive:
		p.State = "exclusive"
	case s == coherence.Shared:
		p.State = "shared"
	case m.home != nil && m.epoch != 0 && m.home.IsLost(page): // only the home of a running epoch knows that
		p.State = "lost"
	}
	if pid, thread := m.stats[page].Describe(&p); pid != 0 {
		p.Writer = fmt.Sprintf("%s %d/%d", processName(pid), pid, thread)
	}
	return p
}

// report returns the state of this node's memories, with statistics for the page at an address, or for the hottest pages if
// the address is 0.
func (w *worker) report(page message.Addr) message.MapdReport {
	r := message.MapdReport{
		Pid:      os.Getpid(),
		Session:  w.self.Session,
		Listens:  w.self.Listens,
		Stashed:  w.stash.Bytes(),
		Memories: w.heaps.Report(processName),
	}

	// List a few addresses at which the caller can reach the cluster.
	for _, n := range w.config.Load().Peers {
		if n.Address != "" && len(r.Nodes) < 3 {
			r.Nodes = append(r.Nodes, n.Address)
		}
	}
	r.Nodes = append(r.Nodes, w.config.Load().Listen) // last, because it may be a wildcard, which no certificate names

	for _, m := range w.all() {
		m.do(func() {
			valid, _ := m.holder.PageCounts() // the pages that this node has
			x := message.Mapped{
				Kind:      message.SharedMemory,
				Address:   m.Address,
				Elsewhere: uint64(valid) * pageSize,
				Programs:  m.programs(),
			}
			// In the report, Here counts the pages at the memory's home, and Elsewhere those on other members. Only the home
			// knows which pages are lost.
			if m.home != nil && m.epoch != 0 {
				lost, _ := m.home.Lost()
				x.Here = x.Elsewhere
				x.Elsewhere = 0
				x.Lost = uint64(lost) * pageSize
			}
			r.Memories = append(r.Memories, x)

			pages := &r.Pages
			if m.Sparse {
				pages = &r.SparsePages
			}
			if uint64(page-m.base()) < m.Size { // the requested address is in this memory
				*pages = append(*pages, m.pageUse(int((page-m.base())/pageSize)))
			}

			for i, u := range m.stats {
				if page == 0 && u.Rate(time.Now()) > 2 { // a read followed by a write already counts as two arrivals
					*pages = append(*pages, m.pageUse(i))
				}
			}
		})
	}

	r.Pages = hottest(r.Pages)
	r.SparsePages = hottest(r.SparsePages)
	return r
}

func hottest(pages []message.PageUse) []message.PageUse {
	slices.SortFunc(pages, func(a, b message.PageUse) int { return cmp.Compare(b.Rate, a.Rate) })
	return pages[:min(len(pages), maxHotPages)]
}
