package ordered

import "dmalloc/internal/core/integrity"

const (
	maxItems = 63           // a node with items of 24 bytes then fills one of Go's size classes
	minItems = maxItems / 2 // in any node but the root
)

// node has arrays instead of slices, whose lengths and capacities could not be checked. Unused elements are zero.
type node[T any] struct {
	owner    *owner
	children *[maxItems + 1]*node[T] // nil in a leaf; child i has the items between items i-1 and i
	items    [maxItems]T
	sums     [maxItems]uint32
	// The number of items, twice: ORDERED3.
	len, lenAgain uint16
}

func (t *tree[T]) newNode(inner bool) *node[T] {
	n := &node[T]{owner: t.owner}
	if inner {
		n.children = new([maxItems + 1]*node[T])
	}
	return n
}

func (n *node[T]) isLeaf() bool { return n.children == nil }

// child returns child i, or nil if n is a leaf.
func (n *node[T]) child(i int) *node[T] {
	if n.isLeaf() {
		return nil
	}
	return n.children[i]
}

// own returns the node at *place for writing. If a clone may share the node, own replaces it with a copy.
func (t *tree[T]) own(place **node[T]) *node[T] {
	if shared := *place; shared.owner != t.owner {
		n := new(*shared)
		n.owner = t.owner
		if !n.isLeaf() {
			n.children = new(*shared.children)
		}
		*place = n
	}
	return *place
}

// len returns the number of items in n.
func (t *tree[T]) len(n *node[T]) int {
	if n.len != n.lenAgain {
		t.fail()
	}
	return int(n.len)
}

func (n *node[T]) setLen(items int) { n.len, n.lenAgain = uint16(items), uint16(items) }

// item checks and returns item i of n.
func (t *tree[T]) item(n *node[T], i int) T {
	if t.sum(n.items[i]) != n.sums[i] {
		t.fail()
	}
	return n.items[i]
}

func (t *tree[T]) fail() { integrity.Fail("%s", t.what) }

// search returns the position of the first item of n that is not less than key, and whether it equals key. If so, search has
// checked it.
func (t *tree[T]) search(n *node[T], key T) (i int, found bool) {
	items := t.len(n)
	for end := items; i < end; {
		if middle := (i + end) / 2; t.less(n.items[middle], key) {
			i = middle + 1
		} else {
			end = middle
		}
	}

	// ORDERED2
	if i < items && !t.less(key, t.item(n, i)) {
		return i, true
	}
	if i > 0 {
		t.item(n, i-1)
	}
	return i, false
}

// insertAt inserts an item into n, which has room. The caller adds the child that goes with it.
func (t *tree[T]) insertAt(n *node[T], i int, item T, sum uint32) {
	items := t.len(n) + 1
	insert(n.items[:items], i, item)
	insert(n.sums[:items], i, sum)
	n.setLen(items)
}

// removeAt is the inverse of insertAt.
func (t *tree[T]) removeAt(n *node[T], i int) (item T, sum uint32) {
	items := t.len(n)
	n.setLen(items - 1)
	return remove(n.items[:items], i), remove(n.sums[:items], i)
}

// insert shifts the elements of s from i on to the right, over the last one, and puts x into the gap.
func insert[E any](s []E, i int, x E) {
	copy(s[i+1:], s[i:])
	s[i] = x
}

// remove is the inverse of insert.
func remove[E any](s []E, i int) E {
	x := s[i]
	copy(s[i:], s[i+1:])
	clear(s[len(s)-1:])
	return x
}

// relieve makes room in the full child i of n. It prefers the left sibling to a split, so that ascending insertions, the usual
// kind, leave full nodes behind instead of half empty ones. That saves more memory than the checksums take.
func (t *tree[T]) relieve(n *node[T], i int) {
	// The sibling must keep a free place, because the new item may now belong there.
	if i > 0 && t.len(n.children[i-1]) < maxItems-1 {
		t.rotateLeft(n, i-1)
	} else {
		t.split(n, i)
	}
}

// refill gives child i of n its minimum of items again, after a deletion.
func (t *tree[T]) refill(n *node[T], i int) {
	switch {
	case t.len(n.children[i]) >= minItems:
	case i > 0 && t.len(n.children[i-1]) > minItems:
		t.rotateRight(n, i-1)
	case i > 0:
		t.merge(n, i-1)
	case t.len(n.children[1]) > minItems:
		t.rotateLeft(n, 0)
	default:
		t.merge(n, 0)
	}
}

// rotateLeft moves item i of n down to the child on its left, and replaces it with the first item of the child on its right.
func (t *tree[T]) rotateLeft(n *node[T], i int) {
	left, right := t.own(&n.children[i]), t.own(&n.children[i+1])
	t.insertAt(left, t.len(left), n.items[i], n.sums[i])
	n.items[i], n.sums[i] = t.removeAt(right, 0)
	if !left.isLeaf() {
		left.children[t.len(left)] = remove(right.children[:], 0)
	}
}

// rotateRight is the inverse of rotateLeft.
func (t *tree[T]) rotateRight(n *node[T], i int) {
	left, right := t.own(&n.children[i]), t.own(&n.children[i+1])
	if !left.isLeaf() {
		insert(right.children[:], 0, remove(left.children[:], t.len(left)))
	}
	t.insertAt(right, 0, n.items[i], n.sums[i])
	n.items[i], n.sums[i] = t.removeAt(left, t.len(left)-1)
}

// split divides the full child i of n into two, and moves its middle item up into n.
func (t *tree[T]) split(n *node[T], i int) {
	const upper = minItems + 1 // the first item of the upper half

	left := t.own(&n.children[i])
	right := t.newNode(!left.isLeaf())
	copy(right.items[:], left.items[upper:])
	copy(right.sums[:], left.sums[upper:])
	right.setLen(minItems)
	if !left.isLeaf() {
		copy(right.children[:], left.children[upper:])
		clear(left.children[upper:])
	}

	t.insertAt(n, i, left.items[minItems], left.sums[minItems])
	insert(n.children[:], i+1, right)

	clear(left.items[minItems:])
	clear(left.sums[minItems:])
	left.setLen(minItems)
}

// merge joins item i of n and the children on both sides of it into one child.
func (t *tree[T]) merge(n *node[T], i int) {
	left := t.own(&n.children[i])
	right := remove(n.children[:], i+1)
	item, sum := t.removeAt(n, i)
	t.insertAt(left, t.len(left), item, sum)

	end, added := t.len(left), t.len(right)
	copy(left.items[end:], right.items[:added])
	copy(left.sums[end:], right.sums[:added])
	if !left.isLeaf() {
		copy(left.children[end:], right.children[:added+1])
	}
	left.setLen(end + added)
}
