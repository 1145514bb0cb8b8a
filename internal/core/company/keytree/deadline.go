package keytree

import "container/heap"

// earlier returns the earlier of two deadlines, where 0 means never. Subtracting 1 wraps 0 around to the largest number.
func earlier(a, b uint64) uint64 { return min(a-1, b-1) + 1 }

// deadlineAt returns the deadline of an entry or a child.
func (n *node) deadlineAt(i int) uint64 {
	if n.isLeaf() {
		return n.entry(i).Deadline()
	}
	return n.child(i).deadline
}

// earliest computes the node's deadline, which is the earliest among its entries or children.
func (n *node) earliest() (deadline uint64) {
	for i := range n.keys.len() {
		deadline = earlier(deadline, n.deadlineAt(i))
	}
	return deadline
}

// replaceDeadline restores KEYTREE3 after the deadline of a key below n has changed from old to next. It looks at the other keys only
// if the old deadline was the earliest.
func (n *node) replaceDeadline(old, next uint64) {
	if old != 0 && old == n.deadline {
		n.setDeadline(n.earliest())
	} else {
		n.setDeadline(earlier(n.deadline, next))
	}
}

// NextDeadline returns the earliest deadline of all keys, or 0 if none has one.
func (t *Tree) NextDeadline() uint64 { return t.top().deadline }

// NextDeadlineOutside is NextDeadline for the keys that are not in [from, before). It takes logarithmic time. from must be less than
// before.
func (t *Tree) NextDeadlineOutside(from, before []byte) uint64 {
	return t.top().earliestOutside(from, before)
}

// earliestOutside returns the earliest deadline below n that is not in [from, before). A nil bound is no bound.
func (n *node) earliestOutside(from, before []byte) (deadline uint64) {
	if n.deadline == 0 {
		return 0
	}
	first, end := n.span(from, before) // the entries or children that overlap the range
	if first >= end {
		return n.deadline
	}

	for i := range n.keys.len() {
		switch {
		case i < first || i >= end:
			deadline = earlier(deadline, n.deadlineAt(i))
		case !n.isLeaf() && (i == first && from != nil || i == end-1 && before != nil): // the child may extend beyond the range
			deadline = earlier(deadline, n.child(i).earliestOutside(only(i == first, from), only(i == end-1, before)))
		}
	}
	return deadline
}

// Overdue calls f for the keys that have expired at now, by deadline and then by key, until f returns false. The key is valid only
// during the call, and f must not change the tree.
func (t *Tree) Overdue(now uint64, f func(key []byte, e Entry) bool) {
	// This is a best-first search. The queue holds overdue entries, and subtrees that contain one. When a subtree reaches the
	// head, it is replaced by its overdue entries or children.
	var due queue
	var key []byte
	const pathBits = 64 // the root's path is empty, so all bits of candidate.path are still unused
	due.expand(t.top(), now, 0, pathBits)
	for len(due) > 0 {
		x := due[0]
		heap.Pop(&due)
		if !x.node.isLeaf() {
			due.expand(x.node.child(x.i), now, x.path, x.shift)
			continue
		}

		key = x.node.keys.appendKey(key[:0], x.i)
		if !f(key, x.node.entry(x.i)) {
			return
		}
	}
}

// candidate is an overdue entry, or a child that has one below it.
type candidate struct {
	deadline uint64
	// path breaks ties between equal deadlines. It has the positions from the root down, 6 bits each, starting at the highest bit, so
	// it sorts like the keys. Its low shift bits are still unused.
	path     uint64
	node     *node
	i, shift int // i is the position of the entry or child in node
}

// queue is a priority queue for container/heap. Passing a candidate through heap.Push or heap.Pop would allocate, so callers append
// one and call heap.Fix, and read the head before they call heap.Pop.
type queue []candidate

// expand adds the overdue entries or children of n. path is the path to n, whose low shift bits are unused.
func (q *queue) expand(n *node, now, path uint64, shift int) {
	const positionBits = 6 // for maxKeys positions
	shift = max(shift-positionBits, 0)
	for i := range n.keys.len() {
		if deadline := n.deadlineAt(i); deadline != 0 && deadline <= now {
			*q = append(*q, candidate{deadline: deadline, path: path | uint64(i)<<shift, node: n, i: i, shift: shift})
			heap.Fix(q, len(*q)-1)
		}
	}
}

func (q *queue) Len() int      { return len(*q) }
func (q *queue) Swap(i, j int) { (*q)[i], (*q)[j] = (*q)[j], (*q)[i] }
func (q *queue) Push(x any)    { *q = append(*q, x.(candidate)) }

func (q *queue) Less(i, j int) bool {
	a, b := &(*q)[i], &(*q)[j]
	if a.deadline != b.deadline {
		return a.deadline < b.deadline
	}
	return a.path < b.path
}

func (q *queue) Pop() any {
	*q = (*q)[:len(*q)-1]
	return nil
}
