package readahead

import (
	"iter"
	"slices"
)

const (
	maxScans      = 16 // scans that a Tracker follows at once
	maxRecent     = 8  // stray faults that it remembers
	firstWindow   = 4  // pages in the first window of a scan
	growth        = 4  // factor by which each window exceeds the previous one
	straysPerPage = 2  // a scan is forgotten after this many stray faults for each page of its window
	slack         = 8  // a scan may skip this many strides past its last window, or a quarter of the window if that is more
)

// Plan is a run of pages to prefetch. They may be outside the caller's address range.
type Plan struct {
	First, Stride, Count int
	Trigger              int // the page that is omitted
	Passed               int // strides that the scan has advanced since its previous plan
	Length               int // strides that the scan has advanced since it began
}

// Pages returns the pages of the plan, in the order in which the program will need them.
func (p Plan) Pages() iter.Seq[int] {
	return func(yield func(int) bool) {
		for i := range p.Count {
			if page := p.First + i*p.Stride; page != p.Trigger && !yield(page) {
				return
			}
		}
	}
}

// scan is a sequence of faults at a constant distance, the stride.
type scan struct {
	stride, window int // window is the number of pages in its last window
	trigger, next  int // next is the first page that has not been requested
	first, last    int // the pages of its first and its latest fault
	expires        int // the count of stray faults at which it is forgotten
}

// Tracker follows the scans of one program. The zero value is ready to use.
type Tracker struct {
	scans  []scan // the most recently used comes last
	recent []int  // stray faults, which belong to no scan
	strays int    // the number of stray faults so far
}

// Miss records a fault, and returns the pages to prefetch, in windows of at most maxWindow pages. The caller does not report
// faults on pages that are already being fetched.
func (t *Tracker) Miss(page, maxWindow int) Plan {
	s, found := t.continued(page)
	if !found { // the fault either begins a new scan together with recent ones, or is a stray
		s.stride = t.stride(page)
		if s.stride == 0 {
			t.recent = push(t.recent, page, maxRecent)
			t.strays++
			return Plan{}
		}
		s.first, s.last = page, page
	}

	// Plan the next window, which is larger than the last.
	s.window = min(max(s.window*growth, firstWindow), maxWindow)
	p := Plan{
		First:  s.next,
		Stride: s.stride,
		Count:  s.window,
		Passed: (page - s.last) / s.stride,
		Length: (page - s.first) / s.stride,
	}
	// After a fault on the trigger, the rest of the last window is still ahead of the program, so one more window is enough. A new
	// scan, or one that has run past its last window, has nothing ahead. It gets two windows, with the trigger between them.
	if !found || page != s.trigger {
		p.First = page + s.stride
		p.Count = 2 * s.window
	}

	s.next = p.First + p.Count*s.stride
	s.trigger = s.next - s.window*s.stride // the first page of the last window
	p.Trigger = s.trigger
	s.last = page
	s.expires = t.strays + straysPerPage*s.window
	t.scans = push(t.scans, s, maxScans)
	return p
}

// IsTrigger reports whether page is the trigger of a scan that the tracker still follows.
func (t *Tracker) IsTrigger(page int) bool {
	return slices.ContainsFunc(t.scans, func(s scan) bool { return s.trigger == page && t.strays <= s.expires })
}

// continued removes and returns the scan that a fault continues (READAHEAD1).
func (t *Tracker) continued(page int) (scan, bool) {
	t.scans = slices.DeleteFunc(t.scans, func(s scan) bool { return t.strays > s.expires })
	for i, s := range t.scans {
		if page == s.trigger || s.justPast(page) {
			t.scans = slices.Delete(t.scans, i, i+1)
			return s, true
		}
	}
	return scan{}, false
}

// justPast reports whether page is on the stride of s, and only a few strides beyond its last window.
func (s scan) justPast(page int) bool {
	past := page - s.next
	// The conversion to uint also rejects a page before the end of the window.
	return past%s.stride == 0 && uint(past/s.stride) <= uint(max(slack, s.window/4))
}

// stride returns the stride of a scan that begins with recent faults and reaches page, or 0. Two adjacent pages make a scan, as
// do three at equal distances. It removes the fault before page from the recent ones, because that now belongs to the scan.
func (t *Tracker) stride(page int) int {
	for i, before := range slices.Backward(t.recent) {
		d := page - before
		adjacent := d == 1 || d == -1
		if adjacent || (d != 0 && slices.Contains(t.recent[:i], before-d)) {
			t.recent = slices.Delete(t.recent, i, i+1)
			return d
		}
	}
	return 0
}

// push appends x, and drops the oldest element of a full list.
func push[T any](list []T, x T, limit int) []T {
	if len(list) == limit {
		list = slices.Delete(list, 0, 1)
	}
	return append(list, x)
}
