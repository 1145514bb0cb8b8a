package client

import (
	"slices"
	"sort"

	"dmalloc/message"
)

// txIndex lets each step of a transaction find the earlier items that concern it without visiting the others. Its lists hold
// indexes into Tx.items.
type txIndex struct {
	length int                    // the number of items that it covers
	keys   map[string][]int       // checks and changes of keys, by key
	pages  map[message.Addr][]int // writes and additions, by page number
	blocks []int                  // allocations and frees, by address; a company refuses ones that overlap
}

// indexed adds the newest items to the index, and returns it.
func (tx *Tx) indexed() *txIndex {
	index := &tx.index
	if index.keys == nil {
		index.keys = map[string][]int{}
		index.pages = map[message.Addr][]int{}
	}
	for ; index.length < len(tx.items); index.length++ {
		x := &tx.items[index.length]
		switch {
		case x.company != 0: // a key
			index.keys[string(x.Key)] = append(index.keys[string(x.Key)], index.length)
		case x.Kind == message.TakeBlock || x.Kind == message.FreeBlock:
			index.blocks = slices.Insert(index.blocks, tx.blocksBefore(x.at), index.length)
		case x.Changes():
			last := x.at + message.Addr(x.Length()-1)
			for page := x.at / message.PageSize; page <= last/message.PageSize; page++ {
				index.pages[page] = append(index.pages[page], index.length)
			}
		}
	}
	return index
}

// blocksBefore returns the number of indexed blocks that start below a.
func (tx *Tx) blocksBefore(a message.Addr) int {
	return sort.Search(len(tx.index.blocks), func(i int) bool { return tx.items[tx.index.blocks[i]].at >= a })
}

// blocksNear returns the indexes of the allocations and frees that may overlap [from, to).
func (tx *Tx) blocksNear(from, to message.Addr) []int {
	blocks := tx.indexed().blocks
	first := max(tx.blocksBefore(from)-1, 0) // the block before from may reach into the range
	end := tx.blocksBefore(max(from, to))
	return blocks[first:end]
}

// writesNear returns the indexes of the writes and additions in the pages of [from, to), in program order.
func (tx *Tx) writesNear(from, to message.Addr) (all []int) {
	for page := from / message.PageSize; page <= (to-1)/message.PageSize; page++ {
		all = append(all, tx.indexed().pages[page]...)
	}
	slices.Sort(all)
	return slices.Compact(all)
}
