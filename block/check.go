package block

import "dmalloc/message"

// Check verifies BLOCK1 to BLOCK4 and BLOCK6 in O(n log n) time. It is for tests and for validating a loaded state.
func (s *Space) Check() error {
	violation := func(format string, args ...any) error {
		return message.Errorf(message.Internal, "block: "+format, args...)
	}

	// Visit the extents in the address index, and look for each in the other indexes.
	var sum, whole uint64
	var withPages, edges int
	base, limit := s.window()
	end := base // of the previous extent
	first := true
	for e := range s.All() {
		if err := s.validate(e); err != nil {
			return violation("BLOCK1: %v", err)
		}
		overlaps := e.Addr < end
		touches := !first && e.Addr == end
		if overlaps || touches {
			return violation("BLOCK1: extent %s touches or overlaps the previous extent, which ends at %s", e, end)
		}
		end = e.End()
		first = false

		if p := e.Pages(); p.Size > 0 {
			if !s.bySize.has(e.sizeKey()) {
				return violation("BLOCK2: extent %s is missing from the size index", e)
			}
			withPages++
			whole += p.Size
			if !s.byPages.has(p.sizeKey()) {
				return violation("BLOCK2: the pages %s of extent %s are missing from the page index", p, e)
			}
		}

		for _, x := range e.edges() {
			if x.Size == 0 {
				continue
			}
			edges++
			if !s.byEdges.has(x.sizeKey()) {
				return violation("BLOCK2: the edge %s of extent %s is missing from the edge index", x, e)
			}
		}
		sum += e.Size
	}

	// The other indexes must have no further entries, and the counters must match the totals.
	if s.byEdges.len() != edges || whole != s.Whole() {
		return violation("BLOCK6: found %d edges, but %d are indexed; found %d bytes in whole pages, but the counter is %d",
			edges, s.byEdges.len(), whole, s.Whole())
	}
	if s.bySize.len() != withPages || s.byPages.len() != withPages {
		return violation("BLOCK2: %d extents contain whole pages, but %d are in the size index and %d in the page index",
			withPages, s.bySize.len(), s.byPages.len())
	}
	if sum != s.Free() {
		return violation("BLOCK3: the free extents total %d bytes, but the counter is %d", sum, s.Free())
	}
	if s.High() < base || s.High() > limit {
		return violation("BLOCK4: the high-water mark %s is outside the address range", s.High())
	}
	return nil
}

// Scrub looks for damage in about the given number of bytes of the indexes (BLOCK7). from is 0 or the result next of the previous
// call. The space may change between two calls.
func (s *Space) Scrub(from uint64, bytes int) (next uint64, done bool) {
	indexes := [...]*set{&s.byAddr, &s.bySize, &s.byPages, &s.byEdges}
	segments := 0
	for _, index := range indexes {
		segments = max(segments, len(index.segments))
	}

	const segmentBytes = 16 * maxSegment
	end := min(int(from)+max(bytes/segmentBytes, 1), segments)
	for k := int(from); k < end; k++ {
		for _, index := range indexes {
			index.scrubSegment(k)
		}
	}
	if end < segments {
		return uint64(end), false
	}

	for _, index := range indexes {
		index.scrubLengths()
	}
	// These methods check the counters that they return.
	s.window()
	s.High()
	s.Free()
	s.Whole()
	return 0, true
}
