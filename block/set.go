package block

import "slices"

// pair is an element of a set. Pairs are ordered by their first number, and then by their second.
type pair struct{ first, second uint64 }

func (p pair) less(q pair) bool {
	return p.first < q.first || (p.first == q.first && p.second < q.second)
}

const (
	maxSegment = 128 // pairs; a segment of this length is split
	minSegment = 16  // a shorter segment is merged with a neighbor
)

// set is an ordered set of pairs: a sorted list in segments, like a B+tree of two levels. It is not a generic B-tree because
// taking or giving an extent updates up to four sets, and such a tree spent most of that time calling its comparison function.
type set struct {
	segments [][]pair // only a sole segment may be empty
	bounds   []pair   // segment i+1 has the pairs from bounds[i] on
	len      int
}

// lowerBound returns the position of the first pair that is not less than p.
func lowerBound(sorted []pair, p pair) (i int) {
	end := len(sorted)
	for i < end {
		middle := int(uint(i+end) / 2)
		if sorted[middle].less(p) {
			i = middle + 1
		} else {
			end = middle
		}
	}
	return i
}

// locate returns the segment and the position at which p is or would be inserted.
func (s *set) locate(p pair) (segment, i int, found bool) {
	if s.segments == nil {
		return 0, 0, false
	}

	segment = lowerBound(s.bounds, p)
	if segment < len(s.bounds) && s.bounds[segment] == p {
		segment++ // a pair that equals a bound belongs to the segment after that bound
	}

	all := s.segments[segment]
	i = lowerBound(all, p)
	return segment, i, i < len(all) && all[i] == p
}

func (s *set) has(p pair) bool {
	_, _, found := s.locate(p)
	return found
}

// insert adds a pair that is not in the set.
func (s *set) insert(p pair) {
	k, i, _ := s.locate(p)
	if s.segments == nil {
		s.segments = make([][]pair, 1)
	}

	// Grow the segment by one element, shift the pairs from i on to the right, and put p into the gap.
	all := append(s.segments[k], p)
	copy(all[i+1:], all[i:])
	all[i] = p
	s.segments[k] = all
	s.len++
	s.splitIfFull(k)
}

// splitIfFull divides segment k into two halves if it has reached maxSegment pairs.
func (s *set) splitIfFull(k int) {
	if all := s.segments[k]; len(all) >= maxSegment {
		half := len(all) / 2
		s.segments[k] = all[:half]
		s.segments = slices.Insert(s.segments, k+1, slices.Clone(all[half:]))
		s.bounds = slices.Insert(s.bounds, k, all[half])
	}
}

// delete removes a pair if it is in the set.
func (s *set) delete(p pair) {
	k, i, found := s.locate(p)
	if !found {
		return
	}

	s.segments[k] = append(s.segments[k][:i], s.segments[k][i+1:]...)
	s.len--

	if len(s.segments[k]) < minSegment && len(s.segments) > 1 {
		// Merge the segment with the next one or, if it is the last, with the previous one.
		k = min(k, len(s.segments)-2)
		s.segments[k] = append(s.segments[k], s.segments[k+1]...)
		s.segments = slices.Delete(s.segments, k+1, k+2)
		s.bounds = slices.Delete(s.bounds, k, k+1)
		s.splitIfFull(k)
	}
}

// around returns the last pair that is less than p, and the first one that is not. The zero pair means that there is none.
func (s *set) around(p pair) (before, next pair) {
	if s.len == 0 {
		return before, next
	}

	k, i, _ := s.locate(p)
	all := s.segments[k]
	if i > 0 {
		before = all[i-1]
	} else if k > 0 {
		before = s.segments[k-1][len(s.segments[k-1])-1]
	}
	if i < len(all) {
		next = all[i]
	} else if k+1 < len(s.segments) {
		next = s.segments[k+1][0]
	}
	return before, next
}

// max returns the greatest pair, or the zero pair.
func (s *set) max() pair {
	if s.len == 0 {
		return pair{}
	}
	last := s.segments[len(s.segments)-1]
	return last[len(last)-1]
}
