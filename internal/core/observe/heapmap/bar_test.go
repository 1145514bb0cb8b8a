package heapmap

import (
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

const barStart = message.HeapBase + message.PageSize

// laidOut returns ranges of the given kinds and lengths, one after another.
func laidOut(segments ...message.Segment) (ranges []Range) {
	end := message.Addr(barStart)
	for _, s := range segments {
		r := Range{Address: end, Length: s.Length}
		end = r.End()
		switch s.Kind {
		case message.SegmentUnknown:
			continue
		case message.SegmentHole:
			r.Contents = Contents{Holes: 1, HoleBytes: s.Length}
		case message.SegmentTables:
			r.ArenaBytes = s.Length
		case message.SegmentReserved:
			r.ReservedBytes = s.Length
		default:
			r.State = message.Allocated
			r.Contents = Contents{Blocks: 1, BlockBytes: s.Length}
		}
		if s.Kind == message.SegmentPart {
			r.Home = barStart
		}
		ranges = append(ranges, r)
	}
	return ranges
}

func TestBarSegments(t *testing.T) {
	type segments = []message.Segment
	of := func(kind message.SegmentKind, length uint64) message.Segment {
		return message.Segment{Kind: kind, Length: length}
	}
	everyKind := segments{of("block", 128), {Kind: "hole", Length: 64, Free: 64}, of("part", 32), of("unknown", 16), of("tables", 32), of("reserved", 16)}
	for name, c := range map[string]struct {
		ranges, want segments
		length       uint64
	}{
		"empty":      {want: segments{}, length: 512},
		"every kind": {ranges: everyKind, want: everyKind, length: 512},
		"a tiny block beside a huge one is marked, not widened": {
			ranges: segments{of("block", 16), of("block", 450<<10)},
			want:   segments{{Kind: "block", Length: 16, Tiny: true}, of("block", 450<<10)},
			length: 512 << 10,
		},
		"a tiny block is not lost in the hole next to it": {
			ranges: segments{of("block", 112), of("hole", 3984), of("block", 450<<10)},
			want:   segments{{Kind: "block", Length: 112, Tiny: true}, {Kind: "hole", Length: 3984, Free: 3984, Tiny: true}, of("block", 450<<10)},
			length: 512 << 10,
		},
		"many tiny neighbors are a run of the kind with the most bytes": {
			ranges: slices.Concat(segments{of("hole", 512), of("tables", 48)}, slices.Repeat(segments{of("block", 16)}, 12), segments{of("block", 512<<10)}),
			want:   segments{{Kind: "block", Length: 752, Free: 512, Run: true, Tiny: true}, of("block", 512<<10)},
			length: 768 << 10,
		},
	} {
		bar := NewBar(laidOut(c.ranges...), 128)
		if !reflect.DeepEqual(bar.Segments, c.want) || bar.Length != c.length {
			t.Errorf("%s: a bar of %d bytes with %+v, want %d bytes with %+v", name, bar.Length, bar.Segments, c.length, c.want)
		}
	}
}

func TestBarShowsHowMuchOfASpanningAllocationIsStoredHere(t *testing.T) {
	home := laidOut(message.Segment{Kind: "part", Length: 2 << 20})
	home[0].BlockBytes = 684 << 10
	home[0].Parts = make([]message.Block, 3)
	want := []message.Segment{{Kind: "part", Length: 684 << 10}, {Kind: "reserved", Length: 1364 << 10}}
	if got := NewBar(home, 128).Segments; !reflect.DeepEqual(got, want) {
		t.Errorf("the segments are %+v, want %+v", got, want)
	}
}

// HEAPMAP3.
func TestBarIsExact(t *testing.T) {
	segment := rapid.Custom(func(t *rapid.T) message.Segment {
		kind := rapid.SampledFrom([]message.SegmentKind{"block", "part", "hole", "tables", "reserved"}).Draw(t, "kind")
		return message.Segment{Kind: kind, Length: 16 * rapid.Uint64Range(1, 1<<20).Draw(t, "units")}
	})
	rapid.Check(t, func(t *rapid.T) {
		ranges := laidOut(rapid.SliceOfN(segment, 1, 300).Draw(t, "ranges")...)
		ranges = Merge(ranges, rapid.IntRange(1, MaxRanges).Draw(t, "limit"))
		resolution := rapid.IntRange(1, 400).Draw(t, "resolution")
		bar := NewBar(ranges, resolution)
		if len(bar.Segments) > 2*resolution+maxTiny {
			t.Fatalf("%d segments, want at most %d", len(bar.Segments), 2*resolution+maxTiny)
		}

		end := bar.Start
		narrow, marked := 0, 0
		for _, s := range bar.Segments {
			end += message.Addr(s.Length)
			var length, free uint64
			for ; len(ranges) > 0 && ranges[0].End() <= end; ranges = ranges[1:] {
				length += ranges[0].Length
				free += ranges[0].HoleBytes
			}
			tiny := length*uint64(resolution) < bar.Length
			if tiny {
				narrow++
			}
			if s.Tiny {
				marked++
			}
			if s.Length != length || s.Free != free || (s.Tiny && !tiny) {
				t.Fatalf("segment %+v, want %d bytes, %d of them free, tiny %v", s, length, free, tiny)
			}
		}

		if marked > maxTiny || (narrow <= maxTiny && marked != narrow) {
			t.Fatalf("%d of %d narrow segments are marked, want all of up to %d", marked, narrow, maxTiny)
		}

		used := uint64(end - bar.Start)
		if len(ranges) > 0 || bar.Length <= used || bar.Length > max(minBarLength, used+used/2) {
			t.Fatalf("a bar of %d bytes for %d bytes, without %d ranges; want all ranges, in at least two thirds of it", bar.Length, used, len(ranges))
		}
	})
}
