package heapmap

import "dmalloc/message"

// Builder collects ranges in address order, and merges neighbors to stay within a limit. It merges the smallest first, so large
// blocks and holes stay visible, and runs of small ones become ranges of similar size. Add takes amortized constant time.
type Builder struct {
	limit     int
	maxWeight uint64 // neighbors are merged if they weigh at most this much together
	ranges    []Range
}

// NewBuilder returns a Builder that keeps at most limit ranges, but at least one.
func NewBuilder(limit int) *Builder { return &Builder{limit: max(limit, 1), ranges: []Range{}} }

// Add appends a range.
func (b *Builder) Add(r Range) {
	if r.Name != "" || r.Home != 0 {
		r.Notable = 1
	}
	b.push(&r)

	// While there are too many ranges, raise the threshold by a quarter and merge them again, in place.
	for len(b.ranges) > b.limit {
		b.maxWeight += b.maxWeight/4 + message.Alignment
		old := b.ranges
		b.ranges = b.ranges[:0]
		for i := range old {
			b.push(&old[i])
		}
	}
}

// Ranges returns the result.
func (b *Builder) Ranges() []Range { return b.ranges }

// push appends r, or merges it into the last range.
func (b *Builder) push(r *Range) {
	if n := len(b.ranges); n > 0 {
		last := &b.ranges[n-1]
		alike := (last.IsArena() && r.IsArena()) || (last.IsReserved() && r.IsReserved())
		if alike || last.weight()+r.weight() <= b.maxWeight {
			last.add(r.Contents)
			*last = Range{Address: last.Address, Length: uint64(r.End() - last.Address), Contents: last.Contents}
			return
		}
	}
	b.ranges = append(b.ranges, *r)
}

// weight ranks a range for merging. A named block outweighs any run of unnamed ones, and a hole outweighs a few blocks of its size.
func (r *Range) weight() uint64 {
	w := min(r.Length, message.WindowSize)
	if r.IsHole() {
		w *= 8
	}
	return w + uint64(r.Notable)*message.WindowSize
}

// Merge returns a copy of ranges with at most limit of them.
func Merge(ranges []Range, limit int) []Range {
	b := NewBuilder(limit)
	for _, r := range ranges {
		b.Add(r)
	}
	return b.Ranges()
}
