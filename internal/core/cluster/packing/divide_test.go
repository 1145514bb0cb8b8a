package packing

import (
	"testing"

	"pgregory.net/rapid"

	"dmalloc/message"
)

// Whatever fits into the free pages of the companies is divided into valid blocks, with headroom wherever that is possible.
func TestDivide(t *testing.T) {
	const page, capacity = message.PageSize, 256 * message.PageSize
	rapid.Check(t, func(t *rapid.T) {
		var spaces []Space
		var free, spare uint64 // in whole pages; spare is beyond the headroom
		freeSpace := map[message.CompanyID]uint64{}
		for i, n := range rapid.SliceOfN(rapid.Uint64Range(page, capacity), 1, 8).Draw(t, "rooms") {
			id := message.CompanyID(i + 1)
			spaces, freeSpace[id] = append(spaces, Space{ID: id, Bytes: n, Capacity: capacity}), n
			free, spare = free+n/page*page, spare+(n-min(n, capacity/MinHeadroom))/page*page
		}
		Sort(spaces)
		if Divide(free+1, spaces) != nil {
			t.Fatalf("%d bytes fit into %d", free+1, free)
		}
		size := free - rapid.Uint64Range(0, free-1).Draw(t, "unused")
		blocks, sum := Divide(size, spaces), uint64(0)
		for i, b := range blocks {
			if b.Size == 0 || b.Size > freeSpace[b.Company] || i < len(blocks)-1 && b.Size%page != 0 {
				t.Fatalf("block %d of %v is invalid", i, blocks)
			}
			if size <= spare && freeSpace[b.Company]-b.Size < capacity/MinHeadroom {
				t.Fatalf("block %d of %v leaves no headroom", i, blocks)
			}
			sum, freeSpace[b.Company] = sum+b.Size, 0
		}
		if sum != size {
			t.Fatalf("%v add up to %d, want %d", blocks, sum, size)
		}
	})
}
