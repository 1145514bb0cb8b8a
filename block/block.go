package block

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"dmalloc/internal/core/integrity"
	"dmalloc/message"
)

// Footprint returns the space that an allocation of size bytes occupies. Sizes below a page are rounded up to 16 bytes, and others
// to whole pages. On overflow it returns MaxUint64, which no window can satisfy.
func Footprint(size uint64) uint64 {
	unit := uint64(message.Alignment)
	if size >= message.PageSize {
		unit = message.PageSize
	}
	if size > math.MaxUint64-unit {
		return math.MaxUint64
	}
	return (size + unit - 1) / unit * unit
}

// Extent is a range of addresses.
type Extent struct {
	Addr message.Addr
	Size uint64
}

// End returns the first address after the extent.
func (e Extent) End() message.Addr { return e.Addr + message.Addr(e.Size) }

func (e Extent) String() string { return fmt.Sprintf("%s+%d", e.Addr, e.Size) }

// Pages returns the whole pages inside the extent, or an empty extent if there are none.
func (e Extent) Pages() Extent {
	const mask = message.PageSize - 1
	from := (e.Addr + mask) &^ mask
	to := e.End() &^ mask
	if to <= from {
		return Extent{}
	}
	return Extent{from, uint64(to - from)}
}

// edges returns the parts of the extent before and after its whole pages. If it has no whole pages, the first edge is the entire
// extent. A missing edge has size 0.
func (e Extent) edges() [2]Extent {
	p := e.Pages()
	if p.Size == 0 {
		return [2]Extent{e}
	}

	before := Extent{e.Addr, uint64(p.Addr - e.Addr)}
	after := Extent{p.End(), uint64(e.End() - p.End())}
	return [2]Extent{before, after}
}

// Space is a best-fit allocator for a window, the address range of one company. It tracks only the free extents.
type Space struct {
	base, limit integrity.Number[message.Addr] // the window: its first address, and the first address after it
	high        integrity.Number[message.Addr] // the high-water mark: the end of the highest extent that was ever taken (BLOCK4)
	free        integrity.Number[uint64]       // bytes in all free extents
	whole       integrity.Number[uint64]       // bytes in entirely free pages

	byAddr  set // keyed by Extent.addrKey; the other sets use Extent.sizeKey
	bySize  set // only the extents that contain whole pages; the others appear in byEdges
	byPages set // Extent.Pages of each extent that contains whole pages
	byEdges set // Extent.edges of every extent
}

// addrKey and sizeKey turn an extent into an element of a set that is sorted by address, or by size and then by address.
func (e Extent) addrKey() pair { return pair{uint64(e.Addr), e.Size} }
func (e Extent) sizeKey() pair { return pair{e.Size, uint64(e.Addr)} }

func fromAddrKey(p pair) Extent { return Extent{message.Addr(p.first), p.second} }
func fromSizeKey(p pair) Extent { return Extent{message.Addr(p.second), p.first} }

// New returns an entirely free Space. It rounds base up and limit down to multiples of 16 bytes.
func New(base, limit message.Addr) *Space {
	const mask = message.Alignment - 1
	if base > math.MaxUint64-mask { // rounding up would overflow
		base = math.MaxUint64 &^ mask
	}
	base = (base + mask) &^ mask
	limit = max(base, limit&^mask)

	s := new(Space)
	s.base.Set(base)
	s.limit.Set(limit)
	s.high.Set(base)
	s.insert(Extent{base, uint64(limit - base)})
	return s
}

func (s *Space) window() (base, limit message.Addr) { return s.base.Get(damaged), s.limit.Get(damaged) }

// insert adds a free extent to all indexes and counters. It ignores an empty extent.
func (s *Space) insert(e Extent) {
	if e.Size == 0 {
		return
	}

	s.byAddr.insert(e.addrKey())
	if p := e.Pages(); p.Size > 0 {
		s.bySize.insert(e.sizeKey())
		s.byPages.insert(p.sizeKey())
		s.whole.Add(p.Size)
	}
	for _, x := range e.edges() {
		if x.Size > 0 {
			s.byEdges.insert(x.sizeKey())
		}
	}
	s.free.Add(e.Size)
}

// remove is the inverse of insert.
func (s *Space) remove(e Extent) {
	s.byAddr.delete(e.addrKey())
	if p := e.Pages(); p.Size > 0 {
		s.bySize.delete(e.sizeKey())
		s.byPages.delete(p.sizeKey())
		s.whole.Add(-p.Size)
	}
	for _, x := range e.edges() {
		if x.Size > 0 {
			s.byEdges.delete(x.sizeKey())
		}
	}
	s.free.Add(-e.Size)
}

// Take allocates the best fit for footprint, which must be a result of Footprint. For less than a page, it prefers pages that are
// partly in use. It returns false if no free extent is large enough, or if footprint is invalid.
func (s *Space) Take(footprint uint64) (message.Addr, bool) {
	if footprint == 0 || Footprint(footprint) != footprint {
		return 0, false
	}

	// A page or more needs a run of whole pages. A smaller footprint goes into a partly used page if it can, and otherwise
	// to the start of the smallest free extent that has a whole page.
	best, ok := bestFit(&s.byPages, footprint) // the result for a page or more
	if footprint < message.PageSize {
		best, ok = bestFit(&s.byEdges, footprint)
		if !ok {
			best, ok = bestFit(&s.bySize, footprint)
		}
	}
	if !ok {
		return 0, false
	}

	// best may be only a part of a free extent (its whole pages, or an edge), but carve needs the entire extent.
	outer, ok := s.Contains(best.Addr)
	if !ok {
		return 0, false // contradicts BLOCK2
	}
	s.carve(outer, Extent{best.Addr, footprint})
	return best.Addr, true
}

// TakeWithHeadroom takes one page from the largest free extent, so that the allocation can later grow in place. It skips an eighth
// of the extent, but at most maxSkip bytes, which leaves space for the preceding allocation to grow as well.
func (s *Space) TakeWithHeadroom(maxSkip uint64) (message.Addr, bool) {
	e := s.LargestPages()
	if e.Size == 0 {
		return 0, false
	}

	skip := min(maxSkip, e.Size/8) &^ (message.PageSize - 1) // rounded down to whole pages
	a := e.Addr + message.Addr(skip)
	err := s.TakeAt(Extent{a, message.PageSize})
	return a, err == nil
}

// TakeAvoiding is like Take, but keeps out of the way of allocations that may grow in place. avoid reports whether an address
// directly follows such an allocation. If the best fit is at that address, TakeAvoiding uses the other end of the same free
// extent:
//
//	GGGG............####   before; G may grow, and # is any other allocation
//	GGGGxx..........####   after Take
//	GGGG..........xx####   after TakeAvoiding
//
// An allocation that may grow consists of whole pages, so avoid is called only for an address on a page boundary.
func (s *Space) TakeAvoiding(footprint uint64, avoid func(message.Addr) bool) (message.Addr, bool) {
	high := s.High()
	a, ok := s.Take(footprint)
	if !ok || a%message.PageSize != 0 || !avoid(a) {
		return a, ok
	}

	// Take has chosen an address to avoid. Give the extent back, and take it again below. Give does not lower the high-water
	// mark, so that is reset separately.
	if err := s.Give(Extent{a, footprint}); err != nil {
		return a, ok // cannot happen: the extent has just been taken
	}

	// Move the allocation to the last page boundary in the free extent at which it fits. It keeps its address in two cases: if
	// the extent has no whole page to move to, or if the extent begins before a, so that a follows no allocation directly.
	outer, _ := s.Contains(a)
	if p := outer.Pages(); p.Size > 0 && outer.Addr == a {
		a = (p.End() - message.Addr(footprint)) &^ (message.PageSize - 1)
	}
	s.high.Set(high)
	s.carve(outer, Extent{a, footprint})
	return a, true
}

// Resize moves the end of a taken extent. It returns false if the addresses that it would add are not free.
func (s *Space) Resize(x Extent, size uint64) bool {
	switch {
	case size > x.Size:
		return s.TakeAt(Extent{x.End(), size - x.Size}) == nil
	case size < x.Size:
		return s.Give(Extent{x.Addr + message.Addr(size), x.Size - size}) == nil
	}
	return true
}

// bestFit returns the smallest extent that has at least size bytes, from an index that is keyed by sizeKey. Among equally small
// ones, it returns the one with the lowest address. The result is false if no extent is large enough.
func bestFit(index *set, size uint64) (Extent, bool) {
	_, next := index.around(pair{size, 0}) // the first element that is not less, or the zero pair
	return fromSizeKey(next), next != pair{}
}

// neighbors returns the last free extent that begins at or before a, and the next one. A missing extent has size 0.
func (s *Space) neighbors(a message.Addr) (before, after Extent) {
	// No extent has the size MaxUint64, so one that begins exactly at a sorts before this key.
	p, q := s.byAddr.around(pair{uint64(a), math.MaxUint64})
	return fromAddrKey(p), fromAddrKey(q)
}

// carve removes x from the free extent outer, which contains it. What remains of outer on either side stays free.
func (s *Space) carve(outer, x Extent) {
	s.remove(outer)
	s.insert(Extent{outer.Addr, uint64(x.Addr - outer.Addr)})
	s.insert(Extent{x.End(), uint64(outer.End() - x.End())})
	s.high.Set(max(s.High(), x.End()))
}

// validate returns an error if x is empty, misaligned or outside the window.
func (s *Space) validate(x Extent) error {
	const mask = message.Alignment - 1
	if x.Size == 0 || uint64(x.Addr)&mask != 0 || x.Size&mask != 0 {
		return message.Errorf(message.InvalidArgument, "extent %s is empty or not aligned to %d bytes", x, message.Alignment)
	}
	if base, limit := s.window(); x.Addr < base || x.Addr >= limit || x.Size > uint64(limit-x.Addr) {
		return message.Errorf(message.InvalidArgument, "extent %s is outside the address range %s to %s", x, base, limit)
	}
	return nil
}

// TakeAt allocates exactly x, and fails unless all of it is free. It is for callers that have already chosen the address, such as
// Resize, or one that loads stored allocations.
func (s *Space) TakeAt(x Extent) error {
	if err := s.validate(x); err != nil {
		return err
	}
	outer, ok := s.Contains(x.Addr)
	if !ok || outer.End() < x.End() {
		return message.Errorf(message.InvalidArgument, "cannot allocate extent %s: it is not free", x)
	}
	s.carve(outer, x)
	return nil
}

// TakeAll is TakeAt for many extents, which it sorts. Adjacent extents are taken together.
func (s *Space) TakeAll(all []Extent) error {
	slices.SortFunc(all, func(a, b Extent) int { return cmp.Compare(a.Addr, b.Addr) })
	for len(all) > 0 {
		// Collect a run of adjacent extents, so that the indexes are updated once for all of them.
		run := Extent{Addr: all[0].Addr}
		for len(all) > 0 && all[0].Addr == run.End() {
			if err := s.validate(all[0]); err != nil {
				return err
			}
			run.Size += all[0].Size
			all = all[1:]
		}
		if err := s.TakeAt(run); err != nil {
			return err
		}
	}
	return nil
}

// Give frees x and merges it with adjacent free extents. It fails if any part of x is already free.
func (s *Space) Give(x Extent) error {
	if err := s.validate(x); err != nil {
		return err
	}

	before, after := s.neighbors(x.Addr)
	if x.Addr < before.End() {
		return message.Errorf(message.AlreadyFree, "cannot free extent %s: it overlaps the free extent %s", x, before)
	}
	if after.Size > 0 && after.Addr < x.End() {
		return message.Errorf(message.AlreadyFree, "cannot free extent %s: it overlaps the free extent %s", x, after)
	}

	// Merge x with the free extents that touch it. A missing neighbor has the address 0, where x can begin but cannot end.
	if before.Size > 0 && before.End() == x.Addr {
		s.remove(before)
		x = Extent{before.Addr, before.Size + x.Size}
	}
	if after.Addr == x.End() {
		s.remove(after)
		x.Size += after.Size
	}
	s.insert(x)
	return nil
}

// Free returns the number of free bytes.
func (s *Space) Free() uint64 { return s.free.Get(damaged) }

// Len returns the number of free extents.
func (s *Space) Len() int { return s.byAddr.len() }

// Contains returns the free extent that contains a, if there is one.
func (s *Space) Contains(a message.Addr) (Extent, bool) {
	if e, _ := s.neighbors(a); a < e.End() {
		return e, true
	}
	return Extent{}, false
}

// Largest returns the largest footprint that Take can currently allocate.
func (s *Space) Largest() uint64 {
	if e := s.LargestPages(); e.Size > 0 {
		return e.Size
	}
	return s.Between() // no page is entirely free, so only the gaps in partly used pages remain
}

// LargestPages returns the longest run of entirely free pages, or an empty extent.
func (s *Space) LargestPages() Extent { return fromSizeKey(s.byPages.max()) }

// Whole returns the number of bytes in entirely free pages. All other pages of the window count as in use (BLOCK6).
func (s *Space) Whole() uint64 { return s.whole.Get(damaged) }

// Opens returns the number of entirely free pages that a successful Take(footprint) would use. For less than a page, that is 0 if
// it fits into a partly used page, and 1 otherwise.
func (s *Space) Opens(footprint uint64) uint64 {
	if footprint >= message.PageSize {
		return footprint / message.PageSize
	}
	if _, ok := bestFit(&s.byEdges, footprint); ok {
		return 0
	}
	return 1
}

// Between returns the largest footprint that fits between existing allocations: the largest one below a page that Take can
// allocate without using an entirely free page.
func (s *Space) Between() uint64 {
	// An edge can be a page or longer if it spans two partly used pages. But a footprint of that size needs whole pages.
	e := fromSizeKey(s.byEdges.max())
	return min(e.Size, message.PageSize-message.Alignment)
}

// High returns the high-water mark: the end of the highest extent that was ever taken, or the base if none was.
func (s *Space) High() message.Addr { return s.high.Get(damaged) }

// Raise increases the high-water mark, to restore its value from a snapshot.
func (s *Space) Raise(high message.Addr) error {
	if _, limit := s.window(); high < s.High() || high > limit {
		return message.Errorf(message.InvalidArgument, "high-water mark %s is not between %s and %s", high, s.High(), limit)
	}
	s.high.Set(high)
	return nil
}

// All iterates over the free extents in address order.
func (s *Space) All() iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for _, segment := range s.byAddr.segments {
			for _, p := range segment {
				if !yield(fromAddrKey(p.open())) {
					return
				}
			}
		}
	}
}

// String lists the free extents, one per line.
func (s *Space) String() string {
	var b strings.Builder
	base, limit := s.window()
	fmt.Fprintf(&b, "window %s to %s, free %d, high %s\n", base, limit, s.Free(), s.High())
	for e := range s.All() {
		fmt.Fprintf(&b, "  %s\n", e)
	}
	return b.String()
}
