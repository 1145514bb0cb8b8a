package memory

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// Leases are found by what they cover, as if all were looked at.
func TestLeasesOfAnAllocation(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		page := func(name string, least, most int) message.Addr {
			return message.Addr(rapid.IntRange(least, most).Draw(t, name)) * message.PageSize
		}
		var all []message.Lease
		for i := range rapid.IntRange(0, 12).Draw(t, "leases") {
			all = append(all, message.Lease{Address: message.HeapBase + page("at", 0, 20), Size: uint64(page("size", 1, 6)), Mode: "r", Token: uint64(i + 1)})
		}
		x := message.Allocation{}
		for range rapid.IntRange(0, 3).Draw(t, "blocks") {
			a := message.HeapBase + page("block", 1, 20) + message.Addr(rapid.IntRange(0, 4095).Draw(t, "into"))
			x.Blocks = append(x.Blocks, message.Block{Address: a, Behind: a, Size: uint64(rapid.IntRange(1, 20000).Draw(t, "bytes"))})
		}
		var want []uint64
		for _, b := range x.Blocks {
			for _, l := range newLeaseIndex(all).all {
				if l.Address < b.Behind+message.Addr(b.Size) && b.Behind < l.Address+message.Addr(l.Size) {
					want = append(want, l.Token)
				}
			}
		}
		var got []uint64
		for _, l := range newLeaseIndex(all).overlapping(x) {
			got = append(got, l.Token)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("%v, want %v", got, want)
		}
	})
}
