package keytree

import (
	"cmp"
	"slices"

	"dmalloc/block"
	"dmalloc/message"
)

// size is the number of keys below a node.
func (n *node) size() int {
	if n.isLeaf() {
		return len(n.entries)
	}
	return n.count
}

// recount restores KEYTREE6 after the node's children have been replaced.
func (n *node) recount() {
	n.count = 0
	for i := range n.children {
		n.count += n.child(i).size()
	}
}

// Count returns the number of keys in [from, before), in logarithmic time. It is 0 if before is less than from.
func (t *Tree) Count(from, before []byte) uint64 { return uint64(max(t.rank(before)-t.rank(from), 0)) }

// rank returns the number of keys that are less than key.
func (t *Tree) rank(key []byte) (rank int) {
	n := t.top()
	for !n.isLeaf() {
		i := n.childFor(key)
		for k := range i {
			rank += n.child(k).size()
		}
		n = n.child(i)
	}
	i, _ := n.keys.search(key)
	return rank + i
}

// HasOverdue reports whether a key in [from, before) has expired at now, in logarithmic time.
func (t *Tree) HasOverdue(from, before []byte, now uint64) bool {
	// Count excludes an empty or reversed range, and a nil before, which hasOverdue would take for no bound.
	return t.Count(from, before) > 0 && t.top().hasOverdue(from, before, now)
}

func (n *node) hasOverdue(from, before []byte, now uint64) bool {
	first, end := n.span(from, before) // the entries or children that overlap the range
	for i := first; i < end; i++ {
		deadline := n.deadlineAt(i)
		if deadline == 0 || deadline > now {
			continue
		}
		// The overdue key of a child may be outside the range, so the search descends. from applies only to the first child, and
		// before only to the last.
		if n.isLeaf() || n.child(i).hasOverdue(only(i == first, from), only(i == end-1, before), now) {
			return true
		}
	}
	return false
}

// These limits bound one call of DeleteFirst. They decide the result of a log entry, so all replicas must agree on them.
const (
	// deleteRowOverhead is what a key counts in addition to its length. It covers the rest of a row in a change feed.
	deleteRowOverhead = 32
	// deleteExtents limits the values that do not follow their predecessor, because freeing one costs far more than deleting a key.
	deleteExtents = message.MaxItems
	// deleteValueBytes limits the values, whose pages the caller has to clear.
	deleteValueBytes = 16 << 20
)

// DeleteFirst removes the first keys of [from, before), up to the one that reaches maxKeyBytes or another limit. It calls f for
// each, as Range does. It returns the space of their values, with adjacent extents joined.
func (t *Tree) DeleteFirst(
	from, before []byte,
	maxKeyBytes uint64,
	f func(key []byte, e Entry),
) (deleted int, values []block.Extent) {
	// First find how many keys are within the limits, without changing the tree.
	var keyBytes, valueBytes uint64
	t.Range(from, before, func(key []byte, e Entry) bool {
		f(key, e)
		if e.Size() > 0 {
			values = appendExtent(values, e.Extent())
		}
		deleted++
		keyBytes += uint64(len(key)) + deleteRowOverhead
		valueBytes += e.Size()
		return len(values) < deleteExtents && keyBytes < maxKeyBytes && valueBytes < deleteValueBytes
	})

	// Then delete them, a leaf at a time. The later keys move up, so the next one to delete always has the same rank.
	first := t.rank(from)
	for left := deleted; left > 0; {
		left -= t.deleteRun(t.ownRoot(), first, left)
		t.collapseRoot()
		t.reseal()
	}

	// The values were collected in the order of their keys. Sorting them by address lets more of them be joined.
	slices.SortFunc(values, func(a, b block.Extent) int { return cmp.Compare(a.Addr, b.Addr) })
	joined := values[:0]
	for _, x := range values {
		joined = appendExtent(joined, x)
	}
	return deleted, joined
}

// appendExtent appends x, or extends the last extent if x follows it.
func appendExtent(all []block.Extent, x block.Extent) []block.Extent {
	if last := len(all) - 1; last >= 0 && all[last].End() == x.Addr {
		all[last].Size += x.Size
		return all
	}
	return append(all, x)
}

// deleteRun removes up to limit keys from one leaf, beginning with the key of the given rank below n. It returns their number.
func (t *Tree) deleteRun(n *node, rank, limit int) (deleted int) {
	if n.isLeaf() {
		deleted = min(limit, len(n.entries)-rank)
		t.removeEntries(n, rank, rank+deleted)
	} else {
		i := 0
		for ; rank >= n.child(i).size(); i++ {
			rank -= n.child(i).size()
		}
		child := t.ownChild(n, i)
		deleted = t.deleteRun(child, rank, limit)
		t.mergeIfSparse(n, i)
		n.addCount(-deleted)
	}

	if n.deadline != 0 { // the key with the earliest deadline may be gone
		n.setDeadline(n.earliest())
	}
	return deleted
}
