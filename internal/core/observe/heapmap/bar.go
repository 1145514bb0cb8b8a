package heapmap

import (
	"dmalloc/block"
	"dmalloc/message"
)

// minBarLength is the length of the shortest bar, in bytes. Heaps of a few small blocks thus share one scale, which does not
// change with every allocation.
const minBarLength = 512

// maxTiny is the most segments of a bar that are marked as tiny. More marks would hide the bar.
const maxTiny = 12

// NewBar returns the bar of a company's ranges. A range that takes less than 1/resolution of the bar is too narrow to see, and is
// marked as tiny. If there are many, neighbors of that size are joined into runs until they are wide enough. The bar thus has at
// most 2*resolution+maxTiny segments.
func NewBar(ranges []Range, resolution int) message.Bar {
	bar := message.Bar{Length: minBarLength, Segments: segmentsOf(ranges)}
	if len(ranges) == 0 {
		return bar
	}
	bar.Start = ranges[0].Address
	bar.Length = barLength(uint64(ranges[len(ranges)-1].End() - bar.Start))

	visible := (bar.Length-1)/uint64(max(resolution, 1)) + 1 // the length of the shortest segment that can be seen
	if countShorter(bar.Segments, visible) > maxTiny {
		bar.Segments = joinShorter(bar.Segments, visible)
	}
	if countShorter(bar.Segments, visible) <= maxTiny {
		for i := range bar.Segments {
			bar.Segments[i].Tiny = bar.Segments[i].Length < visible
		}
	}
	return bar
}

// segmentsOf returns a segment for each range, and for each gap between two ranges.
func segmentsOf(ranges []Range) []message.Segment {
	all := make([]message.Segment, 0, len(ranges))
	for i := range ranges {
		r := &ranges[i]
		if i > 0 && r.Address > ranges[i-1].End() {
			gap := uint64(r.Address - ranges[i-1].End())
			all = append(all, message.Segment{Length: gap, Kind: message.SegmentUnknown})
		}

		elsewhere := r.storedElsewhere()
		all = append(all, message.Segment{Length: r.Length - elsewhere, Kind: r.Kind(), Free: r.HoleBytes, Run: r.IsMerged()})
		if elsewhere > 0 {
			all = append(all, message.Segment{Length: elsewhere, Kind: message.SegmentReserved})
		}
	}
	return all
}

func countShorter(segments []message.Segment, length uint64) (n int) {
	for _, s := range segments {
		if s.Length < length {
			n++
		}
	}
	return n
}

// joinShorter joins neighbors that are shorter than length into runs, in place. A run ends as soon as it has that length.
func joinShorter(segments []message.Segment, length uint64) []message.Segment {
	joined := segments[:0]
	occupied := map[message.SegmentKind]uint64{} // the bytes of each kind in the last segment
	for _, next := range segments {
		last := len(joined) - 1
		if last < 0 || next.Length >= length || joined[last].Length >= length {
			joined = append(joined, next)
			clear(occupied)
			occupied[next.Kind] = next.Length - next.Free
			continue
		}

		run := &joined[last]
		run.Run = true
		run.Length += next.Length
		run.Free += next.Free
		occupied[next.Kind] += next.Length - next.Free
		if occupied[next.Kind] > occupied[run.Kind] {
			run.Kind = next.Kind
		}
	}
	return joined
}

// barLength returns the first length of 512, 768, 1024, 1536 and so on that exceeds used. The steps keep the scale steady while
// a heap changes, and leave at most a third of the bar unused.
func barLength(used uint64) uint64 {
	used = min(used, 1<<62) // so that the loop ends for any input
	for length := uint64(minBarLength); ; length *= 2 {
		if length > used {
			return length
		}
		if between := length + length/2; between > used {
			return between
		}
	}
}

// Kind returns what occupies r. For merged ranges, that is what takes the most bytes, other than holes.
func (r *Range) Kind() message.SegmentKind {
	switch {
	case r.IsHole():
		return message.SegmentHole
	case r.State == message.Freeing:
		return message.SegmentReserved
	case r.Home != 0:
		return message.SegmentPart
	case r.ArenaBytes > max(r.BlockBytes, r.ReservedBytes):
		return message.SegmentTables
	case r.ReservedBytes > r.BlockBytes:
		return message.SegmentReserved
	}
	return message.SegmentBlock
}

// IsMerged reports whether r stands for several neighbors that are not all tables, or all reserved.
func (r *Range) IsMerged() bool {
	return !r.IsBlock() && !r.IsHole() && !r.IsArena() && !r.IsReserved()
}

// storedElsewhere returns the length of the end of r whose bytes other companies store. The first block of an allocation that spans
// companies has the addresses of all its blocks.
func (r *Range) storedElsewhere() uint64 {
	if len(r.Parts) == 0 {
		return 0
	}
	return r.Length - min(block.Footprint(r.BlockBytes), r.Length)
}
