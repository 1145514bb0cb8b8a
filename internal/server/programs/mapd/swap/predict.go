//go:build linux

package swap

import "dmalloc/internal/core/programs/readahead"

// This file chooses which pages to prefetch with a fault. It recognizes three patterns:
//
//   - A scan over evicted pages, which is a series of faults at a constant distance. The next pages of the scan are fetched.
//   - A hot page, which is needed again soon after its eviction. The other evicted pages of its cluster are fetched.
//   - The first use of a page. The untouched pages of its cluster are filled with zeros, and of further clusters if the heap is
//     growing sequentially.

const (
	maxWindow    = 512 // pages that a scan prefetches at a time
	clusterPages = 8   // an aligned cluster that the first touch of one page fills
)

type prediction struct {
	ahead []int // pages that the program will probably need next
	hot   bool  // they and the page of the fault are in constant use
}

// predict records a fault, and chooses the pages to prefetch with it. The caller holds h.mu.
func (h *heap) predict(page int, e entry) prediction {
	var ahead []int
	// The page is hot if it was evicted recently: fewer pages than the heap can hold have been evicted since.
	hot := e != 0 && e.age(h.left.Load()) < uint64(h.capacity()) // h.left counts the evicted pages
	window := min(maxWindow, max(h.capacity()/32, clusterPages))
	top := h.pages() // the end of the heap

	switch {
	case e.remote(): // the page is on other nodes
		p := h.reads.Miss(page, window) // the plan for a scan; it is empty if there is none
		for next := range p.Pages() {
			if next >= 0 && next < top && h.entry(next).remote() {
				ahead = append(ahead, next)
			}
		}
		h.dropBehind(page, p)
		hot = hot && p.Passed == 0 // a page that a scan passes over is not in constant use

		// A cluster is also a chunk of the allocator, whose objects tend to be equally hot, so fetch the neighbors too. But if
		// the page has already returned twice, the hot pages do not all fit, and its neighbors would only displace others.
		clusterStart := page / clusterPages * clusterPages
		clusterEnd := min(clusterStart+clusterPages, top)
		if hot && e&returns < 2*return1 { // fewer than two returns
			for next := clusterStart; next < clusterEnd; next++ {
				if h.entry(next).remote() {
					ahead = append(ahead, next)
				}
			}
		}

	case e.state() == absent: // the first touch of a page of zeros
		add := func(cluster int) {
			end := min((cluster+1)*clusterPages, top)
			for next := max(cluster, 0) * clusterPages; next < end; next++ {
				if h.entry(next) == 0 { // untouched
					ahead = append(ahead, next)
				}
			}
		}
		add(page / clusterPages)
		p := h.growth.Miss(page/clusterPages, window/clusterPages) // this tracker counts in clusters instead of pages
		if p.Stride == 1 || p.Stride == -1 {
			for cluster := range p.Pages() {
				add(cluster)
			}
		}
	}
	return prediction{ahead: ahead, hot: hot}
}

// dropBehind tells the evictor to prefer the pages that a long scan has passed. Otherwise a scan that is larger than the limit
// would evict each page just before it needs it, along with all the hot ones. p.Length is how far the scan has come in all, and
// p.Passed how far since its previous plan.
//
// It applies only once the scan has covered a quarter of the limit. A repeated scan that fits therefore gains a quarter of the
// limit in each pass, and is fully resident within four.
func (h *heap) dropBehind(page int, p readahead.Plan) {
	sequential := p.Stride*p.Stride == 1 // forward or backward
	if !sequential || p.Length < h.capacity()/4 {
		return
	}

	const margin = 2 * clusterPages                                     // pages that the program may still be using
	first := min(page-p.Stride*margin, page-p.Stride*(margin+p.Passed)) // the lower end of the range, in either direction
	// Add the range to h.behind, a ring of ranges that the evictor reads. h.spent counts the ranges that were added.
	n := h.spent.Load()
	if first >= 0 {
		h.behind[n%uint64(len(h.behind))].Store(uint64(p.Passed)<<32 | uint64(first))
		h.spent.Store(n + 1)
	}
}
