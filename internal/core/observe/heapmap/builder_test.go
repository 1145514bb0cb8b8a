package heapmap

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

func blockAt(a message.Addr, size uint64) Range {
	return Range{Address: a, Length: size, State: message.Allocated, Contents: Contents{Blocks: 1, BlockBytes: size}}
}

func TestLargeAndNamedBlocksStaySeparate(t *testing.T) {
	const n = 100_000
	b, end := NewBuilder(MaxRanges), message.Addr(message.HeapBase)
	for i := range n {
		r := blockAt(end, 16)
		switch i {
		case 50_000:
			r = blockAt(end, 1<<30)
		case 70_000:
			r.Name = "config"
		}
		b.Add(r)
		end = r.End()
	}
	m := Map{Ranges: Merge(b.Ranges(), 10)}
	alone := slices.DeleteFunc(slices.Clone(m.Ranges), func(r Range) bool { return !r.IsBlock() })
	if total := m.Total(); total.Blocks != n || total.BlockBytes != (n-1)*16+1<<30 || len(alone) != 2 || alone[0].Length != 1<<30 || alone[1].Name != "config" {
		t.Errorf("%+v", m)
	}
}

// HEAPMAP1 and HEAPMAP2.
func TestMergingLosesNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var in Map
		end := message.Addr(message.HeapBase)
		for range rapid.IntRange(1, 200).Draw(t, "ranges") {
			size := rapid.Uint64Range(1, 1<<28).Draw(t, "size")
			r := blockAt(end, size)
			switch rapid.IntRange(0, 4).Draw(t, "kind") {
			case 0:
				r.State, r.Contents = message.Free, Contents{Holes: 1, HoleBytes: size}
			case 1:
				r.State, r.Contents = message.Free, Contents{ArenaBytes: size}
			case 2:
				r.State, r.Contents = message.Free, Contents{ReservedBytes: size}
			case 3:
				r.Name, r.Notable = "name", 1
			}
			in.Ranges, end = append(in.Ranges, r), r.End()
		}
		limit := rapid.IntRange(1, 50).Draw(t, "limit")
		out, next := Map{Ranges: Merge(in.Ranges, limit)}, message.Addr(message.HeapBase)
		for _, r := range out.Ranges {
			if r.Address != next || r.IsBlock() && r.BlockBytes != r.Length {
				t.Fatalf("after %s: %+v", next, r)
			}
			next = r.End()
		}
		if len(out.Ranges) > limit || next != end || out.Total() != in.Total() {
			t.Fatalf("%d ranges up to %s with %+v, want at most %d up to %s with %+v", len(out.Ranges), next, out.Total(), limit, end, in.Total())
		}
	})
}
