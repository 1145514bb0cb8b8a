package block

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"dmalloc/message"
)

// Footprint is the space that size bytes take: whole units of 16 bytes below a page, whole pages from a
// page on. What would not fit in 64 bits is MaxUint64, which no window can give.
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

// End is the first address after the extent.
func (e Extent) End() message.Addr { return e.Addr + message.Addr(e.Size) }

func (e Extent) String() string { return fmt.Sprintf("%s+%d", e.Addr, e.Size) }

// pages is the part of the extent that consists of whole pages; its size is 0 where there is none.
func (e Extent) pages() Extent {
	const mask = message.PageSize - 1
	from, to := (e.Addr+mask)&^mask, e.End()&^mask
	if to <= from {
		return Extent{}
	}
	return Extent{from, uint64(to - from)}
}

// edges are the parts of the extent that lie in pages with something else in them: before its whole pages and behind
// them, or all of it where it has none. Their sizes are 0 where there are none.
func (e Extent) edges() [2]Extent {
	p := e.pages()
	if p.Size == 0 {
		return [2]Extent{e}
	}
	return [2]Extent{{e.Addr, uint64(p.Addr - e.Addr)}, {p.End(), uint64(e.End() - p.End())}}
}

// Space is the free space of a window.
type Space struct {
	base, limit message.Addr
	high        message.Addr
	free        uint64
	whole       uint64 // bytes of the pages of which all is free
	byAddr      set    // of Extent.addrKey; the other sets have Extent.sizeKey
	bySize      set    // only the extents that have whole pages; the others are their own edges
	byPages     set    // Extent.pages of those that have some, not the extents themselves
	byEdges     set    // Extent.edges of all
}

func (e Extent) addrKey() pair { return pair{uint64(e.Addr), e.Size} }
func (e Extent) sizeKey() pair { return pair{e.Size, uint64(e.Addr)} }

func fromAddrKey(p pair) Extent { return Extent{message.Addr(p.first), p.second} }
func fromSizeKey(p pair) Extent { return Extent{message.Addr(p.second), p.first} }

// New makes a window of which all is free. Its ends are rounded inwards to 16 bytes.
func New(base, limit message.Addr) *Space {
	const mask = message.Alignment - 1
	if base > math.MaxUint64-mask {
		base = math.MaxUint64 &^ mask
	}
	base, limit = (base+mask)&^mask, limit&^mask
	s := &Space{base: base, limit: max(base, limit), high: base}
	s.insert(Extent{s.base, uint64(s.limit - s.base)})
	return s
}

func (s *Space) insert(e Extent) {
	if e.Size == 0 {
		return
	}
	s.byAddr.insert(e.addrKey())
	if p := e.pages(); p.Size > 0 {
		s.bySize.insert(e.sizeKey())
		s.byPages.insert(p.sizeKey())
		s.whole += p.Size
	}
	for _, x := range e.edges() {
		if x.Size > 0 {
			s.byEdges.insert(x.sizeKey())
		}
	}
	s.free += e.Size
}

func (s *Space) remove(e Extent) {
	s.byAddr.delete(e.addrKey())
	if p := e.pages(); p.Size > 0 {
		s.bySize.delete(e.sizeKey())
		s.byPages.delete(p.sizeKey())
		s.whole -= p.Size
	}
	for _, x := range e.edges() {
		if x.Size > 0 {
			s.byEdges.delete(x.sizeKey())
		}
	}
	s.free -= e.Size
}

// Take takes the best fit for a footprint, which is what Footprint returned: for less than a page, in pages that are
// in use, as long as there is a fit. false means that no free extent is large enough, or that it is no footprint.
func (s *Space) Take(footprint uint64) (message.Addr, bool) {
	if footprint == 0 || Footprint(footprint) != footprint {
		return 0, false
	}
	best, ok := bestFit(&s.byPages, footprint)
	if footprint < message.PageSize {
		if best, ok = bestFit(&s.byEdges, footprint); !ok {
			best, ok = bestFit(&s.bySize, footprint)
		}
	}
	if !ok {
		return 0, false
	}
	outer, ok := s.Contains(best.Addr)
	if !ok {
		return 0, false // contradicts BLOCK2
	}
	s.carve(outer, Extent{best.Addr, footprint})
	return best.Addr, true
}

// TakeWithHeadroom takes one page from the largest free extent, so that the allocation can later grow in place. It skips an
// eighth of the extent, but no more than most bytes, which leaves space for the allocation before it to grow as well.
func (s *Space) TakeWithHeadroom(maxSkip uint64) (message.Addr, bool) {
	e := fromSizeKey(s.byPages.max())
	if e.Size == 0 {
		return 0, false
	}
	a := e.Addr + message.Addr(min(maxSkip, e.Size/8)&^(message.PageSize-1))
	return a, s.TakeAt(Extent{a, message.PageSize}) == nil
}

// TakeAvoiding is like Take, but if avoid returns true for the address of the best fit, it takes the last whole pages of
// that free extent instead of the first.
func (s *Space) TakeAvoiding(footprint uint64, avoid func(message.Addr) bool) (message.Addr, bool) {
	high := s.high
	a, ok := s.Take(footprint)
	if !ok || a%message.PageSize != 0 || !avoid(a) || s.Give(Extent{a, footprint}) != nil {
		return a, ok
	}
	outer, _ := s.Contains(a)
	if p := outer.pages(); p.Size > 0 && outer.Addr == a {
		a = (p.End() - message.Addr(footprint)) &^ (message.PageSize - 1)
	}
	s.high = high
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

// bestFit returns the smallest extent of at least a size; the one with the lowest address if there are several.
func bestFit(bySize *set, size uint64) (Extent, bool) {
	_, next := bySize.around(pair{size, 0})
	return fromSizeKey(next), next != pair{}
}

// neighbors returns the last free extent that begins at or before a, and the next one. Their sizes are 0 if there is none.
func (s *Space) neighbors(a message.Addr) (before, after Extent) {
	p, q := s.byAddr.around(pair{uint64(a), math.MaxUint64})
	return fromAddrKey(p), fromAddrKey(q)
}

// carve takes x out of the free extent outer.
func (s *Space) carve(outer, x Extent) {
	s.remove(outer)
	s.insert(Extent{outer.Addr, uint64(x.Addr - outer.Addr)})
	s.insert(Extent{x.End(), uint64(outer.End() - x.End())})
	s.high = max(s.high, x.End())
}

// validate refuses what cannot be an extent of this window.
func (s *Space) validate(x Extent) error {
	const mask = message.Alignment - 1
	if x.Size == 0 || uint64(x.Addr)&mask != 0 || x.Size&mask != 0 {
		return message.Errorf(message.InvalidArgument, "extent %s is empty or not aligned to %d bytes", x, message.Alignment)
	}
	if x.Addr < s.base || x.Addr >= s.limit || x.Size > uint64(s.limit-x.Addr) {
		return message.Errorf(message.InvalidArgument, "extent %s is outside the address range %s to %s", x, s.base, s.limit)
	}
	return nil
}

// TakeAt takes exactly x: what is loaded or replayed has its place already.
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
		var run Extent
		for run.Addr = all[0].Addr; len(all) > 0 && all[0].Addr == run.End(); all = all[1:] {
			if err := s.validate(all[0]); err != nil {
				return err
			}
			run.Size += all[0].Size
		}
		if err := s.TakeAt(run); err != nil {
			return err
		}
	}
	return nil
}

// Give makes x free again and merges it with its neighbours. Nothing of it may be free already.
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

// Free is how many bytes are free.
func (s *Space) Free() uint64 { return s.free }

// Len is how many free extents there are.
func (s *Space) Len() int { return s.byAddr.len }

// Contains finds the free extent that holds a.
func (s *Space) Contains(a message.Addr) (Extent, bool) {
	if e, _ := s.neighbors(a); a < e.End() {
		return e, true
	}
	return Extent{}, false
}

// Largest is the largest footprint that Take would grant now.
func (s *Space) Largest() uint64 {
	if e := fromSizeKey(s.byPages.max()); e.Size > 0 {
		return e.Size
	}
	return s.Between()
}

// Whole is how many bytes are in pages of which all is free. The others of the window are in use (BLOCK6).
func (s *Space) Whole() uint64 { return s.whole }

// Opens is how many of the pages of which all is free Take would break into for a footprint that it grants: none for
// what fits between others, and one for anything else below a page.
func (s *Space) Opens(footprint uint64) uint64 {
	if footprint >= message.PageSize {
		return footprint / message.PageSize
	}
	if _, ok := bestFit(&s.byEdges, footprint); ok {
		return 0
	}
	return 1
}

// Between is the largest footprint below a page that Take would grant without a page of which all is free.
func (s *Space) Between() uint64 {
	e := fromSizeKey(s.byEdges.max())
	return min(e.Size, message.PageSize-message.Alignment)
}

// High is the end of the highest extent that was ever taken, the base if none was.
func (s *Space) High() message.Addr { return s.high }

// Raise lifts the high-water mark to where it was when a snapshot was taken.
func (s *Space) Raise(high message.Addr) error {
	if high < s.high || high > s.limit {
		return message.Errorf(message.InvalidArgument, "high-water mark %s is not between %s and %s", high, s.high, s.limit)
	}
	s.high = high
	return nil
}

// All lists the free extents by address.
func (s *Space) All() iter.Seq[Extent] {
	return func(yield func(Extent) bool) {
		for _, segment := range s.byAddr.segments {
			for _, p := range segment {
				if !yield(fromAddrKey(p)) {
					return
				}
			}
		}
	}
}

// String lists the free extents, one a line.
func (s *Space) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "window %s to %s, free %d, high %s\n", s.base, s.limit, s.free, s.high)
	for e := range s.All() {
		fmt.Fprintf(&b, "  %s\n", e)
	}
	return b.String()
}
