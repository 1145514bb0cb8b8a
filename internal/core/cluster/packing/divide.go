package packing

import (
	"cmp"
	"slices"

	"dmalloc/message"
)

// This file divides a large allocation into blocks in several companies.
//
// A full company refuses new keys for every table that has slots in it, until those slots have moved. Allocations therefore leave
// headroom: a fraction of each company's capacity that stays free. It is only a preference, and an allocation that cannot fit
// otherwise may use it. The constants are the denominators of such fractions.
const (
	MinHeadroom    = 32 // an allocation is divided if it would leave less than 1/32 of a company's capacity free
	wantedHeadroom = 8  // once divided, it uses enough companies to leave 1/8 of each free
)

// Space is the free space that one allocation could get in a company.
type Space struct {
	ID         message.CompanyID
	Bytes      uint64
	Capacity   uint64
	Nodes      []message.NodeID // its owners
	Leaderless bool             // it recently had no leader, so its free space is unknown
	DiskAlarm  string           // says that an owner's disk is nearly full, or is empty
}

// Sort puts the companies with the most free space first.
func Sort(all []Space) {
	slices.SortStableFunc(all, func(a, b Space) int { return cmp.Compare(b.Bytes, a.Bytes) })
}

// ShouldDivide reports whether size would nearly fill the emptiest of the sorted spaces, and dividing it avoids that.
func ShouldDivide(size uint64, spaces []Space) bool {
	if len(spaces) < 2 || keepsHeadroom(size, spaces[:1], MinHeadroom) {
		return false
	}
	return fewestKeeping(size, spaces, MinHeadroom) > 0
}

// Divide divides size into blocks. It takes as few of the sorted spaces as leave headroom, and all of them if that is impossible.
// It returns nil if size does not fit.
func Divide(size uint64, spaces []Space) []message.Block {
	for _, fraction := range []uint64{wantedHeadroom, MinHeadroom} {
		if n := fewestKeeping(size, spaces, fraction); n > 0 {
			return levelBlocks(size, spaces[:n])
		}
	}
	return levelBlocks(size, spaces)
}

// fewestKeeping returns how many of the first spaces it takes to hold size, and keep 1/fraction of each one's capacity free. It
// returns 0 if even all of them do not suffice.
func fewestKeeping(size uint64, spaces []Space, fraction uint64) int {
	for n := 1; n <= len(spaces); n++ {
		if keepsHeadroom(size, spaces[:n], fraction) {
			return n
		}
	}
	return 0
}

// keepsHeadroom reports whether size fits in the spaces, and leaves 1/fraction of the capacity free in each that it uses.
func keepsHeadroom(size uint64, spaces []Space, fraction uint64) bool {
	blocks := levelBlocks(size, spaces)
	for i, b := range blocks {
		if s := spaces[i]; s.Bytes-b.Size < s.Capacity/fraction {
			return false
		}
	}
	return blocks != nil
}

// levelBlocks takes size from the spaces, which are sorted with the largest first, so that those it uses are left with equal free
// space, to within a page. Only the last block may end inside a page. It returns nil if size does not fit.
func levelBlocks(size uint64, spaces []Space) []message.Block {
	pages := func(i int) uint64 { return spaces[i].Bytes / message.PageSize }
	need := size/message.PageSize + min(size%message.PageSize, 1) // in pages, rounded up

	// Add spaces until they hold enough, and the next one has no more free space than they would be left with. sum is the free
	// pages of the first n.
	n, sum := 0, uint64(0)
	for n < len(spaces) {
		enough := n > 0 && sum >= need
		if enough && (sum-need)/uint64(n) >= pages(n) {
			break
		}
		sum += pages(n)
		n++
	}
	if n == 0 || sum < need {
		return nil
	}

	keep := (sum - need) / uint64(n) // pages that stay free in each space
	extra := (sum - need) % uint64(n)
	var blocks []message.Block
	for i := 0; i < n && size > 0; i++ {
		take := pages(i) - keep
		if uint64(n-i) <= extra { // the last ones keep a page more
			take--
		}
		b := message.Block{Size: min(size, take*message.PageSize), Company: spaces[i].ID}
		blocks = append(blocks, b)
		size -= b.Size
	}
	return blocks
}
