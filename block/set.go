package block

import (
	"slices"

	"dmalloc/internal/core/integrity"
)

// pair is an element of a set. Pairs are ordered by their first number, and then by their second. Both are multiples of 16.
type pair struct{ first, second uint64 }

func (p pair) less(q pair) bool {
	return p.first < q.first || (p.first == q.first && p.second < q.second)
}

// sealed is a pair as it is stored. The four low bits of both numbers hold a parity byte, which notices any one flipped bit.
type sealed pair

const lowBits = 0xf

// damaged names a Space in an integrity.Damage.
const damaged = "the index of free space"

// parity returns the XOR of all bytes of p.
func (p pair) parity() uint64 {
	x := p.first ^ p.second
	x ^= x >> 32
	x ^= x >> 16
	x ^= x >> 8
	return x & 0xff
}

func (p pair) seal() sealed {
	parity := p.parity()
	return sealed{p.first | parity>>4, p.second | parity&lowBits}
}

// unchecked returns the pair without checking it.
func (s sealed) unchecked() pair { return pair{s.first &^ lowBits, s.second &^ lowBits} }

// open checks and returns the pair.
func (s sealed) open() pair {
	p := s.unchecked()
	if p.seal() != s {
		integrity.Fail(damaged)
	}
	return p
}

const (
	maxSegment = 128 // pairs; a segment of this length is split
	minSegment = 16  // a shorter segment is merged with a neighbor
)

// set is an ordered set of pairs: a sorted list in segments, like a B+tree of two levels. It is not a generic B-tree because
// taking or giving an extent updates up to four sets, and such a tree spent most of that time calling its comparison function.
type set struct {
	segments [][]sealed // only a sole segment may be empty
	bounds   []sealed   // segment i+1 has the pairs from bounds[i] on
	count    integrity.Number[int]
}

func (s *set) len() int { return s.count.Get(damaged) }

// lowerBound returns the position of the first pair that is not less than p, and whether it equals p.
func lowerBound(sorted []sealed, p pair) (i int, found bool) {
	end := len(sorted)
	for i < end {
		middle := int(uint(i+end) / 2)
		if sorted[middle].unchecked().less(p) {
			i = middle + 1
		} else {
			end = middle
		}
	}

	// A damaged pair that has turned the search the wrong way is one of the two between which the search ends.
	if i > 0 {
		sorted[i-1].open()
	}
	return i, i < len(sorted) && sorted[i].open() == p
}

// locate returns the segment and the position at which p is or would be inserted.
func (s *set) locate(p pair) (segment, i int, found bool) {
	if s.segments == nil {
		return 0, 0, false
	}

	segment, isBound := lowerBound(s.bounds, p)
	if isBound {
		segment++ // a pair that equals a bound belongs to the segment after that bound
	}

	i, found = lowerBound(s.segments[segment], p)
	return segment, i, found
}

func (s *set) has(p pair) bool {
	_, _, found := s.locate(p)
	return found
}

// insert adds a pair that is not in the set.
func (s *set) insert(p pair) {
	k, i, _ := s.locate(p)
	if s.segments == nil {
		s.segments = make([][]sealed, 1)
	}

	// Grow the segment by one element, shift the pairs from i on to the right, and put p into the gap.
	all := append(s.segments[k], sealed{})
	copy(all[i+1:], all[i:])
	all[i] = p.seal()
	s.segments[k] = all
	s.count.Add(1)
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
	s.count.Add(-1)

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
	if s.len() == 0 {
		return before, next
	}

	k, i, _ := s.locate(p)
	all := s.segments[k]
	if i > 0 {
		before = all[i-1].open()
	} else if k > 0 {
		before = s.segments[k-1][len(s.segments[k-1])-1].open()
	}
	if i < len(all) {
		next = all[i].open()
	} else if k+1 < len(s.segments) {
		next = s.segments[k+1][0].open()
	}
	return before, next
}

// max returns the greatest pair, or the zero pair.
func (s *set) max() pair {
	if s.len() == 0 {
		return pair{}
	}
	last := s.segments[len(s.segments)-1]
	return last[len(last)-1].open()
}

// scrubSegment checks the pairs of segment k, if there is one, and its bound.
func (s *set) scrubSegment(k int) {
	if k < len(s.segments) {
		for _, p := range s.segments[k] {
			p.open()
		}
	}
	if k < len(s.bounds) {
		s.bounds[k].open()
	}
}

// scrubLengths checks that the lengths of the slices agree with the count.
func (s *set) scrubLengths() {
	pairs := 0
	for _, segment := range s.segments {
		pairs += len(segment)
	}
	if pairs != s.len() || len(s.bounds) != max(len(s.segments)-1, 0) {
		integrity.Fail(damaged)
	}
}
