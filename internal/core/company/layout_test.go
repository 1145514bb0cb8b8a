package company

import (
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/block"
	"dmalloc/message"
)

func TestLayoutOfEmptyCompany(t *testing.T) {
	c := New(Config{ID: 1, Capacity: 4 << 20})
	if s := c.Layout().Space(); s.Used != "" || s.Holes != 0 || s.Free != 4<<20 || s.Cell != 16<<10 {
		t.Errorf("an empty company: %+v", s)
	}
}

// Space agrees with a count of every unit of memory.
func TestLayoutAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const unit, units = message.Alignment, 1 << 14
		c := New(Config{ID: 1, Capacity: 512 << 10})
		var used [units]bool
		at := 0
		for range rapid.IntRange(0, 40).Draw(t, "records") {
			at += rapid.IntRange(0, 600).Draw(t, "gap")
			size := uint64(rapid.IntRange(1, 200*unit).Draw(t, "size"))
			n := int(block.Footprint(size) / unit)
			if first := message.PageSize / unit; at < first {
				at = first
			}
			if at+n > units {
				break
			}
			c.records.ReplaceOrInsert(record{at: uint32(at), size: size, state: message.Allocated})
			for i := range n {
				used[at+i] = true
			}
			at += n
		}
		s := c.Layout().Space()
		holes, free := 0, 0
		each := int(s.Cell / unit)
		var digits strings.Builder
		for i := message.PageSize / unit; i < units; i++ {
			if !used[i] {
				free++
				continue
			}
			if free > 0 {
				holes++
			}
			free = 0
		}
		for cell := range units / each {
			n := 0
			for _, u := range used[cell*each : (cell+1)*each] {
				if u {
					n++
				}
			}
			switch {
			case n == 0:
				digits.WriteByte('0')
			case n == each:
				digits.WriteByte('9')
			default:
				digits.WriteByte('1' + byte(n*8/each))
			}
		}
		if want := strings.TrimRight(digits.String(), "0"); s.Used != want || s.Holes != holes || len(s.Used) > message.MaxCells {
			t.Fatalf("%+v\nwant %s with %d holes", s, want, holes)
		}
	})
}

// Only Layout needs the company's lock; the walk does not.
func BenchmarkLayout1e6(b *testing.B) {
	c := New(Config{ID: 1, Capacity: 1 << 30})
	for i := range uint32(1_000_000) {
		c.records.ReplaceOrInsert(record{at: message.PageSize/message.Alignment + 4*i, size: message.Alignment * uint64(1+i%4), state: message.Allocated})
	}
	b.Run("under the lock", func(b *testing.B) {
		for b.Loop() {
			c.Layout()
		}
	})
	b.Run("map", func(b *testing.B) {
		for b.Loop() {
			c.MapSource().Map()
		}
	})
	b.Run("walk", func(b *testing.B) {
		for b.Loop() {
			c.Layout().Space()
		}
	})
}

// The bar of a layout shows a few small blocks, although they share one cell.
func TestLayoutHasABar(t *testing.T) {
	c := New(Config{ID: 1, Capacity: 1 << 30})
	const first = message.PageSize / message.Alignment
	c.records.ReplaceOrInsert(record{at: first, size: 100, state: message.Allocated})
	c.records.ReplaceOrInsert(record{at: first + 11, size: 16, state: message.Allocated})

	want := &message.Bar{Start: c.cfg.Base + message.PageSize, Length: 512, Segments: []message.Segment{
		{Kind: message.SegmentBlock, Length: 112},
		{Kind: message.SegmentHole, Length: 64, Free: 64},
		{Kind: message.SegmentBlock, Length: 16},
	}}
	if got := c.Layout().Space().Bar; !reflect.DeepEqual(got, want) {
		t.Errorf("the bar is %+v, want %+v", got, want)
	}
}
