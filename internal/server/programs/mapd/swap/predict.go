//go:build linux

package swap

import "dmalloc/internal/core/programs/readahead"

const (
	maxWindow    = 512 // pages that a scan prefetches at a time
	clusterPages = 8   // an aligned cluster that the first touch of one page fills
)

type prediction struct {
	ahead []int // pages that the program will probably need next
	hot   bool  // they and the page of the fault are in constant use
}

// predict learns from a fault. The caller holds h.mu.
func (h *heap) predict(page int, e entry) prediction {
	var ahead []int
	hot := e != 0 && e.age(h.left.Load()) < uint64(h.capacity())
	window, top := min(maxWindow, max(h.capacity()/32, clusterPages)), h.pages()
	switch {
	case e.remote():
		p := h.reads.Miss(page, window)
		for next := range p.Pages() {
			if next >= 0 && next < top && h.entry(next).remote() {
				ahead = append(ahead, next)
			}
		}
		h.dropBehind(page, p)
		hot = hot && p.Passed == 0
		// A cluster is also a chunk of the allocator, whose objects tend to be equally hot. A page that keeps returning shows that
		// the hot pages do not fit, and its neighbors would only displace others.
		for next := page / clusterPages * clusterPages; hot && e&returns < 2*return1 && next < min((page/clusterPages+1)*clusterPages, top); next++ {
			if h.entry(next).remote() {
				ahead = append(ahead, next)
			}
		}
	case e.state() == absent:
		add := func(cluster int) {
			for next := max(cluster, 0) * clusterPages; next < min((cluster+1)*clusterPages, top); next++ {
				if h.entry(next) == 0 {
					ahead = append(ahead, next)
				}
			}
		}
		add(page / clusterPages)
		if p := h.growth.Miss(page/clusterPages, window/clusterPages); p.Stride == 1 || p.Stride == -1 {
			for cluster := range p.Pages() {
				add(cluster)
			}
		}
	}
	return prediction{ahead, hot}
}

// dropBehind has the evictor take first what a long scan has passed. Otherwise a scan that is larger than the limit would evict each
// page just before it needs it, along with all the hot ones. A repeated scan that fits becomes resident within four passes.
func (h *heap) dropBehind(page int, p readahead.Plan) {
	if p.Stride*p.Stride != 1 || p.Length < h.capacity()/4 {
		return
	}
	const margin = 2 * clusterPages // that the program may still be using
	first := min(page-p.Stride*margin, page-p.Stride*(margin+p.Passed))
	if n := h.spent.Load(); first >= 0 {
		h.behind[n%uint64(len(h.behind))].Store(uint64(p.Passed)<<32 | uint64(first))
		h.spent.Store(n + 1)
	}
}
